import Registry
import Units

/// What a server's state says about the nodes and the mesh.
package struct CatalogFacts: Sendable, Equatable, Codable {
    package struct Node: Sendable, Equatable, Codable {
        package var name: String
        package var host: String
        /// Nil for releases up to 0.3.0.
        package var version: String?
        /// True if the leader has ended its lease.
        package var isFailed: Bool

        package init(name: String, host: String, version: String?, isFailed: Bool = false) {
            self.name = name
            self.host = host
            self.version = version
            self.isFailed = isFailed
        }
    }

    /// Servers and client agents, but no nodes that were registered by hand.
    package var nodes: [Node] = []
    package var deadRoutes: [DeadRoute] = []
    /// The seconds until the mesh's CA can sign no more, unless an operator acts. Nil without a CA.
    package var authoritySeconds: Int64?
    /// Why the leader can't use Vault.
    package var vaultFailure: String?
    package var isVaultSealed: Bool?
    /// True if Vault has a new root, and the old one can't sign it.
    package var vaultAwaitsNewRoot: Bool?
    /// A link is slow if each call takes so long.
    package var slowCall: UInt64 = Self.usualSlowCall

    package static let usualSlowCall: UInt64 = 100

    package init() {}

    package init(_ registry: Registry, datacenter: String) {
        self.nodes = registry.allNodes().value.compactMap { node in
            registry.check(Registry.agentCheckID, onNode: node.name).map {
                Node(
                    name: node.name, host: node.address, version: node.meta[SeraiVersion.metaKey],
                    isFailed: $0.status == .critical)
            }
        }
        self.deadRoutes = DeadRoute.all(in: registry, datacenter: datacenter)
    }
}
