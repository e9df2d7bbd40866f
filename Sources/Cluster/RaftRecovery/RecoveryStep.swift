import Certificates
import Raft
import Registry
import Storage
import Transport
import Units

/// Makes a server the only one of its cluster, in a new generation. Its log must be closed. All calls block.
///
/// The step first keeps a `LogCopy`. It then applies the whole log, and writes the result as a snapshot with this server as the only voter. The snapshot's
/// description decides: before it is durable, the server has its old state. After that, the next start drops the log as it does
/// for any snapshot beyond the log's end, and calls `finish`.
public struct RecoveryStep: Sendable {
    private let directory: String
    private let fileSystem: any FileSystem
    private let files: GenerationFiles

    /// Clients may have seen indexes of lost writes. The new history begins far above them, so that none of them gets a second
    /// meaning, and no compare-and-set with one succeeds.
    public static let indexGap: UInt64 = 100_000_000

    /// - Parameter directory: the data directory.
    public init(in directory: String, fileSystem: any FileSystem = PosixFileSystem()) {
        self.directory = directory
        self.fileSystem = fileSystem
        self.files = GenerationFiles(in: directory, fileSystem: fileSystem)
    }

    private var logDirectory: String { "\(self.directory)/raft" }

    private func open() throws(StorageError) -> (log: LogStorage, snapshots: SnapshotStore, found: Recovery) {
        let log = try LogStorage(directory: self.logDirectory, fileSystem: self.fileSystem)
        let snapshots = try SnapshotStore(directory: "\(self.logDirectory)/snapshots", fileSystem: self.fileSystem)
        return (log, snapshots, try log.recover(snapshots: snapshots))
    }

    /// - Parameters:
    ///   - credentials: those of this server.
    ///   - invited: the other servers that may join again by themselves.
    ///   - now: nanoseconds since 1970.
    ///   - memory: the state of a server that ran until now. Nil to take that of the disk.
    ///   - shown: the last entry that the operator was told of. The step fails if it would keep less.
    /// - Returns: the last entry that is kept, and the path of the copy.
    public func run(
        as credentials: NodeCredentials, inviting invited: [NodeID], now: UInt64, from memory: HeldState? = nil,
        keeping shown: LogIndex = .zero
    ) throws -> (kept: LogIndex, copy: String) {
        let copies: LogCopy = .init(in: self.directory, fileSystem: self.fileSystem)
        var copy: String = try copies.make()
        do {
            // The last run may have been killed before it named its copy. The way back leads to the log before that run.
            if memory == nil, try self.isJustRecovered() { copy = try copies.withdraw(copy) }
            let kept = try self.write(as: credentials, inviting: invited, now: now, from: memory, keeping: shown)
            let (log, _, found) = try self.open()
            try self.finish(log, found)
            return (kept, copy)
        } catch {
            throw StorageError.invalid("\(error). The log from before this attempt is in \(copy)")
        }
    }

    /// True if the log has got no entry since a recovery.
    private func isJustRecovered() throws(StorageError) -> Bool {
        let (log, _, found): (LogStorage, SnapshotStore, Recovery) = try self.open()
        try self.finish(log, found)
        guard let cluster = log.identity?.cluster, found.findings.isEmpty else { return false }
        return try self.files.read(.log, of: cluster)?.index == log.lastIndex
    }

    private func write(
        as credentials: NodeCredentials, inviting invited: [NodeID], now: UInt64, from memory: HeldState?,
        keeping shown: LogIndex
    ) throws -> LogIndex {
        let (log, snapshots, found) = try self.open()
        defer { withExtendedLifetime(log) {} }
        try self.finish(log, found)
        let (held, identity): (HeldState, NodeIdentity) = (memory ?? HeldState(found), credentials.identity)
        guard log.identity == Identity(node: identity.nodeID.uuid, cluster: identity.clusterID) else {
            throw StorageError.invalid("the log and the certificate in \(self.directory) belong to different servers")
        }
        guard let configuration = held.configuration else {
            throw StorageError.invalid("nothing of the log in \(self.directory) can be read")
        }
        guard held.lastIndex >= shown else {
            throw StorageError.invalid(
                "the log now ends with entry \(held.lastIndex), not \(shown): run the command again")
        }
        let me = configuration.member(identity.nodeID) ?? Member(id: identity.nodeID, name: identity.name)
        let known = try [.log, .newest].compactMap { try self.files.read($0, of: identity.clusterID) }
        let former: [Member] = configuration.allMembers + known.flatMap { [$0.survivor] + $0.lost }
        let highest = ([log.lastIndex, held.lastIndex] + known.map(\.index)).max() ?? .zero
        let index = LogIndex(highest.rawValue + Self.indexGap)
        let generation = Generation(
            madeBy: identity, address: me.address, now: now, known: known, index: index, former: former,
            invited: invited)

        let term = max(held.term, found.restored.hardState.term).next
        var registry = try held.applyingAll(for: me.id)
        // Such a document counts only if it is newer than the history. Without it, there would be a second owner of the data.
        let owners = registry.documents("migration").value.filter { $0.modifyIndex > registry.restoreIndex }
        registry.beginHistory(
            named: generation.time, ofCluster: identity.clusterID, at: index, term: term,
            level: Registry.admissionLevel, now: now)
        for var document in owners {
            document.modifyIndex = registry.shownIndex
            registry.load(document)
        }
        try self.files.write(generation, to: .next)
        _ = try snapshots.write(
            registry, index: index, term: term, configuration: Configuration(voters: [me]), configurationIndex: index,
            chain: withUnsafeBytes(of: (generation.time, me.id.rawValue)) { Array($0) },
            journal: self.fileSystem.vfsName == nil ? "\(self.logDirectory)/journal.db" : nil)
        return held.lastIndex
    }

    /// Completes a step whose snapshot is durable, and forgets any other. Call it after each opening of the log.
    /// - Returns: true if `found` is out of date.
    @discardableResult
    public func finish(_ log: LogStorage, _ found: Recovery) throws(StorageError) -> Bool {
        guard let cluster = log.identity?.cluster, let next = try self.files.read(.next, of: cluster) else {
            return false
        }
        let isDone = found.restored.snapshot?.index == next.index
        if isDone {
            try log.liftQuarantine()
            try self.files.write(next, to: .log)
            try self.files.write(next, to: .newest)
        }
        try self.files.remove(.next)
        return isDone
    }

    /// Renames the folder of the log, so that the next start makes a new server.
    /// - Returns: its new path.
    @discardableResult
    public func putLogAside(of id: NodeID) throws(StorageError) -> String {
        let path = "\(self.directory)/raft.left-\(id)"
        try self.fileSystem.rename(self.logDirectory, to: path)
        try self.fileSystem.syncDirectory(self.directory)
        return path
    }
}
