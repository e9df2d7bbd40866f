import SnapshotArchive

/// A server's state as backups.
public protocol BackupSource: Sendable {
    /// A backup with every write that was confirmed before.
    func makeBackup() async throws -> TakenBackup
}

public struct TakenBackup: Sendable {
    public var index: UInt64
    /// The log's time of the state, in nanoseconds since 1970.
    public var logTime: UInt64
    public var archive: ByteSource
    /// Reads an archive, and throws unless a restore would accept it and bring back this state.
    public var verify: @Sendable (_ archive: @escaping ByteSource) async throws -> Void

    public init(
        index: UInt64, logTime: UInt64, archive: @escaping ByteSource,
        verify: @escaping @Sendable (_ archive: @escaping ByteSource) async throws -> Void
    ) {
        self.index = index
        self.logTime = logTime
        self.archive = archive
        self.verify = verify
    }
}
