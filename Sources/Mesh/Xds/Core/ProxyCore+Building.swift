import ClusterAPI
import MeshAddresses
import MeshPolicy
import Registry
import Units

// From the known state to the resources of each proxy.

extension ProxyCore {
    mutating func buildAll() { self.build(self.proxies.keys) }

    mutating func build(_ ids: some Sequence<String>) {
        self.work.outdated.formUnion(ids)
        self.buildOutdated()
        // If a problem returns, the log says so again.
        if !self.problems.reported.isEmpty {
            self.problems.reported.formIntersection(self.proxies.values.flatMap { $0.snapshot?.problems ?? [] })
        }
    }

    /// A build follows new clusters, and what is known of these can make proxies outdated again.
    mutating func buildOutdated() {
        while !self.work.outdated.isEmpty {
            for id in self.work.outdated.sorted() {
                self.work.outdated.remove(id)
                self.build(id)
            }
        }
    }

    /// Builds everything that is not sent separately. Encodes it only if something has changed.
    private mutating func build(_ id: String) {
        guard let registry = self.policy.registry, let facts = self.facts(for: id, registry),
            let proxy = self.proxies[id]
        else { return }
        let reader = self.policy.reader ?? PolicyReader(registry, facts)
        self.policy.reader = reader
        var registration = proxy.registration
        registration.localPorts += self.extraPorts(of: registration)
        // No resource contains the ids.
        (registration.id, registration.serviceID) = ("", "")
        var snapshot = proxy.visibility.snapshot(facts) {
            ProxySnapshot(registration, reader, $0, after: proxy.snapshot)
        }
        if self.awaitsKeys(of: snapshot, at: id) { return }
        // Envoy drains a listener that begins to read server names. So a new one does that at once, for later exports and ports.
        let isNew: Bool = proxy.snapshot == nil && self.chains[id] == nil
        let needsNames: Bool = !snapshot.exports.isEmpty || registration.localPorts.contains(where: \.isExtra)
        if registration.kind == .sidecar, needsNames || isNew, self.peers.callees.insert(id).inserted {
            self.work.isUnsaved = true
        }
        self.exposeChecks(of: proxy.registration, in: &snapshot)
        snapshot.readsServerNames = self.peers.callees.contains(id)
        snapshot.expectsPorts = snapshot.readsServerNames && self.hasPlatform
        if self.gates.mark(&snapshot, of: id, after: proxy.snapshot) { self.work.isUnsaved = true }
        let stamps: [String: String] = snapshot.intentionStamps(in: registry)
        if snapshot == proxy.snapshot {
            self.proxies[id]?.stamps = stamps
            return self.clear(.encoding(id))
        }
        for problem in snapshot.problems where self.problems.reported.insert(problem).inserted { self.log([problem]) }
        do {
            let parts = try self.encode(snapshot, proxy.parts)
            self.proxies[id]?.parts = parts
            self.proxies[id]?.stamps = stamps
            self.clear(.encoding(id))
        } catch {
            return self.raise(.encoding(id), .keepsOld(error), ["proxy": id])
        }
        self.nameLeaf(snapshot)
        // The targets of a hidden cluster may be incomplete, so it must not replace the one that other proxies share.
        let open = snapshot.clusters.filter {
            !snapshot.hiddenClusters.contains($0.name) && !$0.isOfQuery && !$0.isDialed
        }
        let clusters = Dictionary(open.map { ($0.name, $0.targets) }) { first, _ in first }
        self.proxies[id]?.clusters = clusters
        for name in proxy.clusters.keys where clusters[name] == nil { self.proxies[id]?.reaches[name] = nil }
        self.updateNeeds(of: id) { core in
            for cluster in open where cluster.targets != proxy.clusters[cluster.name] {
                core.setTargets(cluster.targets, of: cluster.name)
                if proxy.clusters[cluster.name] != nil { continue }
                if proxy.visibility.isLimited {
                    core.refreshReach(cluster.name, of: id)
                } else if core.catalog.destinations[cluster.name]?.reach?.hasOtherSettings(than: nil) == true {
                    // Another proxy has this cluster already. The snapshot was made without what is known of it.
                    core.work.outdated.insert(id)
                }
            }
        }
        self.work.unassembled.insert(id)
    }

    /// Nil as long as some are unknown. So a proxy never gets only a part of its configuration.
    private mutating func facts(for id: String, _ registry: Registry) -> MeshFacts? {
        guard let proxy = self.proxies[id] else { return nil }
        let registration = proxy.registration
        let isRedirected =
            registration.kind == .sidecar
            && registration.redirection(
                self.policy.reader?.settings(of: registration.service)
                    ?? registry.serviceSettings(registration.service).value
            ).isOn
        let needsOverview: Bool =
            isRedirected || self.policy.gateway(of: registration)?.hasWildcard == true
            || registration.kind == .meshGateway && self.policy.gateways.contains(where: \.hasWildcard)
        if needsOverview != proxy.needsOverview {
            self.proxies[id]?.needsOverview = needsOverview
            self.updateNeeds(of: id)
        }
        self.updateQueries(of: id)
        guard let trustDomain = self.secrets.trustDomain else { return nil }
        var facts = MeshFacts(
            trustDomain: trustDomain, datacenter: self.identity.datacenter, fallback: self.fallback)
        facts.tokenKeys = self.secrets.tokenKeys
        facts.isOnIPv6 = self.isOnIPv6
        facts.linked = self.datacenters
        (facts.peers, facts.exported) = (self.peers.bundles, self.peers.exported)
        for call in self.proxies[id]?.queries ?? [] {
            guard let result = self.queryResults[call], let service = result.service else { continue }
            let found: ServiceIdentity = facts.identity(service, in: result.datacenter ?? "")
            facts.queried[call.name, default: [:]][call.datacenter] = found
        }
        for cluster in proxy.clusters.keys {
            guard let reach = self.reach(of: cluster, for: proxy) else { continue }
            facts.serverNames[cluster] = reach.serverName
            if !reach.otherNames.isEmpty { facts.otherNames[cluster] = reach.otherNames }
            if reach.repeatsGateways { facts.endpoints[cluster] = reach.tiers(from: registration.nearness) }
            facts.ejectedPercents[cluster] = reach.ejectedPercent
            if let spoken = reach.importedProtocol, let target = proxy.clusters[cluster]?.first {
                facts.importedProtocols[target.service] = spoken
            }
            if !reach.hosts.isEmpty { facts.hosts[cluster] = reach.hosts }
            if !reach.addresses.isEmpty { facts.addresses[cluster] = reach.addresses }
        }
        switch registration.kind {
        case .apiGateway: break
        case .meshGateway:
            if needsOverview, self.catalog.overview == nil { return nil }
            if !self.addRelayed(by: id, proxy, &facts) { return nil }
        case .sidecar:
            if self.extraAddresses == nil { return nil }
            if isRedirected, !self.addCallable(by: registration, proxy.visibility, registry, &facts) { return nil }
        case .ingressGateway:
            guard let directory = self.catalog.directory else { return nil }
            let behind = registry.services(behindIngressGateway: registration.service, among: directory.services)
            facts.services = Set(behind.map(\.service.asciiLowercased)).sorted().filter(proxy.visibility.shows)
        case .terminatingGateway:
            // After a restart of the agent, an Envoy must keep its services until their rights are known.
            if proxy.parts == nil, !proxy.grants.values.allSatisfy(\.isComplete) { return nil }
            facts.services = self.servicesOutsideOfMesh
            facts.permitted = proxy.isInboundOnly ? self.formerServices(of: id) : proxy.permitted
        }
        return facts
    }

    /// Adds endpoints and secrets to the encoded snapshot.
    mutating func assemble(_ id: String) {
        guard let proxy = self.proxies[id], let parts = proxy.parts else { return }
        if proxy.resources == nil, self.awaitsInstances(proxy) { return }
        var resources = parts.all
        for cluster in proxy.clusters.keys {
            let place: Nearness? = proxy.registration.nearness
            let endpoints: EncodedResource? =
                proxy.visibility.isLimited
                ? self.proxies[id]?.reaches[cluster]?.endpoints(of: cluster, from: place)
                : self.catalog.destinations[cluster]?.reach?.endpoints(of: cluster, from: place)
            if let endpoints { resources.insert(.endpoint, endpoints) }
        }
        for endpoints in self.queriedEndpoints(of: proxy) { resources.insert(.endpoint, endpoints) }
        for cluster in parts.snapshot.hiddenClusters {
            if let none = try? EncodedResource.endpoints(of: cluster, []) { resources.insert(.endpoint, none) }
        }
        if let roots = self.secrets.roots { resources.insert(.secret, roots) }
        for roots in self.peerRoots(for: parts.snapshot) { resources.insert(.secret, roots) }
        let callers: [EncodedResource]? = try? parts.snapshot.callerSecrets { peer in
            if let peer { self.peers.roots[peer.name] } else { self.secrets.roots }
        }
        // Roots that were encoded before do not fail now.
        for secret in callers ?? [] { resources.insert(.secret, secret) }
        if let leaf = self.secrets.leaves[proxy.registration.service] { resources.insert(.secret, leaf.own) }
        for service in parts.snapshot.represented {
            if let leaf = self.secrets.leaves[service] { resources.insert(.secret, leaf.gateways) }
        }
        for reference in parts.snapshot.gatewayCertificates.sorted(by: { $0.name < $1.name }) {
            if let secret = self.certificate(reference, of: proxy.registration.service) {
                resources.insert(.secret, secret)
            }
        }
        if self.isDraining(proxy), let filter = ReadinessFilter.draining { resources.insert(.filter, filter) }
        self.proxies[id]?.resources = resources
        self.work.unsent.insert(id)
    }

    /// Host names and server names are a part of a cluster, and they depend on its instances. An Envoy that connects again
    /// must not get a cluster without them.
    private func awaitsInstances(_ proxy: Proxy) -> Bool {
        if proxy.queries.contains(where: { self.queryResults[$0] == nil }) { return true }
        if proxy.registration.kind == .meshGateway { return proxy.clusters.keys.contains(where: self.awaitsPortNames) }
        return proxy.clusters.contains { name, targets in
            // The rows of a peer tell the protocol of the listener.
            if targets.count == 1, targets[0].bundle != nil { return self.catalog.destinations[name]?.reach == nil }
            return (targets.count > 1 || targets.contains { $0.isOutside || $0.externalName != nil })
                && self.catalog.destinations[name]?.reach == nil && !self.awaitsFarInstances(name)
        }
    }

    /// Clients from outside the mesh expect the gateway's host names in its certificate.
    private mutating func nameLeaf(_ snapshot: ProxySnapshot) {
        guard case .ingress(let listeners) = snapshot.role else { return }
        let gateway = IngressGateway(name: snapshot.registration.service, listeners: listeners)
        let names = gateway.certificateNames(datacenter: self.identity.datacenter, domain: self.domain)
        self.direct(.nameLeaf(service: gateway.name, names))
    }

    /// - Parameter last: the proxy's own.
    private mutating func encode(_ snapshot: ProxySnapshot, _ last: EncodedParts?) throws -> EncodedParts {
        let service = snapshot.registration.service
        if let known = self.encoded[service], known.snapshot == snapshot { return known }
        let parts = try EncodedParts(snapshot, after: [last, self.encoded[service]].compactMap { $0 })
        self.encoded[service] = parts
        return parts
    }

    /// Replaces one resource in those of the proxies that fit, and that have a configuration.
    mutating func replace(
        _ type: ResourceType, _ resource: EncodedResource, in ids: Set<String>,
        where fits: (Proxy) -> Bool = { _ in true }
    ) {
        for id in ids where self.proxies[id].map({ $0.resources != nil && fits($0) }) == true {
            self.proxies[id]?.resources?.insert(type, resource)
            self.work.unsent.insert(id)
        }
    }
}
