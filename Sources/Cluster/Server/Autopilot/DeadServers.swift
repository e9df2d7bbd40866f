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
    }

    public enum State: Sendable, Equatable {
        /// Healthy for this long without interruption.
        case healthy(Nanoseconds)
        /// The server answers late or is behind, or it has only just stopped answering.
        case unwell
        /// Silent since this entry.
        case dead(since: UInt64)
    }

    /// Removes at most one server at a time, and only if all of these are true:
    /// - Another server has replaced it: a voter that joined after it became silent, and has been healthy for long enough.
    /// - Fewer than half of the voters are dead, with the half rounded down (Consul's rule). So one of four may be
    ///   removed, but none of three.
    /// - Most voters are healthy, and the minimum number of voters in the settings remains.
    public static func toRemove(from servers: [Candidate], _ settings: AutopilotSettings) -> Candidate? {
        guard settings.cleanupDeadServers else { return nil }
        let voters = servers.filter(\.isVoter)
        var dead = 0
        var healthy = 0
        for voter in voters {
            switch voter.state {
            case .healthy: healthy += 1
            case .unwell: break
            case .dead: dead += 1
            }
        }
        guard dead < voters.count / 2, healthy > voters.count / 2 else { return nil }
        return servers.first { server in
            guard case .dead(let since) = server.state else { return false }
            if server.isVoter, voters.count <= settings.minQuorum { return false }
            // A new incarnation of the same server replaces the old one automatically in one step, see `Replica.promoteJoined`.
            if servers.contains(where: { $0.name == server.name && $0.id != server.id }) { return false }
            return voters.contains { voter in
                guard case .healthy(let time) = voter.state else { return false }
                return voter.joined > since && time >= settings.serverStabilizationTime
            }
        }
    }
}
