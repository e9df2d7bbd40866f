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
        return "the link ends the calls of peers through the mesh gateway on \(gateway.node.name.printable). "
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
        for row in gateways where row.status != .critical {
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

    /// The services with an upstream at a peer in the mode `local`, also by the upstream's resolver.
    private var callersThroughOwnGateways: Set<String> {
        let peerField: [UInt8] = Array(#""Peer":"#.utf8)
        let resolved: Set<String> = Set(
            self.documents(ConfigEntry.Kind.serviceResolver.rawValue).value.filter { $0.hasField(peerField) }
                .map(\.name.asciiLowercased))
        let usual: MeshGatewayMode = self.serviceSettings("").value.meshGatewayMode
        var callers: Set<String> = []
        self.forEachSidecar { sidecar in
            guard let service = sidecar.proxiedService, !callers.contains(service) else { return }
            let block: ProxyBlock = .init(stored: sidecar.proxyJSON)
            for upstream in block.upstreams
            where !upstream.destinationPeer.isEmpty || resolved.contains(upstream.destinationName.asciiLowercased) {
                let settings: ServiceSettings = self.serviceSettings(service).value
                let peer: String? = upstream.destinationPeer.isEmpty ? nil : upstream.destinationPeer
                let modes: [MeshGatewayMode?] = [
                    MeshGatewayMode(rawValue: upstream.meshGateway.mode),
                    settings.upstream(upstream.destinationName, peer: peer).meshGatewayMode,
                    MeshGatewayMode(rawValue: block.meshGateway.mode), settings.upstreamGatewayMode,
                ]
                if modes.compactMap({ $0 }).first ?? usual == .local { callers.insert(service) }
            }
        }
        return callers
    }
}
