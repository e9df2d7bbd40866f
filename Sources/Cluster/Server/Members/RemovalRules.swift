import Units

/// What a server knows of its leader. It decides whether this server's refusal may stop another node.
public struct LeaderStanding: Sendable {
    public let isLed: Bool
    /// True if this server may tell a removed one that the cluster has gone on without it.
    public let outlivesRemoved: Bool

    public init(hasLeader: Bool, isHalted: Bool, term: Term, appliedTerm: Term) {
        let isLed: Bool = hasLeader && !isHalted
        self.isLed = isLed
        // Only an applied entry of the leader's term shows that the leader continues this server's past.
        self.outlivesRemoved = isLed && appliedTerm == term
    }
}

/// Counts the rounds in a row in which a leader hears that it is outlived. One proves nothing, because a server that wakes from a lost
/// past believes in its old leader for a moment.
public struct OutlivedRounds: Sendable {
    private static let needed: Int = 3
    private var count: Int = 0

    public init() {}

    /// - Returns: true if the leader must halt.
    public mutating func note(isOutlived: Bool) -> Bool {
        self.count = isOutlived ? self.count + 1 : 0
        return self.count >= Self.needed
    }
}
