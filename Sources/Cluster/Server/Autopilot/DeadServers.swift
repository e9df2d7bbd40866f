import ClusterAPI
import Units

/// Decides which dead server may be removed. The leader uses this with its own observations.
public enum DeadServers {
    public struct Candidate: Sendable, Equatable {
        public var id: UInt64
        public var name: String
        public var isVoter: Bool
        /// The index of the entry that added this server to the cluster.
        public var joined: UInt64
        public var state: State

        public init(id: UInt64, name: String, isVoter: Bool, joined: UInt64, state: State) {
            self.id = id
            self.name = name
            self.isVoter = isVoter
            self.joined = joined
            self.state = state
        }

        var deadSince: UInt64? { if case .dead(let since) = self.state { since } else { nil } }

        func isHealthy(for time: Nanoseconds) -> Bool {
            if case .healthy(let lasted) = self.state { lasted >= time } else { false }
        }
    }

    public enum State: Sendable, Equatable {
        /// Healthy for this long without interruption.
        case healthy(Nanoseconds)
        /// The server answers late or is behind, or it has only just stopped answering.
        case unwell
        /// Silent since this entry.
        case dead(since: UInt64)
    }

    /// Returns the server that has been dead for the longest time, if all of these are true:
    /// - The intended number of voters remains, and so does the minimum in the settings.
    /// - An odd number of voters shrinks by two or to that limit. Four voters survive no more failures than four of five.
    /// - Most voters are healthy.
    /// - The newest living voter has been healthy for long enough.
    public static func toRemove(
        from servers: [Candidate], _ settings: AutopilotSettings, intended: Int = IntendedVoters.minimum
    ) -> Candidate? {
        let voters: [Candidate] = servers.filter(\.isVoter)
        let healthy: Int = voters.count { $0.isHealthy(for: .zero) }
        let newest: Candidate? = voters.filter { $0.deadSince == nil }.max { $0.joined < $1.joined }
        guard settings.cleanupDeadServers, 2 * healthy > voters.count,
            newest?.isHealthy(for: settings.serverStabilizationTime) == true
        else { return nil }
        let isKept: Bool =
            !voters.count.isMultiple(of: 2) && voters.count(where: { $0.deadSince != nil }) == 1
            && voters.count - 1 > max(intended, Int(clamping: settings.minQuorum))
        let surplus: [Candidate] = servers.filter { server in
            if server.isVoter, isKept { return false }
            let remaining: Int = voters.count - (server.isVoter ? 1 : 0)
            guard server.deadSince != nil, remaining >= intended, remaining >= settings.minQuorum else { return false }
            // A new incarnation of the same server replaces the old one automatically in one step, see `Replica.promoteJoined`.
            return !servers.contains { $0.name == server.name && $0.id != server.id }
        }
        return surplus.min { ($0.deadSince ?? 0) < ($1.deadSince ?? 0) }
    }
}
