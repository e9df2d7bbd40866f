import HCL
import Units

// Most changes leave open connections alone. Removing a port or a service closes only its own. For the fields here, Envoy must close
// connections that would still be allowed. A test over all fields holds this list equal to what proxies get.

extension ConfigEntry {
    /// A sentence for each field whose change closes such connections. Nil stands for an entry that does not exist.
    /// - Parameter defaults: the `proxy-defaults`, if they are known.
    public static func interruptions(
        from old: ConfigEntry?, to new: ConfigEntry?, defaults: ConfigEntry? = nil
    ) -> [String] {
        guard var blank = new ?? old else { return [] }
        blank.content = HCLValue(.object([]))
        let (old, new): (ConfigEntry, ConfigEntry) = (old ?? blank, new ?? blank)
        let change = Change(old: old.fields, new: new.fields)
        var fields: [String] = []
        switch new.kind {
        case .serviceDefaults: fields = change.sharedDefaults + change.serviceDefaults
        case .proxyDefaults: fields = change.sharedDefaults + change.proxyConfig
        case .mesh: fields = MeshSettings(new.fields).interruptions(after: MeshSettings(old.fields))
        case .ingressGateway: fields = IngressGateway(new).ports.interruptions(after: IngressGateway(old).ports)
        case .apiGateway: fields = new.gatewayPorts.interruptions(after: old.gatewayPorts)
        case .exportedServices, .fileSystemCertificate, .httpRoute, .inlineCertificate, .jwtProvider, .serviceResolver,
            .serviceIntentions, .serviceRouter, .serviceSplitter, .tcpRoute, .terminatingGateway:
            break
        }
        if let defaults, old.readsRequests(defaults) == new.readsRequests(defaults) {
            fields.removeAll { $0 == "Protocol" }
        }
        if new.extensionsCloseConnections(after: old) { fields.append("EnvoyExtensions") }
        return Set(fields).sorted().map { "this change of \($0) can close open connections, after Envoy's drain time" }
    }

    /// Empty unless this is the entry of an ingress or API gateway.
    public var listenerPorts: Set<Int> { Set(self.fields.list("Listeners").compactMap { $0.integer("Port") }) }

    /// A warning if a gateway gives up one port and takes another. The old listener can't wait for the new one: it would keep
    /// rules that no entry has any more.
    public static func movedPorts(from old: ConfigEntry?, to new: ConfigEntry?) -> [String] {
        guard let old, let new, new.kind == .apiGateway || new.kind == .ingressGateway else { return [] }
        let ports: [Set<Int>] = [old.listenerPorts, new.listenerPorts]
        guard let closed = ports[0].subtracting(ports[1]).min(), let opened = ports[1].subtracting(ports[0]).min()
        else { return [] }
        return ["port \(closed) closes even if port \(opened) is in use: run serai connect status at each gateway"]
    }

    /// Of `service-defaults`.
    private func readsRequests(_ defaults: ConfigEntry) -> Bool {
        let inherited: String = EntryFields(defaults.fields.proxyConfig).text("protocol")
        return ServiceProtocol(text: self.fields.has("Protocol") ? self.fields.text("Protocol") : inherited).isHTTP
    }
}

/// The same object before and after a write.
private struct Change {
    var old: EntryFields
    var new: EntryFields

    private func object(_ name: String) -> Change { Change(old: self.old.object(name), new: self.new.object(name)) }

    private func changed(_ names: String...) -> [String] {
        names.filter { self.old.value[$0]?.json != self.new.value[$0]?.json }
    }

    /// A missing protocol comes from another entry, so it may be any.
    private func changedProtocol(_ name: String) -> [String] {
        let reads: [Bool?] = [self.old, self.new].map {
            ServiceProtocol(rawValue: $0.text(name).asciiLowercased)?.isHTTP
        }
        return reads[0] == reads[1] ? [] : [name]
    }

    var sharedDefaults: [String] {
        self.changed("Mode") + self.object("TransparentProxy").changed("OutboundListenerPort")
    }

    var serviceDefaults: [String] {
        let upstreams: Change = self.object("UpstreamConfig")
        let overrides: [[String: EntryFields]] = [upstreams.old, upstreams.new].map { fields in
            Dictionary(fields.list("Overrides").map { ($0.nameAndPeer, $0) }) { _, last in last }
        }
        let none = EntryFields(HCLValue(.object([])))
        let each: [Change] = Set(overrides.flatMap(\.keys)).map {
            Change(old: overrides[0][$0] ?? none, new: overrides[1][$0] ?? none)
        }
        let outbound: [String] = (each + [upstreams.object("Defaults")]).flatMap {
            $0.changedProtocol("Protocol") + $0.changed("BalanceOutboundConnections")
        }
        return self.changedProtocol("Protocol") + self.changed("BalanceInboundConnections", "Destination")
            + outbound.map { "UpstreamConfig's \($0)" }
    }

    var proxyConfig: [String] {
        let config = Change(old: EntryFields(self.old.proxyConfig), new: EntryFields(self.new.proxyConfig))
        let keys: [String] = config.changed(
            "balance_inbound_connections", "bind_address", "bind_port", EdgeSettings.Key.trustedProxies.rawValue,
            EdgeSettings.Key.trustedHops.rawValue, EdgeSettings.Key.proxyProtocol.rawValue)
        return (config.changedProtocol("protocol") + keys).map { "Config.\($0)" }
    }
}

extension TLSParameters {
    /// Envoy can't close only the connections that have a weaker version or cipher.
    fileprivate func isStricter(than old: TLSParameters) -> Bool {
        self.minimum == .v1_3 && old.minimum != .v1_3
            || !self.cipherSuites.isEmpty && self.cipherSuites != old.cipherSuites
    }
}

extension MeshSettings {
    fileprivate func interruptions(after old: MeshSettings) -> [String] {
        let fields: [String: Bool] = [
            "TLS.Incoming": self.incomingTLS.isStricter(than: old.incomingTLS),
            "HTTP.Incoming.RequestNormalization": self.normalization != old.normalization,
        ]
        return fields.filter(\.value).map(\.key)
    }
}

// MARK: - Gateways

private struct GatewayPort {
    var `protocol`: ServiceProtocol
    var usesTLS: Bool
    var tls: TLSParameters
    /// The hosts of each service that has its own certificate.
    var serverNames: Set<[String]> = []
}

extension IngressGateway {
    fileprivate var ports: [Int: GatewayPort] {
        self.listeners.reduce(into: [:]) { ports, listener in
            ports[listener.port] = GatewayPort(
                protocol: listener.protocol, usesTLS: listener.usesTLS, tls: listener.tls,
                serverNames: Set(listener.services.filter { $0.certificate != nil }.map(\.hosts)))
        }
    }
}

extension ConfigEntry {
    /// The first listener at a port decides.
    fileprivate var gatewayPorts: [Int: GatewayPort] {
        self.gatewayListeners.reversed().reduce(into: [:]) { ports, listener in
            ports[listener.port] = GatewayPort(
                protocol: listener.isHTTP ? .http : .tcp, usesTLS: listener.usesTLS, tls: listener.tls)
        }
    }
}

extension [Int: GatewayPort] {
    fileprivate func interruptions(after last: Self) -> [String] {
        self.compactMap { number, new in
            guard let old = last[number] else { return nil }
            if new.protocol != old.protocol { return "Protocol at port \(number)" }
            let hasOtherNames: Bool =
                old.serverNames.isEmpty != new.serverNames.isEmpty || !old.serverNames.isSubset(of: new.serverNames)
            let isStricter: Bool = new.usesTLS && !old.usesTLS || new.tls.isStricter(than: old.tls)
            return isStricter || hasOtherNames ? "TLS at port \(number)" : nil
        }
    }
}
