import Units

/// The decisions that one node obeys. It has no clock.
///
/// A node without a log *follows*: it takes the decision of the servers that it meets. A server with a log keeps the decision of
/// that log. It stops if it hears of one that declares it lost, and goes on again with one that keeps it.
public struct SuccessionCore<Record: DecisionRecord>: Sendable, Equatable {
    public private(set) var own: Record?
    /// It differs from `own` only in a server that has stopped for it.
    public private(set) var newest: Record?
    public private(set) var follows: Bool

    public init(own: Record?, newest: Record?, follows: Bool) {
        // A crash may have come between the writes of the two.
        let isBehind: Bool = own?.decision.overrules(newest?.decision) == true
        self.newest = isBehind ? own : newest
        (self.own, self.follows) = (follows ? self.newest : own, follows)
    }

    /// The decision for which this server has stopped.
    public var successor: Record? { self.own == self.newest ? nil : self.newest }

    /// A server has told of a decision, or an operator has made it here.
    /// - Parameter members: those of this server's configuration.
    public mutating func hear(_ heard: Record, as id: NodeID, members: [NodeID]) {
        if heard == self.own { return }
        if self.follows {
            if Self.displaces(heard.decision, self.newest?.decision) { (self.own, self.newest) = (heard, heard) }
            return
        }
        let stopped: Record? = self.successor
        switch heard.decision.standing(of: .init(id, members: members, decision: self.own?.decision)) {
        case .kept:
            let server: Decision.Server = .init(id, members: members, decision: heard.decision)
            (self.own, self.newest) = (heard, stopped?.decision.standing(of: server) == .lost ? stopped : heard)
        case .lost where heard.decision.overrules(stopped?.decision): self.newest = heard
        case .lost, .apart: break
        }
    }

    private static func displaces(_ heard: Decision, _ held: Decision?) -> Bool {
        guard let held, !heard.overrules(held) else { return true }
        return heard.standing(of: .init(held.maker, members: held.heirs, decision: held)) == .lost
    }

    /// A client agent has its lease at a server with this decision. It takes that server's side if two clusters run.
    public mutating func adopt(_ record: Record) {
        if self.newest?.decision.overrules(record.decision) != true { (self.own, self.newest) = (record, record) }
    }

    /// What this node takes another server for.
    public func standing(of server: Decision.Server) -> Decision.Standing {
        self.own?.decision.standing(of: server) ?? (server.decision == nil ? .kept : .apart)
    }

    /// An empty log is about to get entries.
    /// - Parameter isFounder: true if the log is that of a new cluster, which has no decision.
    public mutating func settle(isFounder: Bool) {
        self.follows = false
        if isFounder { self.own = nil }
    }

    /// The log has stayed empty after `settle`.
    public mutating func follow() { (self.follows, self.own) = (true, self.newest) }
}
