import ClusterAPI
import LocalAgent
import MeshPolicy
import Registry
import Units

// The services of a mesh gateway, and mesh gateways as the endpoints of other proxies.

extension ProxyCore {
    /// A service takes two or three of the agent's 4,096 views.
    private static let mostRelayed: Int = 1_200
    /// A gateway keeps so many services that have left the catalog. Their open connections would end with their filter chains.
    private static let mostDeparted: Int = 64

    /// Returns false as long as the services are unknown.
    mutating func addRelayed(by id: String, _ proxy: Proxy, _ facts: inout MeshFacts) -> Bool {
        guard let directory = self.catalog.directory else { return false }
        var present: Set<String> = Set(directory.services)
        for link in self.policy.gateways.flatMap(\.links) {
            present.formUnion(link.isWildcard ? self.servicesOutsideOfMesh : [link.service.asciiLowercased])
        }
        if facts.linked.isEmpty { present = present.filter { !facts.importers(of: $0).isEmpty } }
        var last: MeshGateway?
        if case .mesh(let gateway)? = proxy.snapshot?.role { last = gateway }
        let shown: [String] = present.filter { proxy.visibility.shows(service: $0) }.sorted()
        let departed: [String] = (last?.services ?? []).filter {
            !present.contains($0) && proxy.visibility.shows(service: $0)
        }
        facts.services = Array((shown + departed.prefix(Self.mostDeparted)).prefix(Self.mostRelayed))
        for service in facts.services {
            for name in MeshDirectory.names(of: service, in: directory) {
                facts.portNames[service, default: []].formUnion(self.catalog.services[name]?.portNames ?? [])
            }
            if facts.portNames[service]?.isEmpty != false { facts.portNames[service] = last?.portNames[service] }
        }
        let summary: String = "a mesh gateway does not lead to all services"
        if shown.count > Self.mostRelayed {
            let reason: String =
                "the limit is \(Self.mostRelayed). Let its token read only those that other datacenters call"
            self.raise(.relayed(id), Problem(summary: summary, reason: reason))
        } else if shown.count < present.count {
            self.raise(
                .relayed(id), Problem(summary: summary, reason: "its token lacks permission 'service:read' on some"))
        } else {
            self.clear(.relayed(id))
        }
        return true
    }

    /// A gateway that connects again must keep its named ports, which only the instances tell. One failed view must not close it.
    func awaitsPortNames(_ cluster: String) -> Bool {
        self.catalog.names.of(cluster).contains {
            self.catalog.services[$0]?.instances == nil && self.problems.views[.service(named: $0)] == nil
        }
    }

    // MARK: - As endpoints

    /// The gateways that matter for a target.
    func gatewayTopics(of target: MeshCluster.Target) -> [ViewTopic] {
        if target.relay == .service { return [.meshGateways] }
        guard target.gatewayMode != .direct, self.hasWay(to: target) else { return [] }
        let far: ViewTopic = ViewTopic.meshGateways.at(target.service.datacenter)
        return target.gatewayMode == .local || target.relay == .datacenter ? [.meshGateways, far] : [far]
    }

    /// A silent datacenter no longer confirms its rows.
    public mutating func update(isSilent: Bool, of datacenter: String) -> [ProxyDirective] {
        if isSilent == self.catalog.silent.contains(datacenter) { return [] }
        self.catalog.silent.formSymmetricDifference([datacenter])
        self.work.isUnsaved = true
        for cluster in self.catalog.farTopics.users(of: ViewTopic.meshGateways.at(datacenter)).sorted() {
            self.refreshEndpoints(cluster)
        }
        return self.finish()
    }

    /// Replaces the endpoints of targets behind mesh gateways. Gateways count only while the whole way is healthy, because they
    /// would keep the calls from the next failover target.
    /// - Returns: the problems that come from the proxy's token.
    mutating func useMeshGateways(
        in groups: inout [TargetEndpoints], of cluster: String, _ visibility: CatalogVisibility
    ) -> Set<Problem> {
        var (reasons, hidden): ([String], Set<Problem>) = ([], [])
        let targets: [MeshCluster.Target] = self.catalog.destinations[cluster]?.targets ?? []
        if targets.first?.relay == .service, let own = self.ownGatewayPlaces {
            let count: Int = groups[0].own.count + groups[0].gateways.count
            groups[0].own.removeAll { own.contains(where: $0.place.leads) }
            groups[0].gateways.removeAll { own.contains(where: $0.place.leads) }
            if groups[0].own.count + groups[0].gateways.count < count {
                reasons.append("another proxy is registered at the address and port of a mesh gateway. Deregister it")
            }
        }
        for (position, target) in targets.enumerated() where target.gatewayMode != .direct {
            let hasInstance: Bool = !groups[position].own.isEmpty || !groups[position].gateways.isEmpty
            var found: [CatalogService.Instance] = []
            if target.relay == .datacenter {
                found = self.gateways(relayedTo: target.service.datacenter, &reasons)
            } else if hasInstance {
                found = self.firstGateways(toward: target, &reasons)
            } else if let peer = target.bundle, let view = self.importedView(of: target), view.registry != nil,
                view.spoken == nil
            {
                reasons.append(
                    "\(target.service.service) is not exported by the peer \(peer.name), or has no sidecar or no mesh gateway for peers there"
                )
            }
            let seen: CatalogVisibility = visibility.at(target.gatewayMode == .local ? nil : target.service.datacenter)
            let shown: [MeshInstance] = found.filter { seen.shows($0.health) }.map(\.instance)
            groups[position] = ([], target.endpoints(at: shown))
            if shown.count < found.count {
                let reason: String = "its token lacks permission 'service:read' on them, or 'node:read' on their nodes"
                hidden.insert(Problem(summary: "a proxy does not get all mesh gateways", reason: reason))
            }
        }
        if visibility.isLimited { return hidden }
        if let reason = reasons.first {
            self.raise(.meshGateways(cluster), Problem(summary: "calls can't pass the mesh gateways", reason: reason))
        } else {
            self.clear(.meshGateways(cluster))
        }
        return hidden
    }

    private func firstGateways(toward target: MeshCluster.Target, _ reasons: inout [String]) -> [CatalogService
        .Instance]
    {
        let topics: [ViewTopic] = self.gatewayTopics(of: target)
        for topic in topics where self.catalog.far[topic]?.instances?.isEmpty != false {
            if self.catalog.far[topic]?.registry != nil {
                reasons.append(
                    "\(topic.datacenter ?? self.identity.datacenter) has no healthy mesh gateway. "
                        + "Start one there with `serai connect envoy -gateway mesh -register`")
            }
            return []
        }
        return topics.first.flatMap { self.catalog.far[$0]?.instances } ?? []
    }

    /// A gateway that connects to one of these would start an endless loop. Nil until they are known.
    private var ownGatewayPlaces: [MeshInstance.Place]? {
        guard let rows = self.catalog.far[.meshGateways]?.registry?.meshGateways() else { return nil }
        // The catalog may not have this machine's gateways yet.
        let here: [MeshInstance.Place] = self.needs.users(of: .portNames).compactMap { id in
            guard let own = self.proxies[id]?.registration else { return nil }
            return MeshInstance.Place(
                address: own.address.isEmpty ? self.identity.advertiseAddress : own.address, port: own.port)
        }
        let all: [ServiceHealth] = rows + rows.map { $0.translated(if: true) }
        var places: [MeshInstance.Place] = here
        for row in all {
            let host: String = row.service.address.isEmpty ? row.node.address : row.service.address
            places.append(MeshInstance.Place(address: host, port: Int(row.service.port)))
            for tagged in row.service.taggedAddresses where tagged.tag == PeerEntrance.tag {
                for address in [host, tagged.address] where !address.isEmpty {
                    places.append(MeshInstance.Place(address: address, port: Int(tagged.port)))
                }
            }
        }
        return places
    }

    /// Two networks may use the same addresses.
    private func gateways(relayedTo datacenter: String, _ reasons: inout [String]) -> [CatalogService.Instance] {
        guard let own = self.ownGatewayPlaces else { return [] }
        let all: [CatalogService.Instance] = self.catalog.far[ViewTopic.meshGateways.at(datacenter)]?.instances ?? []
        let others: [CatalogService.Instance] = all.filter { !own.contains(where: $0.instance.place.leads) }
        if others.count < all.count {
            reasons.append(
                "a mesh gateway of \(datacenter) has the address of one in \(self.identity.datacenter). "
                    + "Register it with its own -wan-address")
        }
        if Place.peer(of: datacenter) == nil || own.allSatisfy(\.staysOnMachine) { return others }
        return others.filter { !$0.instance.place.staysOnMachine }
    }
}

extension MeshInstance.Place {
    fileprivate var staysOnMachine: Bool { IPAddress(unmapping: self.address)?.staysOnMachine == true }

    /// True if a gateway that connects to this place may reach the one that is registered at the other. It may listen at all
    /// addresses of its machine.
    fileprivate func leads(to gateway: MeshInstance.Place) -> Bool {
        guard self.port == gateway.port, let address = IPAddress(unmapping: self.address) else { return false }
        let own: IPAddress? = IPAddress(unmapping: gateway.address)
        if address == own || address.bytes.allSatisfy({ $0 == 0 }) { return true }
        return address.staysOnMachine && own?.staysOnMachine != true
    }
}

extension IPAddress {
    var staysOnMachine: Bool { self.bytes.count == 4 ? self.bytes.first == 127 : self == IPAddress("::1") }
}
