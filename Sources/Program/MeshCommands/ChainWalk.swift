import APIAnswers
import JSON
import MeshPolicy

/// The ways that one request, or one connection, may take through a discovery chain.
public struct ChainWalk: Sendable {
    /// One outcome of the splits.
    public struct Branch: Sendable {
        /// In percent.
        public var share: Double
        /// In the order in which they are used.
        public var targets: [AgentChain.Target]
        /// The request after the changes by routes and splits. Nil for a connection.
        public var request: RequestFacts?
    }

    public struct Route: Sendable {
        /// Counted from 1.
        public var place: Int
        public var count: Int
        public var match: RouteMatch
    }

    /// Nil if the service has no routes.
    public private(set) var route: Route?
    public private(set) var branches: [Branch] = []

    /// - Parameter request: nil for a connection. The chain must then have no routes and splits.
    public init(_ chain: AgentChain, _ request: RequestFacts?) {
        self.go(chain.StartNode, in: chain, share: 100, request, depth: 0)
    }

    /// A call between peers follows no chain of the called service.
    init(straightTo target: AgentChain.Target, _ request: RequestFacts?) {
        self.branches = [Branch(share: 100, targets: [target], request: request)]
    }

    private mutating func go(
        _ name: String, in chain: AgentChain, share: Double, _ request: RequestFacts?, depth: Int
    ) {
        // A chain has at most a router, a splitter and a resolver.
        guard depth < 8, let node = chain.Nodes[name] else { return }
        if let resolver = node.Resolver {
            let targets = resolver.targets.compactMap { chain.Targets[$0] }
            if !targets.isEmpty { self.branches.append(Branch(share: share, targets: targets, request: request)) }
        } else if let splits = node.Splits {
            for split in splits {
                let changes: HeaderChanges = split.definition.action.requestHeaders
                self.go(
                    split.NextNode, in: chain, share: share * (split.Weight ?? 0) / 100, request.map(changes.apply),
                    depth: depth + 1)
            }
        } else if let routes = node.Routes, let request {
            for (place, route) in routes.enumerated() {
                let (match, action): (RouteMatch, RouteAction) = (route.definition.match, route.definition.action)
                guard match.confined(to: action.prefixRewrite).fits(request) else { continue }
                self.route = Route(place: place + 1, count: routes.count, match: match)
                let changed = action.apply(to: request, takenBy: match)
                return self.go(route.NextNode, in: chain, share: share, changed, depth: depth + 1)
            }
        }
    }
}
