import Certificates
import ClusterAPI
import Diagnosis
import Logging
import NodeParts
import Raft
import RaftRecovery
import Registry
import Storage
import Synchronization
import Transport

// A running server's part in `raft recover`: it answers the command, and stops serving when it is from before a recovery.
// Whatever replaces the log is done between a stop and a new start in the same process. So nothing in memory outlives its history.
extension Server {
    var generationFiles: GenerationFiles { GenerationFiles(in: self.settings.dataDirectory) }

    /// Stops this server, runs `step` while the log is closed, and starts a new one.
    /// - Returns: false if the server stops already.
    @discardableResult
    func restart(after step: @escaping @Sendable () -> Void) -> Bool {
        let isTaken = self.life.withLock { life in
            guard !life.isStopping, !life.hasLeft, life.lastStep == nil else { return false }
            life.lastStep = step
            return true
        }
        if isTaken { self.settings.restart() }
        return isTaken
    }

    /// Puts the log aside, and joins as a new server.
    @discardableResult
    func rejoin(answering file: RequestFile? = nil) -> Bool {
        self.restart { [settings, nodeID, logger] in
            do throws(StorageError) {
                let path = try RecoveryStep(in: settings.dataDirectory).putLogAside(of: nodeID)
                logger.notice("this server joins again with an empty log", metadata: ["old_log": "\(path)"])
                file?.give(.putAside(path: path))
            } catch {
                file?.give(.failed("\(error)"))
                if file == nil { settings.fatal("the old log can't be moved aside: \(error)") }
            }
        }
    }

    // MARK: - Generations

    func halt(for successor: Generation) { self.halt("this server is from before \(successor)") }

    /// Stops serving for good. The threads of the storage go on, so the data directory stays locked.
    func halt(_ reason: String) {
        self.loop.halt(reason)
        self.watches.publish([], at: self.loop.published.withLock { $0.registry.appliedIndex }, everything: true)
        for address in self.pool.addresses { self.pool.close(address) }
    }

    /// Fixes the generation of a log that is about to get its first entries.
    /// - Returns: false if the log must not be started.
    func settleGeneration(of log: OpenedLog) async throws -> Bool {
        if let own = self.generations.settle(isFounder: !log.isEmpty) {
            try await self.files.run { try self.generationFiles.write(own, to: .log) }
            self.noteRecovery()
        } else {
            try await self.files.run { try self.generationFiles.remove(.log) }
        }
        guard let successor = self.generations.successor else { return true }
        self.life.withLock { $0.bootstrapper = nil }
        self.halt(for: successor)
        self.restart {}
        return false
    }

    /// Clients of this server may still have indexes of writes that a recovery has lost.
    func noteRecovery() { self.restores.withLock { $0.last = NewHistory(noticed: self.surroundings.now()) } }

    /// The remarks for `serai doctor`. They name this server if it is from before a recovery, or such servers that the
    /// leader has last found.
    public var recoveryRemarks: Remarks {
        if let finding = self.findingOfSecondCluster { return Remarks(findings: [finding], notes: []) }
        let returned = self.life.withLock { $0.returned }
        let names = self.generations.successor != nil ? [self.identity.nodeName] : returned.map(\.name)
        guard let newest = self.generations.newest, !names.isEmpty else { return Remarks(findings: [], notes: []) }
        let key = " If the cluster's key was replaced since, first give it a new join token, and restart it."
        let finding = Finding(
            "server-outdated", .warning, subjects: names,
            summary: "The cluster refuses \(Words.list(names)), whose log is from before \(newest).",
            remedy:
                "The command makes such a server join as a new one. Correct the path if its data_dir is another."
                + (self.authority.secret.hasOlderKeys ? key : ""),
            command: Words.command(
                Words.rejoin(in: self.settings.dataDirectory), on: returned.map { Words.host(of: $0.address) }))
        return Remarks(findings: [finding], notes: [])
    }

}
