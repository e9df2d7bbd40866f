import ClusterAPI
import Diagnosis
import Logging
import NodeParts
import Raft
import RaftRecovery
import Registry
import Synchronization
import Transport
import Units

/// Greets the servers that may lead a second cluster with this one's key, so that both sides report it. The leader also calls
/// those that were declared lost, which stop then.
struct SecondClusterFinder: RepeatedJob {
    let server: Server
    var rounds: Int = 0
    var isReported: Bool = false
    var known: (generation: Generation?, restore: UInt64) = (nil, 0)

    mutating func work() async throws {
        self.rounds += 1
        guard self.rounds.isMultiple(of: 5), self.server.isRunning else { return }
        let present: (Generation?, UInt64) = (self.server.generations.own, self.server.registry.restoreIndex)
        if exchange(&self.known, with: present) != present { self.rounds = 0 }
        // A second cluster usually forms when servers start, or soon after a decision.
        let searches: Bool = self.server.isLeader && (self.rounds < 600 || self.rounds.isMultiple(of: 60))
        if searches || !self.server.isLeader { await self.callLostServers() }
        try await self.server.greetOtherClusters(searching: searches)
        let finding: Finding? = self.server.findingOfSecondCluster
        if let finding, !self.isReported { self.server.logger.warning("\(finding.logLine)") }
        self.isReported = finding != nil
    }

    private func callLostServers() async {
        let members: [String] = self.server.currentConfiguration.allMembers.map(\.address)
        let lost: [Member] = (self.server.generations.own?.lost ?? []).filter {
            self.server.isLeader && !members.contains($0.address)
        }
        let survey: Survey = await Survey(of: lost.map(\.address), through: self.server.pool)
        PeerSearch(self.server).close(Set(lost.map(\.address)))
        let returned: [Member] = survey.outdated.compactMap { address in lost.first { $0.address == address } }
        self.server.life.withLock { $0.returned = returned }
    }
}

extension Server {
    /// - Parameter searching: true to try `retry_join` too, the servers of a restored backup, and lost ones.
    func greetOtherClusters(searching: Bool) async throws {
        if self.clusters.isDrill { return }
        var addresses: Set<String> = []
        if searching {
            let hints: [String] =
                self.joinAddresses.withLock { $0 }
                + self.life.withLock { $0.firstAddresses }
                + (self.originalServers + (self.generations.own?.lost ?? [])).map(\.address)
            addresses = Set(await ResolvedAddresses.of(hints).found)
                .subtracting(self.currentConfiguration.allMembers.map(\.address))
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
        let isOriginal: Bool = self.originalServers.contains { old in servers.contains { $0.id == old.id } }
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
            command: "sudo \(self.takeOverCommand)")
    }
}
