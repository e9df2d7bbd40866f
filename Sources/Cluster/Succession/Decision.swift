import Units

/// An operator's word on which servers are lost: one `raft recover`, or one `raft take-over`. Nothing else stops a server.
public struct Decision: Sendable, Hashable {
    /// A server, as it describes itself.
    public struct Server: Sendable, Hashable {
        public var id: NodeID
        public var members: [NodeID]
        /// That of its log.
        public var decision: Decision?

        public init(_ id: NodeID, members: [NodeID], decision: Decision?) {
            (self.id, self.members, self.decision) = (id, members, decision)
        }
    }

    public enum Standing: Sendable, Equatable {
        /// The server's log goes on under this decision.
        case kept
        case lost
        /// The decision says nothing about the server, or another one contradicts it. Both clusters go on.
        case apart
    }

    /// It is above the id of each decision that the maker knew.
    public var id: UInt64
    /// The server on which the command ran.
    public var maker: NodeID
    public var lost: [NodeID]
    /// The servers whose logs go on, if those still have the decision `base`. A recovery has none, because it begins a new log.
    public var heirs: [NodeID]
    /// 0 for none.
    public var base: UInt64
    /// The decisions that the maker knew. Nil in a record of 0.6.0, whose id is all that orders it.
    public var earlier: [UInt64]?

    public static let earlierMax: Int = 32

    public init(id: UInt64, maker: NodeID, lost: [NodeID], heirs: [NodeID], base: UInt64, earlier: [UInt64]?) {
        (self.id, self.maker, self.lost, self.heirs) = (id, maker, lost, heirs)
        (self.base, self.earlier) = (base, earlier)
    }

    /// The value of `earlier` for a maker that knows these.
    public static func past(of known: [Decision]) -> [UInt64] {
        Set(known.flatMap { [$0.id] + ($0.earlier ?? []) }).sorted().suffix(Self.earlierMax)
    }

    public func standing(of server: Server) -> Standing {
        let own: Decision? = server.decision
        if let own, own.id == self.id, own.maker == self.maker { return .kept }
        if own?.overrules(self) == true { return .apart }
        let isHeir: Bool = self.heirs.contains(server.id)
        if isHeir, self.base == own?.id ?? 0 || own.map(self.repeats) == true { return .kept }
        // The disk of the maker or of an heir may be set back. A server may have joined the lost ones unseen.
        let isNamed: Bool = (server.members + [server.id]).contains(where: self.lost.contains)
        if self.overrules(own) { return isNamed || isHeir || server.id == self.maker ? .lost : .apart }
        // Neither maker knew of the other decision. If each has declared the other lost, an operator must choose.
        let isDisputed: Bool = own.map { ($0.lost + $0.heirs + [$0.maker]).contains(self.maker) } == true
        return isNamed && !isDisputed ? .lost : .apart
    }

    /// True if this decision was made in view of the other one.
    public func overrules(_ other: Decision?) -> Bool {
        guard let other else { return true }
        guard let earlier, other.earlier != nil, !self.repeats(other) else { return self.id > other.id }
        return earlier.contains(other.id)
    }

    /// True if the command ran on two servers of one cluster at the same time.
    private func repeats(_ other: Decision) -> Bool {
        self.base == other.base && self.heirs.contains(other.maker) && other.heirs.contains(self.maker)
    }
}

/// A decision in the form in which it is stored and sent.
public protocol DecisionRecord: Sendable, Equatable {
    var decision: Decision { get }
}

extension Decision: DecisionRecord {
    public var decision: Decision { self }
}
