import Registry
import Units

/// The defaults of a service that the built-in proxy can't obey. Each text names a setting and its entry.
public struct EnvoyOnlySettings: Sendable, Equatable {
    /// The settings that may refuse calls to the service.
    public private(set) var inbound: [String] = []
    /// The settings that may refuse the service's own calls.
    public private(set) var outbound: [String] = []
    /// The settings without which nobody gets more access.
    public private(set) var ignored: [String] = []

    fileprivate mutating func add(_ document: Document, isHTTP: Bool) {
        let place: String = "\(document.kind)/\(document.name)"
        guard let entry = ConfigEntry(document) else {
            self.inbound.append("the unreadable entry \(place)")
            self.outbound.append("the unreadable entry \(place)")
            return
        }
        let fields: EntryFields = entry.fields
        for one in EnvoyExtension.all(in: fields, isShared: entry.kind == .proxyDefaults) {
            let text: String = "the extension \(one.name) of \(place)"
            // Envoy spares a `tcp` service the scripts for the whole mesh, too.
            let isSpared: Bool = one.isShared && one.isInbound && one.needsHTTP && one.kind != .authorization && !isHTTP
            if !one.isFilter || !one.failsClosed || one.proxyType != EnvoyExtension.sidecar || isSpared {
                self.ignored.append(text)
            } else if one.isInbound {
                self.inbound.append(text)
            } else {
                self.outbound.append(text)
            }
        }
        var names: [String] = ["MaxInboundConnections", "MaxRequestHeadersKB", "RateLimits"].filter { fields.has($0) }
        for key in ["max_inbound_connections", "max_request_headers_kb"] where fields.object("Config").has(key) {
            names.append("Config.\(key)")
        }
        if entry.isPermissive { names.append("MutualTLSMode") }
        let upstreams: EntryFields = fields.object("UpstreamConfig")
        let blocks: [EntryFields] = [fields, upstreams.object("Defaults")] + upstreams.list("Overrides")
        if blocks.contains(where: { $0.meshGatewayMode ?? .direct != .direct }) { names.append("MeshGateway") }
        if fields.object("PrioritizeByLocality").text("Mode") == "failover" { names.append("PrioritizeByLocality") }
        self.ignored += names.map { "\($0) of \(place)" }
    }
}

extension Registry {
    /// On an agent, `ViewTopic.meshPolicy` answers it.
    public func envoyOnlySettings(_ service: String) -> Answer<EnvoyOnlySettings> {
        let shared: Answer<Document?> = self.document(ConfigEntry.Kind.proxyDefaults.rawValue, namedExactly: "global")
        let own: Answer<Document?> = self.document(
            ConfigEntry.Kind.serviceDefaults.rawValue, namedExactly: ConfigEntry.documentName(service))
        var settings: EnvoyOnlySettings = .init()
        let isHTTP: Bool = self.serviceSettings(service).value.protocol.isHTTP
        for case let document? in [shared.value, own.value] { settings.add(document, isHTTP: isHTTP) }
        return Answer(value: settings, index: max(shared.index, own.index), watch: shared.watch + own.watch)
    }
}
