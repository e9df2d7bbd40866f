import ClusterAPI
import Logging
import MeshCA
import MeshPolicy
import Registry

// From the known state to the resources of each proxy.

extension ProxyConfigurations {
    func rebuildAll() {
        // The keys alone would keep the old dictionary, so that the first change had to copy it.
        for id in Array(self.proxies.keys) { self.rebuild(id) }
        // If a problem returns, the log says so again.
        if !self.reported.isEmpty {
            self.reported.formIntersection(self.proxies.values.flatMap { $0.snapshot?.problems ?? [] })
        }
    }

    func rebuild(_ id: String) {
        self.outdated.insert(id)
        self.finishBuilding()
    }

    /// A build follows new clusters, and what is known of these can make proxies outdated again. Those calls only add work to
    /// the running one, so streams get nothing but the last result.
    func finishBuilding() {
        if self.isBuilding { return }
        self.isBuilding = true
        while let id = self.outdated.popFirst() { self.build(id) }
        while let id = self.undelivered.popFirst() { self.deliver(id) }
        self.isBuilding = false
    }

    /// Builds everything that is not sent separately. Encodes it only if something has changed.
    private func build(_ id: String) {
        guard let registry = self.policy.registry, let facts = self.facts(for: id, registry),
            let proxy = self.proxies[id]
        else { return }
        let reader = self.reader ?? PolicyReader(registry, facts)
        self.reader = reader
        var registration = proxy.registration
        // No resource contains the id.
        registration.id = ""
        var snapshot = proxy.visibility.snapshot(facts) {
            ProxySnapshot(registration, reader, $0, after: proxy.snapshot)
        }
        let gates: [String: ConnectionGate] = snapshot.gates(
            after: self.gates[id] ?? [:], origin: String(self.gateOrigin))
        if self.gates[id]?.keys.contains(where: { gates[$0] == nil }) == true { self.gateOrigin &+= 1 }
        if gates != self.gates[id] ?? [:] { (self.gates[id], self.isUnsaved) = (gates, true) }
        snapshot.gateMarks = gates.mapValues(\.mark)
        if snapshot == proxy.snapshot { return self.clear(.encoding(id)) }
        for problem in snapshot.problems where self.reported.insert(problem).inserted { self.log(problem) }
        do {
            let parts = try self.encode(snapshot, proxy.parts)
            self.proxies[id]?.parts = parts
            self.clear(.encoding(id))
        } catch {
            return self.raise(.encoding(id), .keepsOld(error), ["proxy": "\(id)"])
        }
        self.nameLeaf(snapshot)
        for service in snapshot.represented { self.retain(.leaf(service)) }
        for service in proxy.snapshot?.represented ?? [] { self.release(.leaf(service)) }
        for keys in snapshot.followedKeys { self.retain(.tokenKeys(keys)) }
        for keys in proxy.snapshot?.followedKeys ?? [] { self.release(.tokenKeys(keys)) }
        // The targets of a hidden cluster may be incomplete, so it must not replace the one that other proxies share.
        let open = snapshot.clusters.filter { !snapshot.hiddenClusters.contains($0.name) }
        let clusters = Dictionary(open.map { ($0.name, $0.targets) }) { first, _ in first }
        self.proxies[id]?.clusters = clusters
        for (name, targets) in clusters where targets != proxy.clusters[name] {
            self.retain(name, targets)
            if proxy.clusters[name] != nil {
                self.release(name)
            } else if proxy.visibility.isLimited {
                self.refreshReach(name, of: id)
            } else if self.destinations[name]?.reach?.hasOtherSettings(than: nil) == true {
                // Another proxy has this cluster already. The snapshot was made without what is known of it.
                self.outdated.insert(id)
            }
        }
        for name in proxy.clusters.keys where clusters[name] == nil {
            self.proxies[id]?.reaches[name] = nil
            self.release(name)
        }
        self.undelivered.insert(id)
    }

    /// Nil as long as some are unknown. So a proxy never gets only a part of its configuration.
    private func facts(for id: String, _ registry: Registry) -> MeshFacts? {
        guard let proxy = self.proxies[id] else { return nil }
        let registration = proxy.registration
        let isRedirected =
            registration.kind == .sidecar
            && registration.redirection(
                self.reader?.settings(of: registration.service) ?? registry.serviceSettings(registration.service).value
            ).isOn
        self.followOverview(isRedirected || self.gateway(of: registration)?.hasWildcard == true, for: id)
        guard let trustDomain else { return nil }
        var facts = MeshFacts(
            trustDomain: trustDomain, datacenter: self.cluster.identity.datacenter, fallback: self.fallback)
        facts.tokenKeys = self.tokenKeys
        facts.isOnIPv6 = self.isOnIPv6
        for cluster in proxy.clusters.keys {
            guard let reach = self.reach(of: cluster, for: proxy) else { continue }
            facts.serverNames[cluster] = reach.serverName
            if !reach.hosts.isEmpty { facts.hosts[cluster] = reach.hosts }
        }
        switch registration.kind {
        case .apiGateway: break
        case .sidecar:
            if isRedirected, !self.addCallable(by: registration, proxy.visibility, registry, &facts) { return nil }
        case .ingressGateway:
            guard let behind = self.services(behindGateway: registration.service, registry) else { return nil }
            facts.services = behind.filter { proxy.visibility.shows(service: $0) }
        case .terminatingGateway:
            // After a restart of the agent, an Envoy must keep its services until their rights are known.
            if proxy.parts == nil, !proxy.grants.values.allSatisfy(\.isComplete) { return nil }
            facts.services = self.servicesOutsideOfMesh
            facts.permitted = proxy.permitted
        }
        return facts
    }

    /// Adds endpoints and secrets, and passes the result to the streams.
    private func deliver(_ id: String) {
        guard let proxy = self.proxies[id], let parts = proxy.parts else { return }
        if proxy.resources == nil, self.awaitsInstances(proxy) { return }
        var resources = parts.all
        for cluster in proxy.clusters.keys {
            if let endpoints = self.reach(of: cluster, for: proxy)?.endpoints { resources.insert(.endpoint, endpoints) }
        }
        for cluster in parts.snapshot.hiddenClusters {
            if let none = try? EncodedResource.endpoints(of: cluster, []) { resources.insert(.endpoint, none) }
        }
        if let roots { resources.insert(.secret, roots) }
        if let leaf = self.leaves[proxy.registration.service] { resources.insert(.secret, leaf.own) }
        for service in parts.snapshot.represented {
            if let leaf = self.leaves[service] { resources.insert(.secret, leaf.gateways) }
        }
        for secret in self.secrets(parts.snapshot) { resources.insert(.secret, secret) }
        self.publish(resources, to: id)
    }

    /// Host names and server names are a part of a cluster, and they depend on its instances. An Envoy that connects again
    /// must not get a cluster without them.
    private func awaitsInstances(_ proxy: Proxy) -> Bool {
        proxy.clusters.contains { name, targets in
            (targets.count > 1 || targets.contains(where: \.isOutside)) && self.destinations[name]?.reach == nil
        }
    }

    /// Clients from outside the mesh expect the gateway's host names in its certificate.
    private func nameLeaf(_ snapshot: ProxySnapshot) {
        guard case .ingress(let listeners) = snapshot.role else { return }
        let gateway = IngressGateway(name: snapshot.registration.service, listeners: listeners)
        let names = gateway.certificateNames(datacenter: self.cluster.identity.datacenter, domain: self.domain)
        Task { await self.credentials.want(names, inLeafOf: gateway.name) }
    }

    /// - Parameter last: the proxy's own.
    private func encode(_ snapshot: ProxySnapshot, _ last: EncodedParts?) throws -> EncodedParts {
        let service = snapshot.registration.service
        if let known = self.encoded[service], known.snapshot == snapshot { return known }
        let parts = try EncodedParts(snapshot, after: [last, self.encoded[service]].compactMap { $0 })
        self.encoded[service] = parts
        return parts
    }

    private func publish(_ resources: ResourceSet, to id: String) {
        self.proxies[id]?.resources = resources
        for stream in self.proxies[id]?.streams.values ?? [:].values { stream.mailbox.put(resources) }
    }

    /// Replaces one resource in all matching proxies.
    func publish(_ type: ResourceType, _ resource: EncodedResource, where fits: (Proxy) -> Bool) {
        for id in Array(self.proxies.keys) {
            guard let proxy = self.proxies[id], fits(proxy), var resources = proxy.resources else { continue }
            resources.insert(type, resource)
            self.publish(resources, to: id)
        }
    }
}
