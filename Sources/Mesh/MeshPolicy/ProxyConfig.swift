import HCL
import JSON
import Units

/// A `Config` block: of the `proxy-defaults`, of a proxy's registration, or of one of its upstreams. These blocks are stored as
/// they were written. This reads them like Consul: keys in any case, numbers and flags as text, and HCL's blocks as lists.
public struct ProxyConfig: Sendable, Equatable {
    /// Whose block it is.
    public enum Owner: Sendable, CaseIterable {
        case defaults, sidecar, gateway, upstream
    }

    /// The settings that have an effect, with the names in `ProxyConfig.keys` and with values of the right type.
    public private(set) var values: [String: JSONValue] = [:]
    /// A sentence for each of the other settings, and for each wrong value. It contains the key.
    public private(set) var withoutEffect: [String] = []
    /// Why new `proxy-defaults` with this block are refused. Other blocks may have such a value: it is without effect.
    public private(set) var refusal: String?

    /// - Parameter path: of the block, for the sentences. It ends with a dot.
    public init(_ written: [String: JSONValue], of owner: Owner, at path: String) {
        self.init(HCLValue(json: JSONValue(written)), of: owner, at: path)
    }

    init(_ written: HCLValue, of owner: Owner, at path: String) {
        var spellings: [String: String] = [:]
        for field in written.fields ?? [] where field.value.content != .null {
            guard let key = Self.keys.first(where: { $0.isSpelled(field.name) }) else {
                if !field.value.isBlank { self.ignore(path + field.name, Self.whyUnused(field.name)) }
                continue
            }
            guard key.owners.contains(owner) else {
                self.ignore(path + field.name, "only \(key.readers) reads it")
                continue
            }
            // The usual spelling counts, or else the first one.
            if let other = spellings[key.name] {
                let (kept, ignored) = field.name == key.name ? (field.name, other) : (other, field.name)
                self.ignore(path + ignored, "\(kept) is the same setting")
                if ignored == field.name { continue }
            }
            spellings[key.name] = field.name
            self.read(field.value, as: key, at: path)
        }
        self.dropValuesOutOfRange(at: path)
        self.checkEdgeSettings(at: path)
        self.checkBootstrapValues(at: path)
        self.checkTracingTexts(at: path)
        // A gateway reports the addresses of its own registration when it listens.
        if owner == .defaults { self.checkGatewayAddresses(at: path) }
    }

    private mutating func read(_ written: HCLValue, as key: Key, at path: String) {
        var reader = EntryReader()
        let value: HCLValue
        do throws(ConfigEntryError) {
            let field = HCLField(key.name, written.withBlocksJoined)
            guard let read = try reader.object([field], [key.field], at: path).normalized([key.field]).first else {
                return
            }
            value = read.value
        } catch {
            if EdgeSettings.Key(rawValue: key.name) != nil { self.refusal = error.text }
            if key.name == EdgeSettings.Key.trustedProxies.rawValue { self.values[key.name] = .array([]) }
            return self.ignore(path + key.name, error.text)
        }
        for unknown in reader.unknown { self.ignore(unknown, Self.unknown) }
        // An empty text about traces takes back that of the `proxy-defaults`.
        if value.content == .text(""), !TracingTexts.keys.contains(key.name) { return }
        if case .text(let text) = value.content, !key.choices.isEmpty {
            guard key.choices.contains(text.asciiLowercased) else {
                return self.ignore(path + key.name, "\(quote(text)) is none of \(key.choices.joined(separator: ", "))")
            }
            self.values[key.name] = .string(text.asciiLowercased)
        } else if case .integer(..<0) = value.content, EdgeSettings.Key(rawValue: key.name) == nil {
            // As in routes, a negative time limit means none.
            guard ["local_request_timeout_ms", "local_idle_timeout_ms"].contains(key.name) else {
                return self.ignore(path + key.name, "it must not be negative")
            }
            self.values[key.name] = .number("0")
        } else {
            self.values[key.name] = JSONValue(value)
        }
    }

    private mutating func ignore(_ path: String, _ why: String) {
        self.withoutEffect.append("\(path) has no effect: \(why)")
    }

    /// The paths of all settings that have an effect in such a block, such as `limits.max_connections`.
    public static func fieldPaths(of owner: Owner) -> [String] {
        self.keys.filter { $0.owners.contains(owner) }.map(\.field).paths
    }
}

// MARK: - The values

extension ProxyConfig {
    /// Envoy would refuse the whole listener or cluster.
    private mutating func dropValuesOutOfRange(at path: String) {
        if let port = self.values["bind_port"]?.integer, port > 65_535 {
            self.values["bind_port"] = nil
            self.ignore(path + "bind_port", "\(port) is no port from 1 to 65535")
        }
        if let size = self.values["max_request_headers_kb"]?.integer, size > ServiceSettings.largestRequestHeadersKB {
            self.values["max_request_headers_kb"] = nil
            self.ignore(
                path + "max_request_headers_kb", "it must be at most \(ServiceSettings.largestRequestHeadersKB)")
        }
        for name in ["enforcing_consecutive_5xx", "max_ejection_percent"] {
            guard var check = self.values["passive_health_check"]?.fields, let share = check[name]?.integer, share > 100
            else { continue }
            check[name] = nil
            self.values["passive_health_check"] = JSONValue(check)
            self.ignore(path + "passive_health_check." + name, "\(share) is no percentage")
        }
    }

    private mutating func checkEdgeSettings(at path: String) {
        for key in EdgeSettings.Key.allCases {
            guard let problem = self.values[key.rawValue].flatMap(key.problem) else { continue }
            // A wrong list trusts nobody. Without a list, that of the `proxy-defaults` would apply.
            self.values[key.rawValue] = key == .trustedProxies ? .array([]) : nil
            self.ignore(path + key.rawValue, problem)
            self.refusal = "\(path)\(key.rawValue): \(problem)"
        }
    }

    private mutating func checkGatewayAddresses(at path: String) {
        let places = self.values["envoy_gateway_bind_addresses"]?.fields ?? [:]
        for (name, place) in places.sorted(by: { $0.key < $1.key }) {
            let (host, port) = (place.fields["address"]?.text ?? "", place.fields["port"]?.integer ?? 0)
            let setting = "\(path)envoy_gateway_bind_addresses[\(name)]"
            if host != "localhost", IPAddress(host) == nil {
                self.ignore(setting + ".address", "\(quote(host)) is no IP address")
            }
            if port > 65_535 { self.ignore(setting + ".port", "\(port) is no port from 1 to 65535") }
        }
    }

    /// Running Envoys don't read these keys, so a wrong value would show only at their next start.
    private mutating func checkBootstrapValues(at path: String) {
        for key in Self.bootstrapKeys where key != "envoy_stats_tags" {
            guard let value = self.values[key], !value.isBlank else { continue }
            guard let text = value.text else {
                self.ignore(path + key, "it must be text")
                continue
            }
            guard let form = Self.missedForm(of: key, text) else { continue }
            self.withoutEffect.append("\(path)\(key) must be \(form): `serai connect envoy` refuses to start with it")
        }
    }

    private mutating func checkTracingTexts(at path: String) {
        for key in TracingTexts.keys where self.values[key] != .string("") {
            guard let value = self.values.removeValue(forKey: key), !value.isBlank else { continue }
            do throws(ConfigEntryError) {
                if try TracingTexts.check(value, of: key) {
                    self.values[key] = value
                } else {
                    self.ignore(path + key, "it has no field \"http\"")
                }
            } catch {
                self.ignore(path + key, error.text)
                // Released versions take any text for the bootstrap configuration, so it stays a warning.
                if key == TracingTexts.listenerKey { self.refusal = "\(path)\(key): \(error.text)" }
            }
        }
    }

    /// What the text of a bootstrap key must be. Nil if it is that.
    private static func missedForm(of key: String, _ text: String) -> String? {
        if key.hasSuffix("_bind_addr") {
            return Self.isAddress(text) ? nil : "an IP address with a port, such as 0.0.0.0:9102"
        }
        if key.hasSuffix("_url") {
            // Variables are those of Envoy's machine.
            if text.contains("$") || text.hasPrefix("unix:///") { return nil }
            if text.hasPrefix("udp://"), Self.isAddress(String(text.dropFirst("udp://".count))) { return nil }
            return "an address such as udp://127.0.0.1:8125"
        }
        if key.hasSuffix("_json") {
            do {
                _ = try JSONValue.parseWhole(Array("[\(text)]".utf8))
                return nil
            } catch {
                return "JSON"
            }
        }
        if let time = GoDuration.parse(text), time >= .milliseconds(1), time < .seconds(300) { return nil }
        return "a duration from 1ms to below 5m"
    }

    /// No host means all addresses.
    private static func isAddress(_ text: String) -> Bool {
        guard let mark = text.lastIndex(of: ":"), let port = UInt16(text[text.index(after: mark)...]), port > 0 else {
            return false
        }
        let host: String = text[..<mark].filter { $0 != "[" && $0 != "]" }
        return host.isEmpty || host == "localhost" || IPAddress(host) != nil
    }
}

// MARK: - The keys

extension ProxyConfig {
    fileprivate struct Key: Sendable {
        var field: EntryField
        var owners: Set<Owner>
        /// In lower case. Empty for any value.
        var choices: [String] = []

        var name: String { self.field.name }

        /// Consul knows most keys in CamelCase, too. It has older names for the keys of gateways.
        func isSpelled(_ written: String) -> Bool {
            guard self.name.hasPrefix("envoy_") else { return EntryReader.isSame(written, self.name) }
            return written.asciiLowercased.replacing("envoy_mesh_gateway_", with: "envoy_gateway_") == self.name
        }

        var readers: String {
            if self.owners.contains(.upstream) { return "an upstream" }
            if self.owners.contains(.sidecar) { return self.owners.contains(.gateway) ? "a proxy" : "a sidecar" }
            return self.owners.contains(.gateway) ? "a gateway" : "the entry proxy-defaults"
        }
    }

    private static func group(_ owners: Set<Owner>, _ fields: [EntryField]..., choices: [String] = []) -> [Key] {
        Array(fields.joined()).keptZero.map { Key(field: $0, owners: owners, choices: choices) }
    }

    /// `serai connect envoy` writes these into Envoy's bootstrap configuration, and checks their values.
    public static let bootstrapKeys = [
        "envoy_dogstatsd_url", "envoy_extra_static_clusters_json", "envoy_extra_static_listeners_json",
        "envoy_extra_stats_sinks_json", "envoy_prometheus_bind_addr", "envoy_stats_bind_addr",
        "envoy_stats_flush_interval", "envoy_stats_tags", "envoy_statsd_url",
    ]

    private static let keys: [Key] = [
        Self.group(
            [.defaults, .sidecar, .upstream], EntryField.text("protocol"),
            choices: ServiceProtocol.allCases.map(\.rawValue)),
        Self.group(Set(Owner.allCases), EntryField.integers("connect_timeout_ms")),
        Self.group(
            [.defaults, .sidecar], EntryField.text("bind_address"),
            EntryField.integers(
                "bind_port", "handshake_timeout_ms", "local_connect_timeout_ms", "local_idle_timeout_ms",
                "local_request_timeout_ms", "max_inbound_connections")),
        Self.group([.defaults, .sidecar], EntryField.text("balance_inbound_connections"), choices: ["exact_balance"]),
        Self.group(
            [.defaults, .gateway],
            EntryField.flags("envoy_gateway_no_default_bind", "envoy_gateway_bind_tagged_addresses"),
            EntryField.map("envoy_gateway_bind_addresses", EntryField.text("address"), EntryField.integers("port"))),
        Self.group([.defaults, .gateway], EdgeSettings.fields),
        Self.group([.defaults, .sidecar, .gateway], EntryField.integers("max_request_headers_kb")),
        Self.group(
            [.defaults], EntryField.text("opentelemetry_address"), [EntryField("opentelemetry_percent", .decimal)]),
        Self.group([.upstream], EntryField.text("balance_outbound_connections"), choices: ["exact_balance"]),
        Self.group(
            [.upstream],
            EntryField.object(
                "limits",
                EntryField.integers("max_connections", "max_pending_requests", "max_concurrent_requests").keptZero),
            EntryField.object(
                "passive_health_check", EntryField.durations("interval"),
                EntryField.durations("base_ejection_time").keptZero, EntryField.integers("max_failures"),
                EntryField.integers("enforcing_consecutive_5xx", "max_ejection_percent").keptZero)),
        Self.group([.defaults, .sidecar, .gateway], Self.bootstrapKeys.map { EntryField($0, .anything) }),
        Self.group([.defaults, .sidecar, .gateway], TracingTexts.keys.map { EntryField($0, .anything) }),
    ].flatMap { $0 }

    private static let unknown = "Serai does not know this key"

    /// For keys that Consul knows.
    private static func whyUnused(_ written: String) -> String {
        let name = written.asciiLowercased
        if name.hasPrefix("envoy_gateway_remote_tcp_") { return "keepalive is always on, with fixed times" }
        if name.hasSuffix("_json") || name.hasSuffix("_json_tpl") {
            return "what proxies are sent can't be replaced by text"
        }
        return switch name {
        case "envoy_dns_discovery_type": "gateways always use all addresses of a host name (STRICT_DNS)"
        case "mesh_gateway": "write MeshGateway beside Config, not in it"
        default: Self.unknown
        }
    }
}

extension EntryFields {
    /// The settings in `Config` of the `proxy-defaults`.
    var proxyConfig: ProxyConfig { ProxyConfig(self.object("Config").value, of: .defaults, at: "Config.") }

    init(_ config: ProxyConfig) { self.init(HCLValue(json: JSONValue(config.values))) }
}

extension HCLValue {
    /// True if it says nothing: it is a zero value, or an object of such values.
    var isBlank: Bool { self.isZero || self.fields?.allSatisfy(\.value.isBlank) == true }

    /// Several blocks of HCL with the same name are a list of objects. Together they mean one object.
    fileprivate var withBlocksJoined: HCLValue {
        guard case .list(let items) = self.content, !items.isEmpty, items.allSatisfy({ $0.fields != nil }) else {
            return self
        }
        return HCLValue(.object(items.flatMap { $0.fields ?? [] }))
    }
}

extension JSONValue {
    /// True if it says nothing: it is a zero value, or an object of such values. Go's clients send many of these.
    public var isBlank: Bool { HCLValue(json: self).isBlank }
}
