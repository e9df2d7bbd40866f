import ClusterAPI
import Diagnosis
import Logging
import NodeParts
import Raft
import RaftRecovery
import Synchronization
import Transport
import Units

/// Greets the servers that may lead a second cluster with this one's key. Both sides then report it.
struct SecondClusterFinder: RepeatedJob {
    let server: Server
    var rounds: Int = 0
    var isReported: Bool = false

    mutating func work() async throws {
        self.rounds += 1
        guard self.rounds.isMultiple(of: 5), self.server.isRunning else { return }
        // A second cluster usually forms when servers start.
        let searches: Bool = self.server.isLeader && (self.rounds < 600 || self.rounds.isMultiple(of: 60))
        try await self.server.greetOtherClusters(searching: searches)
        let finding: Finding? = self.server.findingOfSecondCluster
        if let finding, !self.isReported { self.server.logger.warning("\(finding.logLine)") }
        self.isReported = finding != nil
    }
}

extension Server {
    /// - Parameter searching: true to try `retry_join` too, and the servers of a restore that may have been a drill.
    func greetOtherClusters(searching: Bool) async throws {
        if self.clusters.isDrill { return }
        var addresses: Set<String> = []
        if searching {
            let hints: [String] =
                self.joinAddresses.withLock { $0 }
                + self.life.withLock { $0.backupServers.map(\.address) + $0.firstAddresses }
            addresses = Set(await ResolvedAddresses.of(hints).found)
                .subtracting(self.currentConfiguration.allMembers.map(\.address))
            if let rival = self.generations.rival { addresses.insert(rival.survivor.address) }
            addresses.formUnion(self.life.withLock { $0.secondCluster.map(\.address) })
        }
        addresses.formUnion(self.clusters.secondClusters.flatMap(\.servers).map(\.address))
        if let apart = self.clusters.serverApart { addresses.insert(apart.server.address) }
        // Each call has a gate of its own, so that none passes on a generation.
        try await withThrowingDiscardingTaskGroup { group in
            for address in addresses {
                group.addTask { _ = try await self.surveyUnnoticed([address], as: self.clusters) }
            }
        }
    }

    var findingOfServerApart: Finding? {
        guard let apart = self.clusters.serverApart else { return nil }
        let (own, other): (String, String) = (self.identity.nodeName, apart.server.name)
        let (old, new): (String, String) = apart.isLed ? (own, other) : (other, own)
        return Finding(
            apart.isLed ? "node-refused" : "second-cluster", apart.isLed ? .critical : .warning, subjects: [old],
            summary: "\(old) has no quorum, and \(new) belongs to a cluster that was founded without its data.",
            remedy:
                "To keep the data of \(old), stop the servers of the other cluster, and empty their data directories. "
                + "Then run the command, and start them. If you don't need that data, switch \(old) off.",
            command: Words.command(
                Shell.line("sudo serai operator raft recover -data-dir \(path: self.settings.dataDirectory)"),
                on: apart.isLed ? [] : [Words.host(of: apart.server.address)]))
    }

    var findingOfSecondCluster: Finding? {
        guard let second = self.clusters.secondClusters.first, !second.servers.isEmpty else {
            return self.findingOfServerApart
        }
        let servers: [Member] = second.servers
        let isOriginal: Bool = servers.contains { self.generations.own?.replaces($0.id) == true }
        let origin: String =
            switch (second.isRelated, second.isOlder) {
            case (true, true): "This cluster is a restored or recovered copy of it."
            case (true, false): "It is a restored or recovered copy of this one."
            case (false, true): "It is older, and this one was founded without its data."
            case (false, false): "It is newer, and was founded without the data of this one."
            }
        return Finding(
            isOriginal ? "server-outdated" : "second-cluster", .warning, subjects: servers.map(\.name),
            summary: "A second cluster has the same key, and takes writes: "
                + "\(Words.list(servers.map { "\($0.name) at \($0.address)" }.sorted())). \(origin)",
            remedy:
                "Run the command on a server of the cluster that you keep. It shows the servers that it would stop, and "
                + "stops them with -confirm. A drill can simply be switched off.",
            command: Shell.line("sudo serai operator raft take-over -data-dir \(path: self.settings.dataDirectory)"))
    }
}
