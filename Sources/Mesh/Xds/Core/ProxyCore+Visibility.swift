import AccessPolicy
import MeshPolicy
import Registry
import Units

// A proxy gets no more of the catalog than its token would get over HTTP. Nearly all tokens see all of it, and their proxies
// share the endpoints. The others get their own.

/// What a proxy may see. All its streams get the same resources, so it sees what all their tokens do.
struct CatalogVisibility: Sendable {
    /// The callers by stream. Those that see the whole catalog are left out.
    var callers: [UInt64: Caller] = [:]

    var isLimited: Bool { !self.callers.isEmpty }

    /// - Parameter datacenter: nil for this one.
    func at(_ datacenter: String?) -> Self { Self(callers: self.callers.mapValues { $0.at(datacenter) }) }

    func shows(service: String) -> Bool { self.callers.values.allSatisfy { $0.permits(.read(.service, service)) } }

    func shows(_ instance: ServiceHealth) -> Bool { self.callers.values.allSatisfy { instance.isVisible(to: $0) } }

    /// Makes a snapshot without the config entries of hidden upstreams. Only a snapshot says which upstreams there are.
    func snapshot(_ facts: MeshFacts, _ make: (MeshFacts) -> ProxySnapshot) -> ProxySnapshot {
        let whole = make(facts)
        guard self.isLimited else { return whole }
        var facts = facts
        facts.hidden = Set(whole.upstreams.map(\.service.asciiLowercased).filter { !self.shows(service: $0) })
        var snapshot = facts.hidden.isEmpty ? whole : make(facts)
        // A server has applied the rights to the result of a query, which may have a token of its own.
        for cluster in snapshot.clusters where !cluster.isOfQuery && cluster.targets.first?.relay == nil {
            if cluster.targets.first?.service.peer != nil { continue }
            guard let service = cluster.targets.first?.service.service, !self.shows(service: service) else { continue }
            snapshot.hiddenClusters.insert(cluster.name)
            snapshot.problems.append(Self.problem(hiding: service))
        }
        if snapshot.hiddenClusters.isDisjoint(with: facts.endpoints.keys) { return snapshot }
        // A cluster with endpoints of its own would ignore its empty list.
        for cluster in snapshot.hiddenClusters { facts.endpoints[cluster] = nil }
        facts.hidden = []
        return self.snapshot(facts, make)
    }

    /// The problems here have no `service`, so that callers who may not read it see them, too.
    private static func problem(hiding service: String) -> ProxySnapshot.Problem {
        ProxySnapshot.Problem(
            summary: "a proxy gets no instances of an upstream",
            reason:
                "its token lacks permission 'service:read' on \"\(service)\". Grant this permission, or remove the upstream"
        )
    }

    /// - Returns: what the proxy lacks.
    func removeHidden(
        from instances: inout [CatalogService.Instance], of targets: [MeshCluster.Target]
    ) -> Set<ProxySnapshot.Problem> {
        guard self.isLimited else { return [] }
        let count = instances.count
        instances.removeAll { !self.shows($0.health) }
        let services = targets.map(\.service.service)
        let hidden = services.filter { !self.shows(service: $0) }.map(Self.problem)
        guard hidden.isEmpty, instances.count < count, let service = services.first else { return Set(hidden) }
        let reason =
            "its token lacks permission 'node:read' on nodes of \"\(service)\", or 'service:read' on the proxies or gateways "
            + "that lead to it. A service identity has both"
        return [ProxySnapshot.Problem(summary: "a proxy does not get all instances of an upstream", reason: reason)]
    }
}

extension ProxyCore {
    /// - Parameter caller: nil for a stream that has ended.
    mutating func setCaller(_ caller: Caller?, of stream: UInt64, at id: String) {
        // A terminating gateway has only the services that it may represent. It gets their keys, and so their instances, too.
        guard let proxy = self.proxies[id], proxy.registration.kind != .terminatingGateway else { return }
        self.proxies[id]?.callers[stream] = caller
        self.outdateQueries(of: id)
        let seesAll: Bool =
            caller?.seesCatalog == true && self.datacenters.allSatisfy { caller?.at($0).seesCatalog == true }
        let (before, limited): (Caller?, Caller?) = (proxy.visibility.callers[stream], seesAll ? nil : caller)
        if before === limited { return }
        self.proxies[id]?.visibility.callers[stream] = limited
        if before?.wire == limited?.wire { return }
        // No stream may get what was made for other rights.
        self.proxies[id]?.resources = nil
        self.work.unassembled.insert(id)
        self.work.outdated.insert(id)
        self.updateNeeds(of: id)
        if self.proxies[id]?.visibility.isLimited == true {
            for cluster in proxy.clusters.keys.sorted() { self.refreshReach(cluster, of: id) }
        } else {
            self.proxies[id]?.reaches = [:]
        }
    }

    func reach(of cluster: String, for proxy: Proxy) -> Reach? {
        proxy.visibility.isLimited ? proxy.reaches[cluster] : self.catalog.destinations[cluster]?.reach
    }

    /// Makes the own reach of a proxy with a limited visibility.
    mutating func refreshReach(_ cluster: String, of id: String) {
        guard let visibility = self.proxies[id]?.visibility else { return }
        let before = self.proxies[id]?.reaches[cluster]
        let reach = self.reach(of: cluster, visibility, after: before)
        self.proxies[id]?.reaches[cluster] = reach
        guard let reach else { return }
        self.log(reach.problems.subtracting(before?.problems ?? []), ["proxy": id])
        if reach.hasOtherSettings(than: before) { self.work.outdated.insert(id) }
        if reach.hasOtherEndpoints(than: before) { self.work.unassembled.insert(id) }
    }
}
