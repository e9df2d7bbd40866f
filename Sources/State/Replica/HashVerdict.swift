import Raft
import Units

/// The hashes of all states at one index give this verdict on one server.
public enum HashVerdict: Sendable, Equatable {
    /// A quorum has this server's hash.
    case confirmed
    /// A quorum agrees on another hash.
    case outvoted
    /// No hash has a quorum, and the leader has another one than this server.
    case againstLeader
    case undecided

    /// - Parameter hashes: those of the servers that have one for the index, including `own`.
    public init(on own: NodeID, hashes: [NodeID: [UInt8]], leader: NodeID?, in configuration: Configuration) {
        let sets: [[Member]] = [configuration.voters, configuration.outgoing].compactMap { $0 }
        let winner: [UInt8]? = hashes.values.first { hash in
            sets.allSatisfy { voters in 2 * voters.count(where: { hashes[$0.id] == hash }) > voters.count }
        }
        if let winner {
            self = winner == hashes[own] ? .confirmed : .outvoted
        } else if let leader, let hash = hashes[leader], hash != hashes[own] {
            self = .againstLeader
        } else {
            self = .undecided
        }
    }
}
