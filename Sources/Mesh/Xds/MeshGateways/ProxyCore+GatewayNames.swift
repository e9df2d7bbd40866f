import MeshPolicy
import Registry
import Units

// Far mesh gateways with a host name as their address, such as that of a load balancer. Envoy takes only IP addresses as
// endpoints, so the agent resolves the names.

extension ProxyCore {
    /// For each datacenter or peer.
    private static let mostHosts: Int = 8

    /// Replaces each gateway with a host name by one for each of its addresses, and follows the names.
    mutating func resolving(_ gateways: [CatalogService.Instance], of topic: ViewTopic) -> [CatalogService.Instance] {
        let names: Set<String> = Set(gateways.map(\.instance).filter(\.hasName).map(\.address))
        self.follow(hosts: Array(names.sorted().prefix(Self.mostHosts)), of: topic)
        return gateways.flatMap { (gateway: CatalogService.Instance) -> [CatalogService.Instance] in
            guard gateway.instance.hasName else { return [gateway] }
            return self.catalog.addresses[gateway.instance.address, default: []].map { address in
                var resolved: CatalogService.Instance = gateway
                resolved.instance.address = address
                return resolved
            }
        }
    }

    mutating func follow(hosts: [String], of topic: ViewTopic) {
        guard case .far(.meshGateways, let place) = topic else { return }
        let changes: (added: [String], dropped: [String]) = self.catalog.hosts.replace(hosts, of: place)
        for name in changes.added {
            self.catalog.addresses[name] = self.saved.gatewayAddresses?[name]
            self.follow(.host(name))
        }
        for name in changes.dropped { self.unfollow(.host(name)) }
    }

    func topics(withHost name: String) -> [ViewTopic] {
        self.catalog.hosts.users(of: name).sorted().map { ViewTopic.meshGateways.at($0) }
    }

    /// - Parameter addresses: IP addresses, in order.
    public mutating func resolved(_ name: String, to addresses: [String]) -> [ProxyDirective] {
        self.clear(.host(name))
        guard self.catalog.hosts.contains(name), self.catalog.addresses[name] != addresses else { return [] }
        self.catalog.addresses[name] = addresses
        return self.topics(withHost: name).flatMap { self.update(self.catalog.far[$0]?.registry, far: $0) }
    }

    /// The last known addresses stay.
    public mutating func notResolved(_ name: String, reason: String) -> [ProxyDirective] {
        guard self.catalog.hosts.contains(name) else { return [] }
        let summary: String = "the host name of a mesh gateway does not resolve"
        self.raise(.host(name), Problem(summary: summary, reason: "\(reason.printable). Check DNS on this machine"))
        return self.finish()
    }
}
