/// Who answers a request. Permissions and rate limits follow from it.
public enum RequestPlan: Sendable, CaseIterable {
    /// The route's handler, in this process.
    case handler
    /// A server asks its relay first.
    case relay
    /// The relay has left the request to the handler.
    case handlerAfterRelay
    /// A client agent forwards the request.
    case server
    /// A server forwards the request to another datacenter.
    case datacenter
    /// A client agent's view of its own datacenter.
    case view
    /// This node's view of the datacenter in `?dc`.
    case datacenterView
    /// The rows that the peer in `?peer` exports.
    case peerView

    /// All that a plan depends on.
    public struct Facts: Sendable {
        public enum Datacenter: Sendable, CaseIterable {
            case own, other
            /// A linked one, whose view may answer the request.
            case followed
        }

        public enum Peer: Sendable, CaseIterable { case absent, unknown, known }
        public enum Relay: Sendable, CaseIterable { case absent, ahead, passed }

        /// True at a client agent, for a route that servers answer.
        public var needsServer: Bool = false
        public var datacenter: Datacenter = .own
        public var peer: Peer = .absent
        public var relay: Relay = .absent
        /// True if the route has a view, and the request accepts its age.
        public var acceptsView: Bool = false
        /// True with `?cached`.
        public var isCached: Bool = false

        public init() {}
    }

    public init(_ facts: Facts) {
        // With `?dc`, the name is that of the other datacenter's peer.
        if facts.datacenter == .followed, facts.peer == .absent {
            self = .datacenterView
        } else {
            self = facts.needsServer ? Self.atAgent(facts) : Self.here(facts)
        }
    }

    private static func atAgent(_ facts: Facts) -> RequestPlan {
        guard facts.acceptsView, facts.datacenter == .own else { return .server }
        switch facts.peer {
        // `?cached` must work without servers, also during a migration.
        case .absent: return facts.relay != .ahead || facts.isCached ? .view : .server
        case .known: return facts.relay != .ahead ? .peerView : .server
        case .unknown: return .server
        }
    }

    private static func here(_ facts: Facts) -> RequestPlan {
        if facts.datacenter != .own { return .datacenter }
        if facts.relay == .ahead { return .relay }
        if facts.peer != .absent { return .peerView }
        return facts.relay == .passed ? .handlerAfterRelay : .handler
    }

    /// False if the receiver of the request checks the permissions.
    public var authorizesHere: Bool {
        switch self {
        case .handler, .handlerAfterRelay, .view, .datacenterView, .peerView: true
        case .relay, .server, .datacenter: false
        }
    }

    /// False if the request costs no server of this cluster anything.
    public func countsForRates(atServer: Bool) -> Bool {
        switch self {
        case .handler, .handlerAfterRelay, .server, .datacenter: true
        case .view, .datacenterView, .peerView: atServer
        case .relay: false
        }
    }
}
