import ConsulRecords
import JSON

/// The settings of a server of Consul that change what a client may do or gets. Serai reads the files of a client agent
/// itself, and `AgentChanges` names the differences.
public struct ConsulSettings: Sendable, Equatable, Codable {
    private enum Need: Sendable {
        /// Access would be wider with another value, so that stops the start and the finish.
        case same
        /// The same for no value. The operator chooses one.
        case anyValue
        /// The check names it.
        case named
        /// It can't be pasted. The text says what to do.
        case remark(String)
    }

    private struct Row: Sendable {
        let key: String
        /// The paths in `DebugConfig` of `/v1/agent/self`. They differ between versions.
        let paths: [String]
        /// Values, in HCL, that need no line. Empty ones never do, unless this is `true`.
        let usual: [String]
        let need: Need

        init(_ key: String, _ paths: String..., usual: [String] = [], need: Need = .named) {
            (self.key, self.paths, self.usual, self.need) = (key, paths, usual, need)
        }
    }

    private static let table: [Row] = [
        // These four depend on each other, and always get a line.
        Row("datacenter", need: .same),
        Row("acl.enabled", need: .same),
        Row("acl.default_policy", need: .same),
        Row("default_intention_policy", need: .same),
        Row("acl.enable_key_list_policy", "ACLEnableKeyListPolicy", need: .same),
        Row("http_config.block_endpoints", "HTTPBlockEndpoints", need: .same),
        Row("http_config.allow_write_http_from", "AllowWriteHTTPFrom", need: .anyValue),
        Row("auto_encrypt.allow_tls", "AutoEncryptAllowTLS", "AutoConfig.Authorization.Enabled"),
        Row("acl.down_policy", "ACLDownPolicy", "ACLResolverSettings.ACLDownPolicy", usual: ["\"extend-cache\""]),
        Row("acl.token_ttl", "ACLTokenTTL", "ACLResolverSettings.ACLTokenTTL", usual: ["\"30s\""]),
        Row("limits.kv_max_value_size", "KVMaxValueSize", usual: ["524288"]),
        Row("limits.txn_max_req_len", "TxnMaxReqLen", usual: ["524288"]),
        Row("session_ttl_min", "SessionTTLMin", usual: ["\"10s\""]),
        Row("default_query_time", "DefaultQueryTime", usual: ["\"5m0s\""]),
        Row("max_query_time", "MaxQueryTime", usual: ["\"10m0s\""]),
        Row("reconnect_timeout", "ReconnectTimeoutLAN", usual: ["\"72h0m0s\""]),
        Row("disable_coordinates", "DisableCoordinates"),
        Row("http_config.response_headers", "HTTPResponseHeaders"),
        Row("domain", "DNSDomain", usual: ["\"consul.\"", "\"consul\""]),
        Row("alt_domain", "DNSAltDomain"),
        Row("recursors", "DNSRecursors"),
        Row("dns_config.only_passing", "DNSOnlyPassing"),
        Row("dns_config.allow_stale", "DNSAllowStale", usual: ["true"]),
        Row("dns_config.max_stale", "DNSMaxStale", usual: ["\"87600h0m0s\""]),
        Row("dns_config.node_ttl", "DNSNodeTTL"),
        Row("dns_config.service_ttl", "DNSServiceTTL"),
        Row("dns_config.a_record_limit", "DNSARecordLimit"),
        Row("dns_config.udp_answer_limit", "DNSUDPAnswerLimit", usual: ["3"]),
        Row("dns_config.enable_truncate", "DNSEnableTruncate"),
        Row("dns_config.enable_additional_node_meta_txt", "DNSNodeMetaTXT", usual: ["true"]),
        Row(
            "ports.https", "HTTPSPort", usual: ["-1"],
            need: .remark("Give Serai's servers this port, and a certificate that their clients trust")),
        Row(
            "verify_incoming", "VerifyIncoming", "VerifyIncomingHTTPS", "TLS.HTTPS.VerifyIncoming",
            need: .remark("If Serai's servers get ports.https, set tls.https.verify_incoming and ca_file there")),
        Row(
            "limits.request_limits", "RequestLimitsMode", usual: ["\"disabled\""],
            need: .remark("Give Serai's servers the same limits")),
    ]

    /// The values in HCL, by their keys.
    private var values: [String: String] = [:]

    public init() {}

    /// Of servers that differ, the first one with an unusual value counts.
    /// - Parameter own: a server's answer to `/v1/agent/self`.
    public mutating func add(_ own: JSONValue, hasAccessControl: Bool) {
        let details: JSONValue = own[field: "DebugConfig"]
        // Consul 1.11 has moved the setting.
        let written: String =
            details.text("ACLDefaultPolicy") + details[field: "ACLResolverSettings"].text("ACLDefaultPolicy")
        let policy: String? = hasAccessControl ? written : nil
        let intention: String = details.text("DefaultIntentionPolicy")
        var found: [String: String] = Self.basics(
            datacenter: own[field: "Config"].text("Datacenter"), policy: policy,
            intention: intention.isEmpty ? policy ?? "allow" : intention)
        for row in Self.table where hasAccessControl || !row.key.hasPrefix("acl.") {
            for path in row.paths {
                let value: JSONValue = path.split(separator: ".").reduce(details) { $0[field: String($1)] }
                let isUnset: Bool = row.usual == ["true"] ? value.isNull : value.isEmpty || value.text == "0s"
                if !isUnset, !row.usual.contains(Self.hcl(value)) { found[row.key] = Self.hcl(value) }
            }
        }
        self.values.merge(found) { first, _ in first }
    }

    static func basics(datacenter: String, policy: String?, intention: String) -> [String: String] {
        var values: [String: String] = [:]
        values["datacenter"] = self.hcl(.string(datacenter))
        values["acl.enabled"] = "\(policy != nil)"
        values["acl.default_policy"] = policy.map { self.hcl(.string($0)) }
        values["default_intention_policy"] = self.hcl(.string(intention))
        return values
    }

    static func hcl(_ value: JSONValue) -> String {
        guard case .object(let fields) = value else {
            return String(decoding: value.encoded(escaping: .minimal), as: UTF8.self)
        }
        let pairs: [String] = fields.map { "\(self.hcl(.string($0.name))) = \(self.hcl($0.value))" }
        return "{ \(pairs.joined(separator: ", ")) }"
    }

    /// The lines that Serai's servers need, such as `acl.enabled = true`.
    public var lines: [String] {
        Self.table.compactMap { row -> String? in
            if case .remark = row.need { return nil }
            return self.values[row.key].map { "\(row.key) = \($0)" }
        }
    }

    public var remarks: [String] {
        Self.table.compactMap { row -> String? in
            guard case .remark(let text) = row.need, self.values[row.key] != nil else { return nil }
            return "Consul's servers have \(row.key). \(text)"
        }
    }

    /// The lines without which a server of Serai would decide otherwise about access.
    /// - Parameter own: its values in HCL, by their keys.
    public func lacking(in own: [String: String]) -> [String] {
        Self.table.compactMap { row -> String? in
            guard let value = self.values[row.key] else { return nil }
            let isMet: Bool =
                switch row.need {
                case .same: own[row.key] == value
                case .anyValue: own[row.key] != nil
                case .named, .remark: true
                }
            return isMet ? nil : "\(row.key) = \(value)"
        }
    }

    /// Turns `lines` into those of a configuration file, which has blocks instead of dots.
    public static func file(of lines: [String]) -> [String] {
        var plain: [String] = []
        var blocks: [String: [String]] = [:]
        for line in lines {
            if let dot = line.prefix(while: { $0 != " " }).firstIndex(of: ".") {
                blocks[String(line[..<dot]), default: []].append(String(line[dot...].dropFirst()))
            } else {
                plain.append(line)
            }
        }
        return plain + blocks.map { "\($0.key) { \($0.value.joined(separator: ", ")) }" }.sorted()
    }
}
