import Certificates
import ClusterAPI
import Logging
import NIOPosix
import NodeParts
import Raft
import RaftRecovery
import Registry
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

// A restore into new servers begins a generation, so that the old servers stop if they return.
extension Server {
    func succeed(_ origin: BackupOrigin) async throws(ClusterError) {
        do { try await self.beginGeneration(after: origin) } catch {
            throw .refused(
                .failed,
                "the backup was restored, but its servers would not stop if they return: \(error). Restore it again")
        }
    }

    private func beginGeneration(after origin: BackupOrigin) async throws {
        guard !origin.servers.contains(where: { self.currentConfiguration.contains($0.id) }),
            !origin.servers.allSatisfy({ self.generations.own?.replaces($0.id) == true })
        else { return }
        let theirs = GenerationGate()
        if try await self.stillRuns(origin, theirs) {
            return self.logger.warning(
                "the servers of the backup still run, and stay a second cluster with the same key: give no node the addresses of both"
            )
        }
        let (members, own): ([Member], Generation?) = (self.currentConfiguration.allMembers, self.generations.own)
        // An older version would take the generation for one that has superseded it.
        guard members.allSatisfy({ $0.id == self.nodeID || self.peers.canBeHeir($0.id) }) else {
            return self.logger.warning(
                "keep the servers of the backup off: nothing would stop them, because a new server is missing or has an older version"
            )
        }
        let latest: UInt64 = max(own?.time ?? 0, theirs.newest?.time ?? 0)
        let generation = try Generation(
            signedWith: self.security.credentials, address: self.settings.address,
            time: max(SystemClock.wallTime(), latest + 1), index: .zero, former: origin.servers, invited: [],
            restore: Generation.Restore(heirs: members.map(\.id), base: own, agents: origin.agents))
        try await self.files.run { try self.generationFiles.write(generation, to: .log) }
        self.generations.learn(generation, as: self.nodeID)
        self.logger.notice(
            "these servers replace those of the backup, which stop when they meet a node of this cluster")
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
    func surveyUnnoticed(_ addresses: Set<String>, _ gate: GenerationGate = GenerationGate()) async throws -> Survey {
        if addresses.isEmpty { return Survey() }
        let pool = try PeerPool(
            security: try TransportSecurity(self.security.credentials),
            local: LocalPeer(featureLevel: NodeProtocol.featureLevel, generations: gate),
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
