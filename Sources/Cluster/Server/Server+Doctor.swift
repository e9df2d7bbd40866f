import ClusterAPI
import Diagnosis
import Leases
import NodeParts
import Protocol
import Raft
import Registry
import Synchronization
import Transport
import Units

// What `serai doctor` needs of a server. Nothing here waits for the replica's thread or the disk, because they may hang.
extension Server {
    public var raftServerStatus: ServerStatus {
        let now: Instant = SystemClock.now()
        let published: Published = self.loop.published.withLock { $0 }
        let configuration: Configuration = self.currentConfiguration
        let voters: Set<NodeID> = Set((configuration.voters + (configuration.outgoing ?? [])).map(\.id))
        var standing: ServerStatus = .init(id: self.nodeID.uuid, name: self.identity.nodeName)
        standing.members = configuration.allMembers.map {
            .init(id: $0.id.uuid, name: $0.name, address: $0.address, isVoter: voters.contains($0.id))
        }
        standing.expectedVoters = self.settings.expect
        standing.intendedVoters = IntendedVoters(in: published.registry).map {
            max($0.count, Int(clamping: AutopilotSettings.stored(in: published.registry).settings.minQuorum))
        }
        if self.lastLeaderContact < .seconds(3) {
            standing.leader = published.knownLeader(to: self.nodeID)?.member.id.uuid
        }
        (standing.term, standing.applied) = (published.term.rawValue, published.registry.appliedIndex.rawValue)
        if !published.isLeader, self.isRunning {
            standing.behind = now.since(published.caughtUpAt).rawValue / 1_000_000
        }
        (standing.isQuarantined, standing.damage) = (published.isQuarantined, self.damageAtStart)
        standing.damagedSnapshot = self.snapshotLoop.watch.damage
        if self.life.withLock({ $0.hasLostWrites }) { standing.hasLostWrites = true }
        if published.conflict != nil { standing.hasConflict = true }
        if self.settings.isDrill { standing.isDrill = true }
        standing.damagedLog = self.storageLoop.watch.damage
        (standing.folder, standing.isFull) = (self.settings.dataDirectory, self.fullFolder != nil)
        standing.rolledBack = published.lostEntries.filter {
            now.since($0.value) < .milliseconds(ServerStatus.memory)
        }
        .map(\.key.uuid).sorted()
        standing.connected = configuration.allMembers.filter {
            $0.id != self.nodeID && self.server(at: $0.address) == $0.id
        }
        .map(\.id.uuid)
        return standing
    }

    public var exclusion: Finding? {
        if self.identities.refusal != nil { return self.settings.findingAsCopy }
        if self.life.withLock({ $0.isOutlived }) { return self.findingAsOutlived }
        if let refusal = self.life.withLock({ $0.bootstrapper })?.refusal {
            return Finding(
                "node-refused", .critical, subjects: [self.identity.nodeName],
                summary: "The leader does not add this server: \(refusal).",
                remedy: "Correct that, and restart this server.", command: "sudo systemctl restart serai")
        }
        guard let successor = self.generations.successor else {
            return self.clusters.serverApart?.isLed == true ? self.findingOfServerApart : nil
        }
        if successor.survivor.id == self.nodeID, successor.isRecovery {
            return Finding(
                "node-refused", .critical, subjects: [self.identity.nodeName],
                summary: "The disk of this server is from before its own recovery.",
                remedy:
                    "If the recovered cluster still runs, use serai operator raft rejoin. To give up all writes since the recovery, "
                    + "run the command on all servers and client agents. Then start them.",
                command: Shell.line(
                    "sudo systemctl stop serai && sudo rm -f \(path: self.settings.dataDirectory + "/generation")"))
        }
        if successor.isRecovery { return nil }
        return Finding(
            "node-refused", .critical, subjects: [self.identity.nodeName],
            summary: "Other servers have replaced this one, by \(successor).",
            remedy:
                "Switch it off. Or run the command here, and it joins them as a new server. It then needs a name that none of them has. "
                + "To keep this cluster after all, run serai operator raft take-over here.",
            command: Words.rejoin(in: self.settings.dataDirectory))
    }

    public var leaderInTerm: (name: String, term: UInt64)? {
        self.loop.published.withLock { published in published.leaderMember.map { ($0.name, published.term.rawValue) } }
    }

    public var leasedAgents: [String] { self.agents.withLock { $0.alive(at: SystemClock.now()) } }

    public func lastCall(from id: String) -> Instant? {
        self.currentConfiguration.allMembers.first { $0.id.uuid == id }.flatMap { self.peers.lastCall(from: $0.id) }
    }

    public func connection(to address: String) throws(TransportError) -> PeerConnection {
        try self.pool.connection(to: address)
    }

    public func call(
        _ request: PeerRequest, at address: String, timeout: Nanoseconds
    ) async throws(TransportError) -> PeerResponse {
        try await self.pool.call(request, to: address, timeout: timeout)
    }
}
