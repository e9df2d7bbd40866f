import MeshPolicy
import Registry
import Units

/// A service outside of the mesh, or a subset of its instances, behind a terminating gateway. The gateway shows the service's
/// own certificate, so that callers need not know about the gateway.
public struct ExternalService: Sendable, Equatable {
    /// The gateway connects to these instances. The server name is the one that callers ask for.
    public var cluster: MeshCluster
    /// Who may talk to the service.
    public var rules: DestinationRules
    public var tls: TerminatingGatewayTLS
    /// The timeout of a whole request. Nil means the proxy's default, and zero means no timeout.
    public var requestTimeout: Nanoseconds?
    /// The timeout without data in either direction. Nil and zero have the same meaning.
    public var idleTimeout: Nanoseconds?
    /// All instances, if some have a host name as address. Then Envoy finds their addresses itself. Otherwise empty, and the
    /// instances are sent as endpoints.
    public var hosts: [MeshInstance] = []
    /// True if requests get the host name of the instance that they go to.
    public var rewritesHost: Bool
    /// The addresses of the instances that are sent as endpoints, failing ones too. Empty unless TLS has no other name to check.
    var addresses: [String] = []
    /// If true, callers are asked to try again, because they have another target. Otherwise the gateway tries all instances itself.
    var hasFailover: Bool = false

    public var identity: ServiceIdentity { self.cluster.identities[0] }

    /// The server name (SNI) for TLS. Empty if it is unknown.
    var serverName: String {
        if !self.tls.serverName.isEmpty { return self.tls.serverName }
        let names = Set(self.hosts.filter(\.hasName).map(\.address))
        return names.count == 1 ? names.first ?? "" : ""
    }

    /// One of these must be in the service's certificate. Never empty, because Envoy would then accept all that the CA has signed.
    var certifiedNames: [String] {
        if !self.serverName.isEmpty { return [self.serverName] }
        let addresses: [String] = Set(self.hosts.map(\.address) + self.addresses).sorted()
        return addresses.isEmpty ? ["no-instance.invalid"] : addresses
    }
}

extension ExternalService {
    /// The services behind a gateway, each with its subsets and its single addresses.
    /// - Parameter others: the services that `*` means.
    static func all(
        behind gateway: TerminatingGateway, among others: [String], _ registry: Registry, _ facts: MeshFacts
    ) -> [ExternalService] {
        var seen: Set<String> = []
        let named = gateway.links.filter { !$0.isWildcard }.map { ($0.service.asciiLowercased, $0) }
        let rest = gateway.links.first(where: \.isWildcard).map { link in others.map { ($0, link) } } ?? []
        let failing: Set<String> = registry.servicesBeforeFailover
        return (named + rest)
            .filter { seen.insert($0.0).inserted && facts.permitted?.contains($0.0) != false }
            .flatMap { service, link in
                Self.all(of: service, link, hasFailover: failing.contains(service), registry, facts)
            }
    }

    private static func all(
        of service: String, _ link: TerminatingGateway.Link, hasFailover: Bool, _ registry: Registry, _ facts: MeshFacts
    ) -> [ExternalService] {
        let settings = registry.serviceSettings(service).value
        let identity = facts.identity(service)
        let rules = registry.rules(toward: service, fallback: facts.fallback).value
        let prefersNearby: Bool = registry.prefersNearby(service)
        func way(_ name: String, _ group: InstanceGroup, _ addresses: [String]?) -> ExternalService {
            var target = MeshCluster.Target(identity, filter: group.filter, takesOnlyPassing: group.takesOnlyPassing)
            (target.isOutside, target.prefersNearby) = (true, prefersNearby)
            target.certifiesAddresses = !link.tls.caFile.isEmpty && link.tls.serverName.isEmpty
            var cluster = MeshCluster(
                name: MeshName.outside(name), serverName: name, protocol: settings.protocol,
                settings: UpstreamSettings(), targets: [target])
            cluster.settings.connectTimeout = settings.localConnectTimeout
            let written = addresses?.map { MeshInstance(address: $0, port: settings.destination?.port ?? 0, weight: 1) }
            return ExternalService(
                cluster: cluster, rules: rules, tls: link.tls, requestTimeout: settings.localRequestTimeout,
                idleTimeout: settings.localIdleTimeout, hosts: written ?? facts.hosts[cluster.name] ?? [],
                rewritesHost: link.rewritesHost, addresses: written == nil ? facts.addresses[cluster.name] ?? [] : [],
                hasFailover: hasFailover)
        }
        let groups = registry.instanceGroups(of: service).map { group in
            way(MeshName.serverName(identity, subset: group.name), group, settings.destination?.addresses)
        }
        // Transparent proxies say which address their caller has named.
        guard let addresses = settings.destination?.addresses, addresses.count > 1 else { return groups }
        return groups + addresses.map { way(MeshName.serverName(identity, address: $0), .all, [$0]) }
    }
}
