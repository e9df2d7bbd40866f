import APIModel
import AccessPolicy
import JSON
import MeshPolicy
import Registry
import Units

/// Fills the `Proxy` blocks of one answer from the config entries. A registration overrides the `service-defaults`, and these
/// override the `proxy-defaults`. It works on JSON, because a stored block may have fields that `ProxyBlock` does not know.
struct CentralDefaults {
    private typealias Fields = [String: JSONValue]

    private let registry: Registry
    private let caller: Caller
    /// By kind and name, so that each entry is parsed once.
    private var entries: [String: Fields] = [:]
    /// True if the caller may not read an entry that would apply, whether it exists or not.
    private(set) var isReduced: Bool = false
    /// An entry or a block that can't be read. Then the merged blocks are incomplete, and must not be shown.
    private(set) var unreadable: String?
    /// The size of the merged blocks. Each has its own copy of the defaults.
    private var bytes: Int = 0

    /// True if no response can hold the blocks. Further ones are not merged then.
    var isTooLarge: Bool { self.bytes > JSONLimit.answerBytes }

    /// The fields of `service-defaults` that become keys of a proxy's `Config`.
    private static let proxyKeys: [String: String] = [
        "Protocol": "protocol", "BalanceInboundConnections": "balance_inbound_connections",
        "MaxInboundConnections": "max_inbound_connections", "LocalConnectTimeoutMs": "local_connect_timeout_ms",
        "LocalRequestTimeoutMs": "local_request_timeout_ms", "MaxRequestHeadersKB": "max_request_headers_kb",
    ]

    /// The same for `UpstreamConfig` and an upstream's `Config`.
    private static let upstreamKeys: [String: String] = [
        "Protocol": "protocol", "ConnectTimeoutMs": "connect_timeout_ms", "Limits": "limits",
        "PassiveHealthCheck": "passive_health_check", "BalanceOutboundConnections": "balance_outbound_connections",
    ]

    init(_ registry: Registry, for caller: Caller) {
        self.registry = registry
        self.caller = caller
    }

    /// False if there was no proxy or gateway.
    var wereRead: Bool { !self.entries.isEmpty }

    mutating func merge(into service: inout ServiceInstance) {
        let isSidecar: Bool = service.kind == "connect-proxy"
        guard isSidecar || service.kind.hasSuffix("-gateway"), !self.isTooLarge else { return }
        let written: Fields =
            service.proxyJSON.isEmpty ? [:] : self.parse(service.proxyJSON, of: "the Proxy block of \"\(service.id)\"")
        let shared: Fields = self.entry(.proxyDefaults, "global")
        let own: Fields = self.entry(
            .serviceDefaults, isSidecar ? written.text("DestinationServiceName") : service.name)
        let layers: [Fields] = [shared, own, written]
        var block: Fields = written
        block.set("Config", [shared.object("Config"), own.renamed(Self.proxyKeys), written.object("Config")])
        for name in ["TransparentProxy", "MeshGateway", "Expose", "AccessLogs"] {
            block.set(name, layers.map { $0.object(name).withoutBlanks })
        }
        for name in ["Mode", "MutualTLSMode"] {
            if let layer = layers.last(where: { !$0.text(name).isEmpty }) { block[name] = layer[name] }
        }
        let extensions: [JSONValue] = shared.list("EnvoyExtensions") + own.list("EnvoyExtensions")
        if !extensions.isEmpty { block["EnvoyExtensions"] = .array(extensions) }
        if isSidecar {
            let upstreams: [Fields] = self.upstreams(of: block, written: written, own.object("UpstreamConfig"))
            if !upstreams.isEmpty { block["Upstreams"] = .array(upstreams.map { JSONValue($0) }) }
        }
        // An entry may have values that a registration may not. Then only the order of the fields is unusual.
        let merged = JSONValue(block)
        service.proxyJSON = (try? CanonicalJSON.proxy(merged)) ?? merged.encoded()
        self.bytes += service.proxyJSON.count
    }

    /// A transparent proxy also gets an upstream for each override, and `*` for the defaults.
    private mutating func upstreams(of block: Fields, written: Fields, _ central: Fields) -> [Fields] {
        let defaults: Fields = central.object("Defaults")
        var overrides: [Service: Fields] = [:]
        for one in central.list("Overrides").map(\.fields) {
            overrides[Service(name: one.text("Name").asciiLowercased, peer: one.text("Peer"))] = one
        }
        var upstreams: [Fields] = written.list("Upstreams").map(\.fields)
        if block.text("Mode") == "transparent" {
            let named: Set<Service> = Set(upstreams.compactMap(Self.service(of:)))
            let local: [Fields] = overrides.values.filter { $0.text("Peer").isEmpty }
            let names: [String] = local.map { $0.text("Name") } + (defaults.isEmpty ? [] : ["*"])
            for name in names.sorted() where !named.contains(Service(name: name.asciiLowercased, peer: "")) {
                upstreams.append(["DestinationName": .string(name), "CentrallyConfigured": .bool(true)])
            }
        }
        for (place, upstream) in upstreams.enumerated() {
            guard let service = Self.service(of: upstream) else { continue }
            let override: Fields = overrides[service] ?? [:]
            var configs: [Fields] = service.name == "*" || !service.peer.isEmpty ? [] : self.protocols(of: service.name)
            configs += [
                Self.config(ofUpstream: defaults), Self.config(ofUpstream: override), upstream.object("Config"),
            ]
            upstreams[place].set("Config", configs)
            let layers: [Fields] = [block, defaults, written, override, upstream]
            upstreams[place].set("MeshGateway", layers.map { $0.object("MeshGateway").withoutBlanks })
        }
        return upstreams
    }

    private struct Service: Hashable {
        /// In lower case.
        var name: String
        /// "" for this mesh.
        var peer: String
    }

    /// Nil for a prepared query.
    private static func service(of upstream: Fields) -> Service? {
        guard upstream.text("DestinationType") != "prepared_query" else { return nil }
        return Service(name: upstream.text("DestinationName").asciiLowercased, peer: upstream.text("DestinationPeer"))
    }

    /// The two lowest layers of an upstream's `Config`.
    private mutating func protocols(of service: String) -> [Fields] {
        let shared: Fields = self.entry(.proxyDefaults, "global").object("Config")
        let own: Fields = self.entry(.serviceDefaults, service)
        return [shared.filter { $0.key.asciiLowercased == "protocol" }, own.renamed(["Protocol": "protocol"])]
    }

    /// Entries store durations as text, and the API shows nanoseconds.
    private static func config(ofUpstream settings: Fields) -> Fields {
        var config: Fields = settings.renamed(self.upstreamKeys)
        let check: Fields = config.object("passive_health_check").mapValues { value in
            guard let text = value.text, let time = GoDuration.parse(text) else { return value }
            return .number("\(time.rawValue)")
        }
        config.set("passive_health_check", [check])
        return config
    }

    /// Empty if the entry is missing or hidden.
    private mutating func entry(_ kind: ConfigEntry.Kind, _ name: String) -> Fields {
        let key: String = kind.rawValue + "/" + name
        if let known = self.entries[key] { return known }
        var fields: Fields = [:]
        if let need = kind.needToRead(name), !self.caller.permits(need) {
            self.isReduced = true
        } else if let entry = self.registry.configEntry(kind, name).value {
            if entry.isVisible(to: self.caller) { fields = self.parse(entry.body, of: "the config entry \(key)") }
        } else if self.registry.document(kind.rawValue, namedExactly: ConfigEntry.documentName(name)).value != nil {
            self.unreadable = "the config entry \(key)"
        }
        self.entries[key] = fields
        return fields
    }

    private mutating func parse(_ bytes: [UInt8], of what: String) -> Fields {
        if let json = try? JSONValue.parse(bytes) { return json.fields }
        self.unreadable = what
        return [:]
    }
}

extension [String: JSONValue] {
    fileprivate func text(_ name: String) -> String { self[name]?.text ?? "" }
    fileprivate func object(_ name: String) -> Self { self[name]?.fields ?? [:] }
    fileprivate func list(_ name: String) -> [JSONValue] { self[name]?.elements ?? [] }

    fileprivate var withoutBlanks: Self {
        let blanks: [JSONValue] = [.null, .string(""), .array([]), .object([])]
        return self.filter { !blanks.contains($0.value) }
    }

    /// Only the fields that have a new name and a value.
    fileprivate func renamed(_ names: [String: String]) -> Self {
        var fields: Self = [:]
        for (old, new) in names { fields[new] = self[old] }
        return fields.withoutBlanks
    }

    /// Sets an object with the keys of all layers, if there are any. A later key replaces an earlier one in any spelling.
    fileprivate mutating func set(_ name: String, _ layers: [Self]) {
        func folded(_ key: String) -> String { key.asciiLowercased.filter { $0 != "_" } }
        var fields: Self = [:]
        for layer in layers {
            let given: Self = layer.filter { !$0.value.isNull }
            let keys: Set<String> = Set(given.keys.map(folded))
            fields = fields.filter { !keys.contains(folded($0.key)) }
            for (key, value) in given { fields[key] = value }
        }
        if !fields.isEmpty { self[name] = JSONValue(fields) }
    }
}
