import Certificates
import ClusterAPI
import Logging
import NIOPosix
import NodeParts
import Protocol
import Raft
import RaftRecovery
import Registry
import Synchronization
import Transport
import Units

// A restore into new servers makes a copy, and stops nobody. Only a take-over declares other servers lost.
extension Server {
    /// Stores the servers of a backup in its state, if these servers are to take their place.
    /// - Returns: false for a drill, for the backup's own servers, and for a backup with another cluster's key.
    func noteOriginal(in state: inout Registry) -> Bool {
        let servers: [Member] = state.instances(ofService: "consul").value.compactMap { instance in
            let host: String = instance.node.address
            let address: String = "\(host.contains(":") ? "[\(host)]" : host):\(instance.service.port)"
            return NodeID(uuid: instance.node.id).map { Member(id: $0, name: instance.node.name, address: address) }
        }
        guard state.history(ofCluster: self.clusterID) != nil, !self.clusters.isDrill,
            !servers.contains(where: { self.currentConfiguration.contains($0.id) })
        else { return false }
        state.storeOriginal(servers)
        return true
    }

    /// The servers that this cluster is a copy of, as long as no operator has declared them lost.
    var originalServers: [Member] {
        self.registry.originalServers(besides: self.currentConfiguration.allMembers, self.generations.own)
    }

    var takeOverCommand: String {
        Shell.line("serai operator raft take-over -data-dir \(path: self.settings.dataDirectory)")
    }

    /// Nil unless this cluster is a copy.
    var adviceAfterRestore: String? {
        let names: [String] = self.originalServers.map(\.name).sorted()
        if names.isEmpty { return nil }
        return "This cluster is a restored copy. Agents, links and peers go back to \(names.joined(separator: ", ")) "
            + "if those return. If they are lost for good, say so with serai operator raft take-over on a server here."
    }

    /// What the operator of a restore does next. Nil if there is nothing to decide.
    public func stepAfterRestore() async -> String? {
        let original: [Member] = self.originalServers
        if original.isEmpty { return nil }
        let names: String = original.map(\.name).sorted().joined(separator: ", ")
        let members: [Member] = self.currentConfiguration.allMembers
        let addresses: Set<String> = Set(original.map(\.address)).subtracting(members.map(\.address))
        let survey: Survey = (try? await self.surveyUnnoticed(addresses)) ?? Survey()
        let running: [Survivor] = survey.servers.filter { old in !members.contains { $0.id.rawValue == old.id } }
        if running.contains(where: { $0.leader != 0 })
            || 2 * (running.count + survey.refusing.count - survey.outdated.count) > original.count
        {
            let text: String = "the servers of the backup still run, so this cluster is a copy of theirs"
            self.logger.warning("\(text): serai doctor says what to do")
            return "Warning: \(text). If this is a test, set drill = true on its nodes."
        }
        return """
            The backup's servers are silent: \(names). Agents, links and peers go back to them if they return.
            If they are lost for good, and this is no test, run this on \(self.identity.nodeName):
              \(self.takeOverCommand) -confirm
            """
    }

    /// Answers `raft take-over`. On a server that has stopped, it takes the decision back that has stopped it.
    /// - Parameter isConfirmed: false to name the servers of the other clusters, and change nothing.
    func takeOver(isConfirmed: Bool) async throws -> OperatorAnswer {
        if self.clusters.isDrill { return .failed("nothing was changed: this server is part of a drill") }
        let sides: Sides
        do throws(Obstacle) {
            if let successor = self.generations.successor {
                sides = try await self.sides(stoppedBy: successor)
            } else {
                sides = try await self.sidesWithLeader()
            }
        } catch {
            return .failed("nothing was changed: \(error.text)")
        }
        let addresses: Set<String> = Set(sides.lost.map(\.address)).subtracting(sides.heirs.map(\.address))
        var stopped: [String] = []
        if isConfirmed {
            let (own, heirs): (Generation?, [NodeID]) = (self.generations.own, sides.heirs.map(\.id))
            let generation = Generation(
                madeBy: self.security.credentials.identity, address: self.settings.address, now: SystemClock.wallTime(),
                known: sides.known + [own].compactMap { $0 }, former: sides.lost + (own?.lost ?? []), heirs: heirs,
                base: own)
            try await self.files.run { try self.generationFiles.write(generation, to: .log) }
            self.logger.notice(
                "an operator has chosen this cluster",
                metadata: ["stopping": "\(sides.lost.map(\.name).joined(separator: ","))"])
            // A server that has stopped restarts as soon as it learns of this, so the others are told first.
            let gate: GenerationGate = .init(own: generation, follows: false)
            if self.generations.successor == nil { self.generations.learn(generation, as: self.nodeID, members: heirs) }
            stopped = try await self.surveyUnnoticed(addresses, gate).outdated
        }
        return .takeOver(
            sides.heirs.map { TakenServer($0, .kept) }
                + sides.lost.map { TakenServer($0, stopped.contains($0.address) ? .stopped : .toStop) })
    }

    /// Call it after the response to a confirmed take-over. A server that had stopped restarts then.
    func obeyOwnTakeOver() async throws {
        let stored: Generation? = try await self.files.run { try self.generationFiles.read(.log, of: self.clusterID) }
        if let stored { self.generations.learn(stored, as: self.nodeID, members: []) }
    }

    private struct Sides {
        var heirs: [Member]
        var lost: [Member]
        /// The generations of the lost servers.
        var known: [Generation]
    }

    private struct Obstacle: Error {
        let text: String
    }

    private func sidesWithLeader() async throws(Obstacle) -> Sides {
        guard (try? await self.view(.consistent, timeout: .seconds(5))) != nil else {
            throw Obstacle(text: "this server has no leader. Use a server of the cluster that you keep")
        }
        try? await self.greetOtherClusters(searching: true)
        if self.clusters.isEmptyBesideData {
            throw Obstacle(
                text: "this cluster is empty, and the other one has data. Run the command on a server there. "
                    + "To keep this cluster, restore a backup or write a key first")
        }
        let second: [ClusterGate.SecondCluster] = self.clusters.secondClusters
        // After a recovery, the other side still lists this side's server, or the other way round.
        let heirs: [Member] = self.currentConfiguration.allMembers.filter { member in
            member.id == self.nodeID || self.isConnected(to: member.id)
                || !second.contains { $0.servers.contains { $0.id == member.id } }
        }
        var named: Set<NodeID> = Set(heirs.map(\.id))
        let lost: [Member] = (second.flatMap(\.servers) + self.originalServers).filter { named.insert($0.id).inserted }
        if lost.isEmpty {
            throw Obstacle(text: "this cluster is no restored copy, and reaches no second cluster with a leader")
        }
        return Sides(heirs: heirs, lost: lost, known: second.compactMap(\.generation))
    }

    /// Without a quorum of the stopped servers, no cluster would be left.
    private func sides(stoppedBy successor: Generation) async throws(Obstacle) -> Sides {
        let (members, maker): ([Member], Member) = (self.clusters.members, successor.survivor)
        let heirs: [Member] = members.filter { $0.id != maker.id && !successor.heirs.contains($0.id) }
        let others: Set<String> = Set(heirs.filter { $0.id != self.nodeID }.map(\.address))
        let stopped: Int = 1 + ((try? await self.surveyUnnoticed(others))?.outdated.count ?? 0)
        guard heirs.contains(where: { $0.id == self.nodeID }), 2 * stopped > members.count else {
            throw Obstacle(
                text:
                    "only \(stopped) of this cluster's \(members.count) servers respond with their old data, which is "
                    + "no quorum. Start the others, and try again")
        }
        if self.cluster.isEmpty, self.cluster.history != 0 {
            throw Obstacle(text: "this cluster is empty, so it can't take the place of one with data")
        }
        // The other cluster may have further servers and decisions by now.
        let gate: GenerationGate = .init(newest: successor)
        let answer: Survivor? = (try? await self.surveyUnnoticed([maker.address], gate))?.servers.first
        let running: [Member] = (answer?.members ?? []).map {
            Member(id: NodeID($0.id), name: $0.name, address: $0.address)
        }
        var named: Set<NodeID> = Set(heirs.map(\.id))
        return Sides(
            heirs: heirs, lost: (running + [maker]).filter { named.insert($0.id).inserted },
            known: [successor, gate.newest ?? successor])
    }

    /// Uses connections of its own, so that neither side stops as a copy, or for another generation than that of `gate`.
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
}
