import ClusterAPI
import Logging
import NodeParts
import Raft
import Registry
import Synchronization
import Transport
import Units

/// Searches for a cluster, or creates one with other servers, until this server's log has an entry.
struct ClusterSearch: ServerJob {
    let server: Server
    let log: OpenedLog
    var bootstrapper: Bootstrapper

    /// How long a started log may stay empty before this server searches again. This is enough time for an election.
    private static let blankTime = Nanoseconds.seconds(5)

    mutating func run() async {
        do {
            let left: LeftCluster = try await self.server.files.run { [server] in
                try LeftCluster(server.clusterID, in: server.settings.dataDirectory)
            }
            while true {
                try await self.bootstrapper.run(after: left)
                self.server.life.withLock { [tried = self.bootstrapper.triedAddresses] in $0.firstAddresses = tried }
                guard try await self.server.settleGeneration(of: self.log) else { return }
                self.server.begin(self.log)
                if try await self.isFilled(within: Self.blankTime) {
                    do { try await self.server.files.run { try left.forget() } } catch {
                        self.server.note(error, ofJob: "ClusterSearch")
                    }
                    await self.server.raiseFeatureLevelOfNewCluster()
                    if self.server.isLeader { await self.server.agentService.nameHistory() }
                    return
                }
                // The server that sent messages to this one has lost its disk since. While the log is empty, this
                // server can take part in the creation of another cluster.
                guard try await self.endBlankLog() else { return }
                // An empty log belongs to no generation, so a restart can join the newest one.
                if self.server.generations.successor != nil {
                    self.server.restart {}
                    return
                }
                self.server.generations.follow()
                let next: Bootstrapper = try self.server.makeBootstrapper(self.log)
                self.bootstrapper = next
                self.server.life.withLock { life in
                    if !life.isStopping { life.bootstrapper = next }
                }
                self.server.logger.notice("this server has received nothing from a leader: looking for a cluster again")
            }
        } catch is CancellationError {
            return
        } catch ClusterError.shuttingDown {
            return
        } catch {
            self.server.settings.fatal("the creation of the cluster failed: \(error)")
        }
    }

    private func isFilled(within time: Nanoseconds) async throws -> Bool {
        let end = SystemClock.now() + time
        while SystemClock.now() < end {
            if self.server.loop.published.withLock({ !$0.configuration.isEmpty || $0.registry.appliedIndex > .zero }) {
                return true
            }
            try await Task.sleep(nanoseconds: 50_000_000)
        }
        return false
    }

    /// Stops the threads of an empty log and opens it again. Returns false if the log is not empty after all. Then the
    /// threads are started again.
    private func endBlankLog() async throws -> Bool {
        let threads = self.server.life.withLock { life -> Server.Threads? in
            if life.isStopping { return nil }
            life.log = self.log
            defer { life.threads = nil }
            return life.threads
        }
        guard let threads else { return false }
        try await self.server.files.run {
            try self.log.reopen { self.server.endThreads(threads) }
            self.server.loop.reset()
        }
        if self.log.isEmpty { return true }
        self.server.begin(self.log)
        return false
    }
}
