import Raft

/// Notices servers that were replaced under their names by servers on other machines. Their old machines could be a quorum again, so
/// the leader revokes them. A replacement at the same address is left to `ReplacementFinder`, because its disk may only be late.
public struct ReplacedServers: Sendable {
    private var known: [Member] = []
    public private(set) var waiting: [Member] = []

    public init() {}

    /// Each server calls this, because the leader may change before it has revoked them.
    public mutating func note(_ configuration: Configuration, isRevoked: (Member) -> Bool) {
        let members: [Member] = configuration.allMembers
        self.waiting += exchange(&self.known, with: members).filter { old in
            let heirs: [Member] = members.filter { $0.name == old.name }
            return !heirs.isEmpty && heirs.allSatisfy { $0.address != old.address }
        }
        self.waiting.removeAll { configuration.contains($0.id) || isRevoked($0) }
    }
}
