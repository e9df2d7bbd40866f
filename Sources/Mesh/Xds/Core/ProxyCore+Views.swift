import ClusterAPI
import Logging
import MeshPolicy
import Registry
import Units

// New states of the followed topics. Nil means that no server has sent a state yet. The saved one then stands in.

extension ProxyCore {
    /// The part of the catalog that proxies need.
    struct Catalog {
        /// Nil until it is known. So no proxy gets only some of its endpoints.
        var directory: MeshDirectory?
        /// Nil until it is known. Only transparent proxies and gateways with `*` need it.
        var overview: CatalogOverview?
        /// The sources of endpoints, by cluster.
        var destinations: [String: Destination] = [:]
        /// The catalog's names that each cluster needs, in lower case: the services themselves and their sidecars. A transparent
        /// proxy needs those of the services that it may call.
        var names = Needs<String>()
        /// The instances under these names.
        var services: [String: CatalogService] = [:]
        /// The topics of other datacenters that each cluster needs.
        var farTopics = Needs<ViewTopic>()
        var far: [ViewTopic: FarView] = [:]
        /// The datacenters with mesh gateways whose rows are no longer confirmed.
        var silent: Set<String> = []
        /// The host names of the mesh gateways of each datacenter and peer.
        var hosts: Needs<String> = .init()
        /// The last known addresses of these names.
        var addresses: [String: [String]] = [:]
        /// The paths that each cluster probes.
        var paths: Needs<GatewayPath> = .init()
        /// The gateways at which these paths begin.
        var firstHops: [GatewayPath: [MeshInstance.Place]] = [:]
    }

    /// Keeps the reason why a topic is unknown. Nil means that a state has come again.
    public mutating func note(_ error: ClusterError?, of topic: ViewTopic) { self.problems.views[topic] = error }

    public mutating func update(policy registry: Registry?) -> [ProxyDirective] {
        guard let registry = registry ?? self.saved[.meshPolicy] else {
            let text = "no server has sent the configuration of the mesh: new proxies must wait for their configuration"
            return [.log(.info, text)]
        }
        let isFirst: Bool = self.policy.registry == nil
        do {
            let hasOtherGateways: Bool = try self.policy.update(registry)
            self.clear(.policy)
            self.reportUnreadableEntries(in: registry)
            self.work.isUnsaved = true
            self.buildAll()
            if hasOtherGateways { self.lookForAll() }
            if hasOtherGateways || isFirst { self.checkAllGrants() }
        } catch {
            let summary = "the new configuration of the mesh can't be read: proxies keep the old one"
            self.raise(.policy, Problem(summary: summary, reason: "\(error)"))
        }
        return self.finish()
    }

    private mutating func reportUnreadableEntries(in registry: Registry) {
        for kind in ConfigEntry.Kind.allCases {
            let names: [String] = self.policy.unreadableEntries(kind, in: registry)
            let effect = kind == .serviceIntentions ? "all calls to its service are denied" : "proxies ignore it"
            let problem = Problem(
                summary: "a stored config entry can't be read: \(effect)",
                reason: "write or delete the \(kind.rawValue) entry \(names.prefix(10).joined(separator: ", "))")
            if names.isEmpty { self.clear(.entry(kind)) } else { self.raise(.entry(kind), problem) }
        }
    }

    public mutating func update(directory registry: Registry?) -> [ProxyDirective] {
        guard self.needs.contains(.source(.directory)) else { return [] }
        let known: [Registry] = registry.map { [$0] } ?? []
        // The catalog may lack services that are registered here, but the saved state contains them.
        let directory = MeshDirectory(registry == nil || self.isSettling ? known + self.saved.registries : known)
        let before: MeshDirectory? = self.catalog.directory
        if directory == before { return [] }
        self.catalog.directory = directory
        guard let before else {
            self.lookForAll()
            self.buildAll()
            return self.finish()
        }
        self.look(forClustersOf: directory.services(changedSince: before))
        // Transparent proxies may call all of these services, and `*` in a gateway's config entry means all of them.
        if !directory.hasServices(of: before) {
            self.build(self.proxies.filter { $0.value.needsOverview || $0.value.registration.kind != .sidecar }.keys)
        }
        return self.finish()
    }

    public mutating func update(overview: CatalogOverview?) -> [ProxyDirective] {
        let overview: CatalogOverview = overview ?? self.saved.overview ?? CatalogOverview()
        guard self.needs.contains(.source(.overview)), overview != self.catalog.overview else { return [] }
        if overview.outside != self.catalog.overview?.outside { self.checkAllGrants() }
        self.catalog.overview = overview
        self.work.isUnsaved = true
        self.work.outdated.formUnion(self.needs.users(of: .source(.overview)))
        return self.finish()
    }

    public mutating func update(_ registry: Registry?, instancesOf name: String) -> [ProxyDirective] {
        let gateways: Set<String> = self.needs.users(of: .portNames)
        self.work.unassembled.formUnion(gateways.filter { self.proxies[$0]?.resources == nil })
        // If the instances are unknown, send nothing. The proxies then continue with the instances that they have.
        guard let before = self.catalog.services[name], let registry = registry ?? self.saved[.service(named: name)]
        else { return self.finish() }
        let service = CatalogService(registry.health(ofService: name).value + self.awaited(name, in: registry))
        self.catalog.services[name] = service
        self.reportHostNames(among: service.all, of: name, as: .instances(name))
        self.outdateRedirected(for: service, before: before)
        if service.portNames != before.portNames { self.work.outdated.formUnion(gateways) }
        self.work.isUnsaved = true
        for cluster in self.catalog.names.users(of: name).sorted() { self.refreshEndpoints(cluster) }
        return self.finish()
    }

    /// Envoy accepts only IP addresses as endpoints.
    mutating func reportHostNames(among instances: [ServiceHealth], of name: String, as concern: Concern) {
        let named = instances.first {
            (!$0.service.kind.isEmpty || $0.service.isMeshNative) && MeshInstance(outside: $0)?.hasName == true
        }
        guard let named else { return self.clear(concern) }
        self.raise(
            concern,
            Problem(
                summary: "an instance in the mesh gets no calls from Envoy", service: name, node: named.node.name,
                reason: "the address of \"\(named.service.id)\" on \(named.node.name) is a host name. "
                    + "Register it with an IP address"))
    }
}
