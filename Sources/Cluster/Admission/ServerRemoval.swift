import ClusterAPI
import Protocol
import Units

/// Decides whether a quorum is left after a removal. Other changes can't cost the quorum: learners don't count, and only a
/// learner that has caught up becomes a voter.
public enum ServerRemoval {
    /// Why the cluster would stop without these nodes. Nil if it would go on.
    /// - Parameters:
    ///   - silence: a server counts only if it has answered the leader within less than this time,
    ///   - index: and if it has the log up to here.
    public static func obstacle(
        to ids: [NodeID], among servers: [ServerHealth], silence: Nanoseconds = .seconds(5), index: UInt64 = 0
    ) -> String? {
        let voters: [ServerHealth] = servers.filter(\.isVoter)
        let remaining: [ServerHealth] = voters.filter { !ids.contains(NodeID($0.member.id)) }
        if remaining.count == voters.count { return nil }
        if remaining.isEmpty { return "this is the only server: add another one first" }
        let unfit: [ServerHealth] = remaining.filter {
            !$0.isLeader && ($0.lastContact >= silence || $0.isQuarantined || $0.lastIndex < index)
        }
        if 2 * (remaining.count - unfit.count) > remaining.count { return nil }
        let names: String = unfit.map(\.member.name).joined(separator: ", ")
        return
            "the other servers would have no quorum without \(names): bring back what is missing, or remove it first "
            + "with serai operator raft remove-peer"
    }
}

extension ServerAPI {
    /// Why the cluster would stop without these nodes. Nil if it would go on.
    ///
    /// A server may have died a moment ago, so only responses after this call count. That takes one heartbeat, and 3 s for
    /// a refusal.
    public func obstacle(toRemoving ids: [NodeID], in surroundings: ClusterSurroundings = .process) async -> String? {
        // A leader that leaves at the same time hands over to the next.
        let end: Instant = surroundings.now() + .seconds(5)
        var first: PeerRaftStatus? = await self.leaderStatus()
        while first == nil, surroundings.now() < end {
            guard (try? await surroundings.pause(.milliseconds(25))) != nil else { break }
            first = await self.leaderStatus()
        }
        guard let first else { return "no leader has said which servers are healthy: try again" }
        let began: Instant = surroundings.now()
        var obstacle: String? = ServerRemoval.obstacle(to: ids, among: ServerHealth.all(first), silence: .zero)
        if first.progress.count == 1 { return obstacle }
        while obstacle != nil, surroundings.now().since(began) < .seconds(3) {
            guard (try? await surroundings.pause(.milliseconds(25))) != nil else { break }
            let waited: Nanoseconds = surroundings.now().since(began)
            guard var status = await self.leaderStatus() else { continue }
            // A change that is under way ends first.
            status.configuration.outgoing = []
            obstacle = ServerRemoval.obstacle(
                to: ids, among: ServerHealth.all(status), silence: waited, index: first.commit)
        }
        return obstacle
    }

    private func leaderStatus() async -> PeerRaftStatus? {
        guard let status = try? await self.raftStatus(), status.leader != 0, !status.progress.isEmpty else {
            return nil
        }
        return status
    }
}
