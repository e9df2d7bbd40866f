import SnapshotArchive

/// A server's state as backups.
package protocol BackupSource: Sendable {
    /// A backup with every write that was confirmed before.
    func take() async throws -> TakenBackup
}

package struct TakenBackup: Sendable {
    package var index: UInt64
    /// The log's time of the state, in nanoseconds since 1970.
    package var logTime: UInt64
    package var archive: ByteSource
    /// Reads an archive, and throws unless a restore would accept it and bring back this state.
    package var verify: @Sendable (_ archive: @escaping ByteSource) async throws -> Void

    package init(
        index: UInt64, logTime: UInt64, archive: @escaping ByteSource,
        verify: @escaping @Sendable (_ archive: @escaping ByteSource) async throws -> Void
    ) {
        self.index = index
        self.logTime = logTime
        self.archive = archive
        self.verify = verify
    }
}
