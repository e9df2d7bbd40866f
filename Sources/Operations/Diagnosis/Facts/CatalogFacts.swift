import MeshPolicy
import Registry
import Units

/// What a server's state says about the nodes and the mesh.
public struct CatalogFacts: Sendable, Equatable, Codable {
    public struct Node: Sendable, Equatable, Codable {
        public var name: String
        public var host: String
        /// Nil if no agent of Serai has written one, as for Consul's nodes.
        public var version: String?
        /// True if the leader has ended its lease.
        public var isFailed: Bool

        public init(name: String, host: String, version: String?, isFailed: Bool = false) {
            self.name = name
            self.host = host
            self.version = version
            self.isFailed = isFailed
        }
    }

    /// Servers and client agents, but no nodes that were registered by hand.
    public var nodes: [Node] = []
    public var deadRoutes: [DeadRoute] = []
    public var rules: [RuleRemark] = []
    /// See `Registry.permissiveServices`.
    public var permissive: [String] = []
    /// The seconds until the mesh's CA can sign no more, unless an operator acts. Nil without a CA.
    public var authoritySeconds: Int64?
    /// Why the leader can't use Vault.
    public var vaultFailure: String?
    public var isVaultSealed: Bool?
    /// True if Vault has a new root, and the old one can't sign it.
    public var vaultAwaitsNewRoot: Bool?
    /// Why the leader can't follow the CA of the primary datacenter.
    public var primaryAuthorityFailure: String?
    /// A link is slow if each call takes so long.
    public var slowCall: UInt64 = Self.usualSlowCall

    public static let usualSlowCall: UInt64 = 100

    public init() {}

    /// - Parameter far: as for `DeadRoute.all`.
    public init(
        _ registry: Registry, datacenter: String,
        far: @escaping (DiscoveryChain.Target) -> TargetHealth = { _ in .unknown }
    ) {
        self.nodes = registry.allNodes().value.compactMap { node in
            registry.check(Registry.agentCheckID, onNode: node.name).map {
                Node(
                    name: node.name, host: node.address, version: node.meta[SeraiVersion.metaKey],
                    isFailed: $0.status == .critical)
            }
        }
        self.permissive = registry.permissiveServices
        self.rules = registry.ruleRemarks
        self.deadRoutes = DeadRoute.all(in: registry, datacenter: datacenter, far: far)
    }
}
