import Certificates
import ClusterAPI
import Logging
import NIOPosix
import NodeParts
import Raft
import RaftRecovery
import Registry
import Synchronization
import Transport
import Units

/// The nodes of the cluster that has made a backup.
struct BackupOrigin: Sendable {
    let servers: [Member]
    let agents: [NodeID]

    /// Nil for the backup of a cluster with another key, whose nodes can't meet those of this one.
    init?(_ state: Registry, cluster: String) {
        guard state.history(ofCluster: cluster) != nil else { return nil }
        self.servers = state.instances(ofService: "consul").value.compactMap { instance in
            let host: String =
                instance.node.address.contains(":") ? "[\(instance.node.address)]" : instance.node.address
            return NodeID(uuid: instance.node.id).map {
                Member(id: $0, name: instance.node.name, address: "\(host):\(instance.service.port)")
            }
        }
        self.agents = state.passingClientAgents.shuffled().prefix(Generation.formerMax)
            .compactMap { state.node(named: $0).value.flatMap { NodeID(uuid: $0.id) } }
    }
}

// A restore into new servers begins a generation, so that the old servers stop if they return. So does a take-over.
extension Server {
    func succeed(_ origin: BackupOrigin) async throws(ClusterError) {
        do { try await self.beginGeneration(after: origin) } catch {
            throw .refused(
                .failed,
                "the backup was restored, but its servers would not stop if they return: \(error). Restore it again")
        }
    }

    /// True if these are new servers for the backup's cluster.
    func takesPlace(of origin: BackupOrigin) -> Bool {
        !self.clusters.isDrill && !origin.servers.contains { self.currentConfiguration.contains($0.id) }
    }

    private func beginGeneration(after origin: BackupOrigin) async throws {
        guard self.takesPlace(of: origin),
            !origin.servers.allSatisfy({ self.generations.own?.replaces($0.id) == true })
        else { return }
        self.life.withLock { $0.backupServers = origin.servers }
        let theirs = GenerationGate()
        if try await self.stillRuns(origin, theirs) {
            return self.logger.warning(
                "the servers of the backup still run, and stay a second cluster with the same key: serai doctor says what to do"
            )
        }
        let members: [Member] = self.currentConfiguration.allMembers
        guard members.allSatisfy({ $0.id == self.nodeID || self.peers.featureLevel(of: $0.id) != nil }) else {
            return self.logger.warning(
                "keep the servers of the backup off: nothing would stop them, because a new server is missing"
            )
        }
        try await self.beginGeneration(
            of: members, replacing: origin.servers, after: theirs.newest?.time ?? 0, agents: origin.agents)
        self.logger.notice(
            "these servers replace those of the backup, which stop when they meet a node of this cluster, unless they have kept serving"
        )
    }

    private func beginGeneration(
        of heirs: [Member], replacing former: [Member], after time: UInt64, agents: [NodeID] = [],
        isTakeOver: Bool = false
    ) async throws {
        let own: Generation? = self.generations.own
        let latest: UInt64 = max(time, own?.time ?? 0, self.generations.rival?.time ?? 0)
        let generation = try Generation(
            signedWith: self.security.credentials, address: self.settings.address,
            time: max(SystemClock.wallTime(), latest + 1), index: .zero, former: former, invited: [],
            restore: Generation.Restore(heirs: heirs.map(\.id), base: own, agents: agents, isTakeOver: isTakeOver))
        try await self.files.run { try self.generationFiles.write(generation, to: .log) }
        self.generations.learn(generation, as: self.nodeID)
    }

    /// Answers `raft take-over`.
    /// - Parameter isConfirmed: false to name the servers of the other clusters, and change nothing.
    func takeOver(isConfirmed: Bool) async throws -> OperatorAnswer {
        if self.clusters.isDrill { return .failed("nothing was changed: this server is part of a drill") }
        guard (try? await self.view(.consistent, timeout: .seconds(5))) != nil else {
            return .failed("nothing was changed: this server has no leader. Use a server of the cluster that you keep")
        }
        try await self.greetOtherClusters(searching: true)
        if self.clusters.isEmptyBesideData {
            return .failed(
                "nothing was changed: this cluster is empty, and the other one has data. Run the command on a server there. "
                    + "To keep this cluster, restore a backup or write a key first")
        }
        let (second, members) = (self.clusters.secondClusters, self.currentConfiguration.allMembers)
        // After a recovery, the other side still lists this side's server, or the other way round.
        let heirs: [Member] = members.filter { member in
            member.id == self.nodeID || self.isConnected(to: member.id)
                || !second.contains { $0.servers.contains { $0.id == member.id } }
        }
        // The servers of a restored backup may be switched off by now. The decision holds if they return.
        let restored: [Member] = self.life.withLock { $0.backupServers }
        let silent: [Member] = restored.isEmpty ? self.generations.own?.replaced ?? [] : restored
        let others: [Member] = (second.isEmpty ? silent : second.flatMap(\.servers))
            .filter { other in !heirs.contains { $0.id == other.id } }
        if others.isEmpty { return .failed("nothing was changed: this server reaches no second cluster with a leader") }
        if isConfirmed {
            try await self.beginGeneration(
                of: heirs, replacing: others, after: second.map(\.generationTime).max() ?? 0, isTakeOver: true)
            self.logger.notice(
                "an operator has chosen this cluster",
                metadata: ["stopping": "\(others.map(\.name).joined(separator: ","))"])
        }
        let stopped: [String] = isConfirmed ? await Survey(of: others.map(\.address), through: self.pool).outdated : []
        PeerSearch(self).close(Set(others.map(\.address)))
        return .takeOver(
            heirs.map { TakenServer($0, .kept) }
                + others.map { TakenServer($0, stopped.contains($0.address) ? .stopped : .toStop) })
    }

    /// Asks those of the servers whose address no member has.
    func survey(replaced servers: [Member], _ gate: GenerationGate = GenerationGate()) async throws -> Survey {
        let members: [Member] = self.currentConfiguration.allMembers
        let addresses: Set<String> = Set(servers.map(\.address)).subtracting(members.map(\.address))
        var survey: Survey = try await self.surveyUnnoticed(addresses, gate)
        survey.servers.removeAll { members.map(\.id.rawValue).contains($0.id) }
        return survey
    }

    /// Uses connections of its own, so that neither side stops for a generation or as a copy.
    /// - Parameter clusters: this server's, to let a second cluster know of this one.
    func surveyUnnoticed(
        _ addresses: Set<String>, _ gate: GenerationGate = GenerationGate(), as clusters: ClusterGate? = nil
    ) async throws -> Survey {
        if addresses.isEmpty || self.clusters.isDrill { return Survey() }
        let pool = try PeerPool(
            security: try TransportSecurity(self.security.credentials),
            local: LocalPeer(featureLevel: NodeProtocol.featureLevel, generations: gate, clusters: clusters),
            group: MultiThreadedEventLoopGroup.singleton, logger: Logger(label: "") { _ in SwiftLogNoOpLogHandler() })
        defer { pool.shutdown() }
        return await Survey(of: Array(addresses), through: pool)
    }

    /// True if the restore is only an exercise.
    private func stillRuns(_ origin: BackupOrigin, _ gate: GenerationGate) async throws -> Bool {
        let survey: Survey = try await self.survey(replaced: origin.servers, gate)
        return survey.servers.contains { $0.leader != 0 }
            || 2 * (survey.servers.count + survey.refusing.count - survey.outdated.count) > origin.servers.count
    }
}
