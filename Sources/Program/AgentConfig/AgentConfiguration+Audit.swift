import Audit
import Units

extension AgentConfiguration {
    private static let auditSink = "audit.sink"

    /// `audit { … }`, with the keys of Consul Enterprise.
    mutating func readAudit(_ reader: ConfigurationReader) throws(AgentConfigurationError) {
        guard reader.flag("audit.enabled") ?? false else { return }
        let place = Self.auditSink
        guard case .object(let sinks)? = reader.tree.value(at: place), let name = sinks.keys.first else {
            throw .invalid(
                key: place, why: "is missing: it names the file, as in sink \"file\" { path = … }", place: nil)
        }
        guard sinks.count == 1, case .object(let sink)? = sinks[name] else {
            throw .invalid(key: place, why: "must be one block, but there are \(sinks.count)", place: nil)
        }
        let key = "\(place).\(name)"
        func text(_ field: String) -> String? {
            if case .text(let text)? = sink[field], !text.isEmpty { text } else { nil }
        }
        try Self.demand(text("type"), "file", "\(key).type")
        try Self.demand(text("format"), "json", "\(key).format")
        var audit = AuditSettings()
        guard let path = text("path"), !path.hasSuffix("/") else {
            throw .invalid(
                key: "\(key).path", why: "must be the path of a file, such as /var/log/serai/audit.json", place: nil)
        }
        audit.path = path
        switch text("delivery_guarantee") ?? "best-effort" {
        case "best-effort": audit.isEnforced = false
        case "enforced": audit.isEnforced = true
        case let other:
            throw .invalid(
                key: "\(key).delivery_guarantee", why: "must be best-effort or enforced, not \(other)", place: nil)
        }
        if let mode = text("mode") {
            guard let bits = UInt32(mode, radix: 8), bits <= 0o777, bits & 0o600 == 0o600 else {
                throw .invalid(
                    key: "\(key).mode",
                    why: "must be octal digits with which the agent can write, such as \"0600\", not \(mode)",
                    place: nil)
            }
            audit.mode = bits
        }
        if let age = text("rotate_duration").flatMap({ GoDuration.parse($0) }), age > .zero {
            audit.rotateDuration = age
        }
        audit.rotateBytes = try Self.count(sink["rotate_bytes"], "\(key).rotate_bytes")
        audit.maximumFiles = try Self.count(sink["rotate_max_files"], "\(key).rotate_max_files")
        self.audit = audit
    }

    private static func demand(_ text: String?, _ only: String, _ key: String) throws(AgentConfigurationError) {
        if let text, text != only { throw .invalid(key: key, why: "must be \(only), not \(text)", place: nil) }
    }

    private static func count(_ value: ConfigurationValue?, _ key: String) throws(AgentConfigurationError) -> Int {
        guard case .integer(let count)? = value else { return 0 }
        guard (0..<(1 << 40)).contains(count) else {
            throw .invalid(key: key, why: "\(count) is out of range", place: nil)
        }
        return Int(count)
    }
}

extension ConfigurationKeys {
    static let audit: [ConfigurationKey] = [
        .used(
            "audit.enabled", .flag, default: "false",
            "write who changed something, and who was refused, into a [file](../guides/audit.md)"),
        .used("audit.sink", .map("<sink>"), "one block with a name: [the file](../guides/audit.md#settings)"),
        .ignored("audit.rpc_enabled", "each agent writes the requests of its own clients"),
    ]

    static let auditSink: [ConfigurationKey] = [
        .used("type", .text, "`file`"), .used("format", .text, "`json`"), .used("path", .text, "path of the file"),
        .used("delivery_guarantee", .text, "`best-effort` or `enforced`"), .used("mode", .text, "permissions"),
        .used("rotate_duration", .duration, "age"), .used("rotate_bytes", .count, "size"),
        .used("rotate_max_files", .count, "number of older files"),
    ]
}
