import JSON
import Units

/// Encodes the JSON blocks that the catalog stores as text. Known fields are in Go's order and spelling, empty ones are
/// omitted, and unknown ones stay as they are. Equal blocks have equal bytes, so registering one again changes nothing.
public enum CanonicalJSON {
    /// Encodes a service's `Proxy`. The result is empty when the block contains nothing.
    /// - Parameter destinationType: the default type for upstreams. Agents use `service`, the catalog uses none.
    public static func proxy(_ value: JSONValue, destinationType: String = "") throws(JSONError) -> [UInt8] {
        let shape = ProxyBlock.shape
        try shape.checkTypes(JSONFields(value, type: shape.goType, snake: true))
        try value.demandStorable(as: "Proxy")
        guard case .object(let fields) = value, !self.order(fields, by: shape.fields.map(\.name)).isEmpty else {
            return []
        }
        let defaults = [ProxyBlock.Upstream.name(of: \.destinationType): JSONValue.string(destinationType)]
        return shape.canonical(value, defaults: defaults).encoded()
    }

    /// Encodes a service's `Connect`, without the definition of a sidecar.
    public static func connect(_ value: JSONValue) throws(JSONError) -> [UInt8] {
        _ = try JSONFields(value, type: "structs.ServiceConnect", snake: true).bool("Native")
        guard case .object(let fields) = value else { return [] }
        // `Locality`, `Ports` and `Writer` are our own fields, see `ConnectBlock`.
        let ownFields = fields.filter { field in
            !["SidecarService", "Locality", "Ports", "Writer"].contains { self.isSame(field.name, $0) }
        }
        let ordered = self.order(ownFields, by: ["Native"])
        try JSONValue.object(ordered).demandStorable(as: "Connect")
        return ordered.isEmpty ? [] : JSONValue.object(ordered).encoded()
    }

    /// Encodes a check's `Definition`. Durations have Go's text format.
    public static func definition(_ value: JSONValue) throws(JSONError) -> [UInt8] {
        let fields = try JSONFields(value, type: "structs.HealthCheckDefinition")
        try value.demandStorable(as: "Definition")
        guard case .object(let written) = value else { return [] }
        var ordered: [JSONValue.Field] = []
        let durations = ["Interval", "Timeout", "DeregisterCriticalServiceAfter"]
        for name in durations {
            // Consul's Go client has a second field for each.
            let given: [Nanoseconds?] = [try fields.duration(name), try fields.duration(name + "Duration")]
            guard let duration = given.compactMap({ $0 }).first(where: { $0 > .zero }) else { continue }
            ordered.append(.init(name: name, value: .string(GoDuration.format(duration))))
        }
        let rest = written.filter { field in
            !durations.contains { self.isSame(field.name, $0) || self.isSame(field.name, $0 + "Duration") }
        }
        ordered += self.order(rest, by: self.definitionOrder)
        return ordered.isEmpty ? [] : JSONValue.object(ordered).encoded()
    }

    private static let definitionOrder: [String] = CheckDefinition.fields
        .compactMap { field in field.catalogPosition.map { (position: $0, name: field.name) } }
        .sorted { $0.position < $1.position }.map(\.name)

    /// Omits empty values of any type.
    static func order(_ fields: [JSONValue.Field], by names: [String]) -> [JSONValue.Field] {
        var ordered: [JSONValue.Field] = []
        for name in names {
            guard let field = fields.last(where: { self.isSame($0.name, name) }) else { continue }
            if !self.isEmpty(field.value) { ordered.append(.init(name: name, value: field.value)) }
        }
        let unknown = fields.filter { field in !names.contains { self.isSame(field.name, $0) } }
        return ordered + unknown.filter { !self.isEmpty($0.value) }
    }

    /// True for two spellings of the same name, such as `destination_service_name` and `DestinationServiceName`.
    static func isSame(_ written: String, _ name: String) -> Bool {
        equalsIgnoringCase(written.utf8.lazy.filter { $0 != UInt8(ascii: "_") }, name.utf8)
    }

    private static func isEmpty(_ value: JSONValue) -> Bool {
        switch value {
        case .null, .bool(false): true
        case .bool(true): false
        case .number(let text): text == "0"
        case .string(let text): text.isEmpty
        case .array(let elements): elements.isEmpty
        case .object(let fields): fields.isEmpty
        }
    }
}
