import Registry
import Units

/// How traffic to one service finds its instances (Consul: discovery chain). The config entries `service-router`,
/// `service-splitter`, `service-resolver`, `service-defaults` and `proxy-defaults` decide it.
///
/// A chain has up to three layers: a router chooses by the content of a request, splitters choose by chance, and resolvers
/// choose the target.
public struct DiscoveryChain: Sendable, Equatable {
    /// In the spelling of the question.
    public var service: String
    /// The datacenter of the callers.
    public var datacenter: String
    /// The protocol of all services in the chain.
    public var `protocol`: ServiceProtocol
    /// The protocol as written. Unknown words act like `tcp`.
    public var protocolText: String
    public var start: NodeName
    /// Contains each name that `start`, a route or a split refers to.
    public var nodes: [NodeName: Node]
    /// By id. Contains each id that a resolver refers to.
    public var targets: [String: Target]
    /// Distinguishes chains with different overrides. Empty without effective overrides.
    public var customizationHash = ""

    public enum NodeName: Sendable, Hashable {
        /// A service.
        case router(String)
        /// A service.
        case splitter(String)
        /// The id of a target.
        case resolver(String)
    }

    public enum Node: Sendable, Equatable {
        /// The first matching route decides. The last one matches everything.
        case router([Route])
        /// The weights add up to about 10,000.
        case splitter([Split])
        case resolver(Resolver)
    }

    public struct Route: Sendable, Equatable {
        public var match: RouteMatch
        public var action: RouteAction
        /// A splitter or a resolver.
        public var next: NodeName
        /// Nil for the last route, which no entry contains.
        public var definition: Definition?
    }

    public struct Split: Sendable, Equatable {
        /// In hundredths of a percent.
        public var weight: Int
        /// In the order in which they apply.
        public var requestHeaders: [HeaderChanges]
        public var responseHeaders: [HeaderChanges]
        /// A resolver, because nested splitters are folded into the first.
        public var next: NodeName
        /// Of nested splitters, the innermost.
        public var definition: Definition
    }

    public struct Resolver: Sendable, Equatable {
        /// The resolver's entry is missing or empty.
        public var isDefault: Bool
        public var connectTimeout: Nanoseconds
        /// For a whole request. Nil means the default, and zero means no timeout.
        public var requestTimeout: Nanoseconds?
        public var loadBalancer: LoadBalancer?
        /// An id of `targets`.
        public var target: String
        /// The ids of the targets that are used, in this order, while the target has no healthy instance.
        public var failover: [String]
        public var loadBalancerDefinition: Definition?
    }

    /// The instances of a service in one datacenter, or a subset of them.
    public struct Target: Sendable, Equatable {
        /// For example `v1.web.default.dc1`.
        public var id: String
        public var service: String
        /// Empty for all instances.
        public var subset: String
        /// `Place.of(peer:)` for the service of a peer.
        public var datacenter: String
        /// An expression that the instances must fit (Consul: filter). Empty for all instances.
        public var filter: String
        /// True excludes instances with warnings.
        public var takesOnlyPassing: Bool
        /// The name of the cluster in Envoy.
        public var name: String
        /// The server name for TLS. Differs from `name` for services outside of the mesh.
        public var serverName: String
        public var isExternal: Bool
        /// `local`, `remote`, `none` or "".
        public var meshGatewayMode: String
        public var connectTimeout: Nanoseconds
        /// The mode of `PrioritizeByLocality`: `failover`, `none` or "".
        public var localityMode: String

        public var peer: String? { Place.peer(of: self.datacenter) }
        public var prefersNearby: Bool { self.localityMode == "failover" }
    }
}

/// From where a chain is seen, and what one of the callers wants otherwise.
public struct ChainView: Sendable, Equatable {
    public var datacenter: String
    public var trustDomain: String
    /// Replaces the protocol. Without HTTP, routers and splitters are left out.
    public var `protocol`: String?
    /// Replaces the timeout of all resolvers.
    public var connectTimeout: Nanoseconds?
    public var meshGatewayMode: String?

    public init(datacenter: String, trustDomain: String) {
        self.datacenter = datacenter
        self.trustDomain = trustDomain
    }
}

/// Why the entries make no chain. The text is Consul's.
public struct ChainError: Error, Sendable, Equatable {
    public var text: String

    public init(_ text: String) { self.text = text }
}
