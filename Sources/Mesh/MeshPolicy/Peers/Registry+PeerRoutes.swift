import APIModel
import JSON
import Registry
import Units

// The calls from and to peers that a change would cut.

extension Registry {
    /// Nil if the gateway's Proxy block can't be read.
    public func peerEntrance(of gateway: ServiceInstance, isLinked: Bool) -> PeerEntrance? {
        let block: JSONValue? = try? JSONValue.parse(gateway.proxyJSON)
        if case .none = block, !gateway.proxyJSON.isEmpty { return nil }
        let written: [String: JSONValue] = block?.fields["Config"]?.fields ?? [:]
        let bound: JSONValue? =
            ProxyConfig(written, of: .gateway, at: "").values[PeerEntrance.bindKey]
            ?? self.serviceSettings(gateway.name).value.proxyConfig[PeerEntrance.bindKey]
        var tagged: [String: Int] = [:]
        for address in gateway.taggedAddresses { tagged[address.tag] = Int(address.port) }
        return PeerEntrance(port: Int(gateway.port), tagged: tagged, bound: bound, isLinked: isLinked)
    }

    /// The instances that a peer's calls reach: those of the `DefaultSubset`, or all.
    public func instanceGroup(forPeersOf service: String) -> InstanceGroup {
        let name: String = self.configEntry(.serviceResolver, service).value?.fields.text("DefaultSubset") ?? ""
        return self.instanceGroups(of: service).first { $0.name == name } ?? .all
    }

    /// Says what the first link to another datacenter would cut. Nil if it cuts nothing.
    public var callsCutByLink: String? {
        let exported: [String] = self.exportedServices.peers
        guard self.peerBundles(besides: "").contains(where: { exported.contains($0.name) }),
            let gateway = self.meshGateways().first(where: {
                self.peerEntrance(of: $0.service, isLinked: false) == .shared
            })
        else { return nil }
        return "the link would end the calls of peers through the mesh gateway on \(gateway.node.name.printable). "
            + PeerEntrance.advice
    }

    /// Says whose calls to a peer this entry would cut, and what to do first. Nil if it cuts none.
    public func callsToPeersCut(by entry: ConfigEntry) -> String? {
        guard [.exportedServices, .proxyDefaults, .serviceDefaults].contains(entry.kind),
            !self.peerBundles(besides: "").isEmpty
        else { return nil }
        let versions: [ConfigEntry?] = [entry, self.configEntry(entry.kind, entry.name).value]
        let modeField: [UInt8] = Array(#""MeshGateway":"#.utf8)
        guard entry.kind == .exportedServices || versions.contains(where: { $0?.document.hasField(modeField) == true })
        else { return nil }
        var after: Registry = self
        after.load(entry.document)
        guard let obstacle = after.relayObstacle else { return nil }
        var callers: Set<String> = after.callersThroughOwnGateways
        if !callers.isEmpty, self.relayObstacle != nil { callers.subtract(self.callersThroughOwnGateways) }
        guard let first = callers.min() else { return nil }
        let names: String = first.printable + (callers.count > 1 ? " and \(callers.count - 1) more" : "")
        return "this change ends the calls of \(names) to peers in the mode local, because \(obstacle)"
    }

    /// Why calls to peers can't pass this datacenter's gateways. Callers use all of them, so one is enough.
    private var relayObstacle: String? {
        let gateways: [ServiceHealth] = self.meshGateways()
        if gateways.isEmpty { return "there is no mesh gateway here" }
        // One in maintenance returns with its settings. One whose agent is gone may never return.
        for row in gateways where self.check(Registry.agentCheckID, onNode: row.node.name)?.status != .critical {
            let name: String = "the mesh gateway on \(row.node.name.printable)"
            let own: MeshGatewayMode? = .init(rawValue: ProxyBlock(stored: row.service.proxyJSON).meshGateway.mode)
            if own ?? self.serviceSettings(row.service.name).value.meshGatewayMode != .local {
                return "\(name) has another mode"
            }
            if !self.exportedServices.isEmpty, self.peerEntrance(of: row.service, isLinked: false) != .own {
                return "peers enter \(name) at its usual port. \(PeerEntrance.advice)"
            }
        }
        return nil
    }

    /// The names, in lower case, whose entries lead some calls to a peer.
    private var servicesThatLeadToPeers: Set<String> {
        let peerField: [UInt8] = Array(#""Peer":"#.utf8)
        guard
            self.documents(ConfigEntry.Kind.serviceResolver.rawValue).value.contains(where: { $0.hasField(peerField) })
        else { return [] }
        let kinds: [ConfigEntry.Kind] = [.serviceResolver, .serviceRouter, .serviceSplitter]
        var chains: DiscoveryChains = .init(self, ChainView(datacenter: "dc1", trustDomain: "consul"))
        return Set(kinds.flatMap { self.documents($0.rawValue).value.map(\.name.asciiLowercased) }).filter { name in
            (try? chains.chain(of: name).value.get())?.targets.values.contains { $0.peer != nil } == true
        }
    }

    /// The services and gateways that can call a peer in the mode `local`: by an upstream, by entries, or as transparent proxies.
    private var callersThroughOwnGateways: Set<String> {
        let resolved: Set<String> = self.servicesThatLeadToPeers
        let usual: MeshGatewayMode = self.serviceSettings("").value.meshGatewayMode
        var callers: Set<String> = []
        self.forEachSidecar { sidecar in
            guard let service = sidecar.proxiedService, !callers.contains(service) else { return }
            let block: ProxyBlock = .init(stored: sidecar.proxyJSON)
            var calls: [(name: String, peer: String?, mode: String)] = block.upstreams.compactMap {
                let peer: String? = $0.destinationPeer.isEmpty ? nil : $0.destinationPeer
                guard peer != nil || resolved.contains($0.destinationName.asciiLowercased) else { return nil }
                return ($0.destinationName, peer, $0.meshGateway.mode)
            }
            if calls.isEmpty, resolved.isEmpty { return }
            let settings: ServiceSettings = self.serviceSettings(service).value
            if block.mode == "transparent" || settings.redirection.isOn {
                calls += resolved.map { ($0, nil, "") }
            }
            for call in calls {
                let modes: [MeshGatewayMode?] = [
                    MeshGatewayMode(rawValue: call.mode), settings.upstream(call.name, peer: call.peer).meshGatewayMode,
                    MeshGatewayMode(rawValue: block.meshGateway.mode), settings.upstreamGatewayMode,
                ]
                if modes.compactMap({ $0 }).first ?? usual == .local { callers.insert(service) }
            }
        }
        return callers.union(
            self.gateways(calling: resolved).filter { self.serviceSettings($0).value.meshGatewayMode == .local })
    }

    /// The ingress and API gateways that run here, and lead to one of these services.
    private func gateways(calling services: Set<String>) -> [String] {
        if services.isEmpty { return [] }
        let kinds: [ConfigEntry.Kind] = [.ingressGateway, .apiGateway]
        return kinds.flatMap { self.documents($0.rawValue).value.map(\.name) }.filter { gateway in
            let behind: [String] =
                self.services(behindIngressGateway: gateway, among: services.sorted()).map(\.service)
                + (self.apiGateway(gateway)?.services ?? [])
            return behind.contains { services.contains($0.asciiLowercased) }
                && !self.instances(ofService: gateway).value.isEmpty
        }
    }

    /// The mode of mesh gateways that this entry would turn on. Nil if the mode stays, or if calls would go directly.
    public func gatewayMode(begunBy entry: ConfigEntry) -> MeshGatewayMode? {
        guard entry.kind == .proxyDefaults || entry.kind == .serviceDefaults else { return nil }
        var after: Registry = self
        after.load(entry.document)
        let name: String = entry.kind == .proxyDefaults ? "" : entry.name
        let (old, new): (ServiceSettings, ServiceSettings) = (
            self.serviceSettings(name).value, after.serviceSettings(name).value
        )
        let pairs: [(old: MeshGatewayMode?, new: MeshGatewayMode?)] = [
            (old.meshGatewayMode, new.meshGatewayMode), (old.upstreamGatewayMode, new.upstreamGatewayMode),
        ]
        return pairs.first { $0.old != $0.new && $0.new ?? .direct != .direct }?.new
    }
}
