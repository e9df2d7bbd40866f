import AgentConfig
import Backups
import LocalAgent
import Logging
import NIOCore
import NodeParts
import Raft
import Server
import SnapshotArchive
import Units

/// Gives the state of this server to the scheduled backups.
struct ServerBackups: BackupSource {
    let server: Server
    let dataDirectory: String
    /// A large state takes seconds, and the server's other files must not wait for it.
    private let thread = BlockingThread(name: "serai-backup")

    static func scheduler(_ server: Server, _ configuration: AgentConfiguration, _ logger: Logger) -> BackupScheduler {
        BackupScheduler(
            configuration.backups, isOff: configuration.isDrill, cluster: server, clusterID: server.clusterID,
            source: ServerBackups(server: server, dataDirectory: configuration.dataDirectory),
            dataDirectory: configuration.dataDirectory, leads: { server.isLeader },
            isMember: { name in server.currentConfiguration.allMembers.contains { $0.name == name } }, logger: logger)
    }

    func makeBackup() async throws -> TakenBackup {
        // The data directory holds one unpacked copy at a time. The server's own files are about that large at least.
        let bytes = await self.server.storedBytes(onlyLog: true)
        try await self.thread.run { try DiskRoom.demand(bytes, in: self.dataDirectory) }
        let backup = try await self.server.backup(stale: false, on: self.thread)
        let hash = backup.hash
        return TakenBackup(index: backup.index.rawValue, logTime: backup.logTime, archive: backup.archive) { archive in
            try await self.server.verify(Backup.state(in: archive), hash: hash, on: self.thread)
        }
    }
}

extension Backup {
    /// The backup in Consul's format.
    var archive: ByteSource {
        SnapshotPackage.packed(
            { try await self.next().map { ByteBuffer(bytes: $0) } }, size: self.size, index: self.index.rawValue,
            term: self.term.rawValue)
    }

    static func state(in archive: @escaping ByteSource) -> @Sendable () async throws -> [UInt8]? {
        self.bytes(of: SnapshotPackage.unpacked(archive))
    }

    static func bytes(of state: @escaping ByteSource) -> @Sendable () async throws -> [UInt8]? {
        { try await state().flatMap { $0.getBytes(at: $0.readerIndex, length: $0.readableBytes) } }
    }
}

extension BackupScheduler: NodePart {
    func prepareReload(to new: AgentConfiguration) -> ReloadStep? { { self.reload(new.backups) } }

    /// Empty without a schedule.
    func metrics() -> [Metric] {
        let status: BackupStatus = self.status
        guard let schedule = status.schedule else { return [] }
        let values: [(String, UInt64?)] = [
            ("age_seconds", status.ageSeconds), ("interval_seconds", schedule.intervalSeconds),
            ("failures", UInt64(status.failures)),
        ]
        return values.compactMap { name, value in value.map { .gauge("serai.backup.\(name)", $0) } }
    }

    func stop(_ stage: StopStage) {
        if stage == .work { self.stop() }
    }
}
