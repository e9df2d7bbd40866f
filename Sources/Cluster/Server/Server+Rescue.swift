import Certificates
import ClusterAPI
import Logging
import Registry
import Storage
import Synchronization
import Units

extension Server {
    /// Saves a backup and the cluster's key if the log's file is gone. All servers may have lost theirs, so this memory may hold the
    /// last copy. No later start reads these files. Blocks.
    func rescueStateIfLogIsDeleted() {
        let published: Published = self.loop.published.withLock { $0 }
        let log: String = "\(ServerFiles.logDirectory(self.settings.dataDirectory))/raft.db"
        let directory: String =
            "\(self.settings.dataDirectory)/rescued-\(self.nodeID)-\(published.registry.appliedIndex)"
        do {
            guard published.isReady, try PosixFileSystem().size(log) == nil else { return }
            try Self.saveBackup(of: published, in: directory)
            try self.authority.secret.save(to: "\(directory)/\(ClusterSecret.fileName)")
            self.logger.error(
                """
                the Raft log was deleted, so this server has saved a backup and the cluster's key from its memory. If no server \
                has its data, restore that backup into new servers. Otherwise delete the directory
                """, metadata: ["directory": "\(directory)"])
        } catch {
            self.logger.error("can't save the state from memory", metadata: ["reason": "\(error)"])
        }
    }

    private static func saveBackup(of published: Published, in directory: String) throws {
        let (registry, files): (Registry, PosixFileSystem) = (published.registry, PosixFileSystem())
        let store = try SnapshotStore(directory: directory)
        let snapshot: String = try store.path(
            of: store.write(
                registry, index: registry.appliedIndex, term: registry.appliedTerm,
                configuration: published.configuration,
                configurationIndex: registry.appliedIndex, chain: [UInt8](repeating: 0, count: 16),
                made: SystemClock.wallTime()))
        let backup = try BackupFile(path: snapshot)
        var trailer: [UInt8] = []
        while let piece = try backup.next() { trailer = piece }
        try files.write(snapshot, at: UInt64(backup.size), trailer)
        try files.sync(snapshot)
        try files.rename(snapshot, to: "\(directory)/backup.snap")
        for name in try files.list(directory) where name != "backup.snap" { try files.remove("\(directory)/\(name)") }
        try files.syncDirectory(directory)
    }
}
