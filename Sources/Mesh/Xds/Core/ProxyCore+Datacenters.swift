import ClusterAPI
import JSON
import MeshPolicy
import Registry

// Targets in other datacenters. Their instances are called at their WAN addresses, or through mesh gateways. A datacenter that
// does not answer keeps its last instances, or has none.

extension ProxyCore {
    /// A followed topic of another datacenter, or this one's mesh gateways.
    struct FarView {
        /// The last rows, to be saved. Nil if none have come.
        var registry: Registry?
        /// Nil until the first attempt to get the rows has ended.
        var instances: [CatalogService.Instance]?
        /// The protocol of a peer's mesh service. Nil without rows.
        var spoken: ServiceProtocol?
    }

    /// Adds linked datacenters. A missing name removes nothing, because a node that starts knows none.
    public mutating func link(_ names: [String]) -> [ProxyDirective] {
        if names.allSatisfy(self.datacenters.contains) { return [] }
        self.datacenters.formUnion(names)
        return self.linksChanged()
    }

    /// A server has said that there is no link to this datacenter.
    public mutating func unlink(_ name: String) -> [ProxyDirective] {
        if self.datacenters.remove(name) == nil { return [] }
        self.saved.far?[name] = nil
        return self.linksChanged()
    }

    private mutating func linksChanged() -> [ProxyDirective] {
        // A token may have fewer rights there.
        for (id, proxy) in self.proxies.sorted(by: { $0.key < $1.key }) {
            for stream in proxy.streams { self.setCaller(proxy.callers[stream], of: stream, at: id) }
        }
        self.work.isUnsaved = true
        self.buildAll()
        self.lookForAll()
        return self.finish()
    }

    /// Nil for a target in this datacenter.
    func farDatacenter(of target: MeshCluster.Target) -> String? {
        sameName(target.service.datacenter, self.identity.datacenter) ? nil : target.service.datacenter
    }

    func hasWay(to target: MeshCluster.Target) -> Bool {
        target.bundle != nil || self.datacenters.contains(target.service.datacenter)
    }

    /// Empty unless the target is in a linked datacenter, or at a known peer.
    func farTopics(of target: MeshCluster.Target) -> [ViewTopic] {
        guard let datacenter = self.farDatacenter(of: target), self.hasWay(to: target) else { return [] }
        if target.relay == .datacenter { return [] }
        let service: String = target.service.service
        var topics: [ViewTopic] = [.meshService(named: service)]
        // A terminating gateway counts only while an instance behind it is healthy.
        if target.bundle == nil, self.policy.gateways.contains(where: { $0.link(to: service, isInMesh: false) != nil })
        {
            topics.append(.service(named: service))
        }
        return topics.map { $0.at(datacenter) }
    }

    /// The shell tells whether a datacenter is silent while the topic of its mesh gateways is followed, even if it has none.
    /// Silence matters only if a later target could take over.
    func contactTopics(of targets: [MeshCluster.Target]) -> [ViewTopic] {
        guard targets.dropLast().contains(where: { self.farDatacenter(of: $0) != nil }) else { return [] }
        return targets.compactMap(self.farDatacenter).filter(self.datacenters.contains).map {
            ViewTopic.meshGateways.at($0)
        }
    }

    func isSilent(_ target: MeshCluster.Target) -> Bool {
        self.catalog.silent.contains(target.service.datacenter) || self.isCut(GatewayPath(to: target))
    }

    func health(of target: MeshCluster.Target, _ endpoints: TargetEndpoints) -> TargetHealth {
        TargetHealth(
            hasInstance: !endpoints.own.isEmpty || !endpoints.gateways.isEmpty, isSilent: self.isSilent(target))
    }

    /// A silent datacenter may be gone. So it keeps its last endpoints only while no later target can take the calls.
    func skipSilentTargets(in groups: inout [TargetEndpoints], _ targets: [MeshCluster.Target]) {
        let health: [TargetHealth] = zip(targets, groups).map { self.health(of: $0, $1) }
        for position in 0..<(health.lastIndex(of: .healthy) ?? 0) where health[position] == .unknown {
            groups[position] = ([], [])
        }
    }

    func awaitsFarInstances(_ cluster: String) -> Bool {
        self.catalog.farTopics.of(cluster).contains { self.catalog.far[$0]?.instances == nil }
    }

    /// The saved rows stand in at once, so an Envoy that connects again keeps its endpoints.
    mutating func beginFarView(_ topic: ViewTopic) {
        self.catalog.far[topic] = FarView()
        let saved: CachedViews? = if let name = topic.datacenter { self.saved.far?[name] } else { self.saved }
        if let rows = saved?[topic.local] { self.setRows(rows, of: topic) }
    }

    /// - Parameter registry: nil if the first attempt has failed.
    public mutating func update(_ registry: Registry?, far topic: ViewTopic) -> [ProxyDirective] {
        guard let before = self.catalog.far[topic] else { return [] }
        if let registry {
            self.setRows(registry, of: topic)
            self.work.isUnsaved = true
        } else if before.instances == nil {
            self.catalog.far[topic]?.instances = []
        }
        for cluster in self.catalog.farTopics.users(of: topic).sorted() { self.refreshEndpoints(cluster) }
        return self.finish()
    }

    private mutating func setRows(_ registry: Registry, of topic: ViewTopic) {
        let name: String = .init(decoding: topic.local.key, as: UTF8.self)
        let rows: [ServiceHealth] =
            if case .meshService = topic.local {
                registry.meshEndpoints(of: name).value
            } else if topic.local == .meshGateways {
                registry.meshGateways()
            } else {
                registry.health(ofService: name).value.filter { $0.service.kind.isEmpty && !$0.service.isMeshNative }
            }
        let (isFar, isPeer): (Bool, Bool) = (topic.datacenter != nil, Place.peer(of: topic.datacenter) != nil)
        // The rows of a peer's service have the addresses of its gateways, and only show that it has an instance.
        let takesNames: Bool = isPeer || isFar && topic.local == .meshGateways
        var view: FarView = .init(registry: registry)
        var instances: [CatalogService.Instance] = rows.compactMap {
            CatalogService.Instance($0, isFar: isFar, takesName: takesNames)
        }
        if takesNames, topic.local == .meshGateways { instances = self.resolving(instances, of: topic) }
        if isPeer, let row = rows.first {
            let own: String = self.identity.advertiseAddress
            instances = instances.compactMap { $0.instance.hasName ? $0 : $0.imported(at: own) }
            let block: JSONValue? = try? JSONValue.parse(row.service.proxyJSON)
            let text: String = block?.fields["Config"]?.fields["protocol"]?.text ?? ""
            view.spoken = ServiceProtocol(rawValue: text) ?? .tcp
        }
        view.instances = instances
        self.catalog.far[topic] = view
        if takesNames { return }
        self.reportHostNames(
            among: rows.map { $0.translated(if: isFar) }, of: name.isEmpty ? rows.first?.service.name ?? "" : name,
            as: .farInstances(topic))
    }

    func keepFarViews(in views: inout CachedViews) {
        let earlier: [String: [String]] = self.isSettling ? self.saved.gatewayAddresses ?? [:] : [:]
        let addresses: [String: [String]] = self.catalog.addresses.merging(earlier) { new, _ in new }
        if !addresses.isEmpty { views.gatewayAddresses = addresses }
        if let registry = self.catalog.far[.meshGateways]?.registry { views.keep(registry, of: .meshGateways) }
        var places: Set<String> = self.datacenters.union(self.peers.bundles.keys.map { Place.of(peer: $0) })
        // The bundles are read once the trust domain is known.
        if self.secrets.trustDomain == nil { places.formUnion((self.saved.far ?? [:]).keys) }
        for name in places.sorted() {
            var kept = CachedViews()
            if self.catalog.silent.contains(name) { kept.isSilent = true }
            for (topic, view) in self.catalog.far where topic.datacenter == name {
                if let registry = view.registry { kept.keep(registry, of: topic.local) }
            }
            if self.isSettling, let old = self.saved.far?[name] { kept.keepOthers(from: old) }
            views.keep(kept, of: name)
        }
    }
}
