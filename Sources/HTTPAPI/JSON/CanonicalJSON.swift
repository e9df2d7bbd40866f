import Units

/// Encodes the JSON blocks that the catalog stores as text. Known fields are in Go's order and spelling, empty ones are
/// omitted, and unknown ones stay as they are. Equal blocks have equal bytes, so registering one again changes nothing.
enum CanonicalJSON {
    /// Encodes a service's `Proxy`. The result is empty when the block contains nothing.
    /// - Parameter destinationType: the default type for upstreams. Agents use `service`, the catalog uses none.
    static func proxy(_ value: JSONValue, destinationType: String = "") throws(JSONError) -> [UInt8] {
        try ProxyTypes.check(value)
        try value.demandStorable(as: "Proxy")
        guard case .object(let fields) = value, !fields.isEmpty else { return [] }
        var ordered = self.order(fields, by: self.proxyFields)
        if ordered.isEmpty { return [] }
        if let place = ordered.firstIndex(where: { $0.name == "Upstreams" }),
            case .array(let upstreams) = ordered[place].value
        {
            ordered[place].value = .array(upstreams.map { self.upstream($0, destinationType) })
        }
        if let place = ordered.firstIndex(where: { $0.name == "LocalServicePorts" }),
            case .array(let ports) = ordered[place].value
        {
            ordered[place].value = .array(
                ports.map { port in
                    guard case .object(let fields) = port else { return port }
                    return .object(self.order(fields, by: ["Name", "Port"]))
                })
        }
        for place in ordered.indices {
            guard case .object(let fields) = ordered[place].value else { continue }
            switch ordered[place].name {
            case "Expose": ordered[place].value = .object(self.expose(fields))
            case "MeshGateway": ordered[place].value = .object(self.order(fields, by: ["Mode"]))
            case "TransparentProxy":
                ordered[place].value = .object(self.order(fields, by: ["OutboundListenerPort", "DialedDirectly"]))
            default: break
            }
        }
        // Go always writes these three fields.
        self.supply(
            [("Mode", .string("")), ("MeshGateway", .object([])), ("Expose", .object([]))], to: &ordered,
            self.proxyFields)
        return self.bytes(.object(ordered))
    }

    private static let proxyFields = [
        "DestinationServiceName", "DestinationServiceID", "LocalServiceAddress", "LocalServicePort",
        "LocalServicePorts", "LocalServiceSocketPath", "Mode", "TransparentProxy", "Config", "Upstreams", "MeshGateway",
        "Expose",
    ]

    private static func expose(_ fields: [JSONValue.Field]) -> [JSONValue.Field] {
        var ordered = self.order(fields, by: ["Checks", "Paths"])
        guard let place = ordered.firstIndex(where: { $0.name == "Paths" }),
            case .array(let paths) = ordered[place].value
        else { return ordered }
        let names = ["ListenerPort", "Path", "LocalPathPort", "Protocol", "ParsedFromCheck"]
        ordered[place].value = .array(
            paths.map { path in
                guard case .object(let fields) = path else { return path }
                var ordered = self.order(fields, by: names)
                self.supply([("ParsedFromCheck", .bool(false))], to: &ordered, names)
                return .object(ordered)
            })
        return ordered
    }

    private static func upstream(_ value: JSONValue, _ destinationType: String) -> JSONValue {
        guard case .object(let fields) = value else { return value }
        var ordered = self.order(fields, by: self.upstreamFields)
        self.supply(
            [
                ("DestinationType", .string(destinationType)), ("DestinationName", .string("")),
                ("Datacenter", .string("")), ("Config", .null), ("MeshGateway", .object([])),
            ], to: &ordered, self.upstreamFields)
        return .object(ordered)
    }

    private static let upstreamFields = [
        "DestinationType", "DestinationNamespace", "DestinationPartition", "DestinationPeer", "DestinationName",
        "DestinationPort", "Datacenter", "LocalBindAddress", "LocalBindPort", "LocalBindSocketPath",
        "LocalBindSocketMode", "Config", "MeshGateway",
    ]

    /// Inserts missing defaults at their position in the order of `names`.
    private static func supply(
        _ defaults: [(name: String, value: JSONValue)], to ordered: inout [JSONValue.Field], _ names: [String]
    ) {
        for (name, value) in defaults where !ordered.contains(where: { $0.name == name }) {
            let later = names.drop { $0 != name }
            let place = ordered.firstIndex { later.contains($0.name) || !names.contains($0.name) }
            ordered.insert(.init(name: name, value: value), at: place ?? ordered.count)
        }
    }

    /// Encodes a service's `Connect`, without the definition of a sidecar.
    static func connect(_ value: JSONValue) throws(JSONError) -> [UInt8] {
        _ = try JSONFields(value, type: "structs.ServiceConnect", snake: true).bool("Native")
        guard case .object(let fields) = value else { return [] }
        // `Locality` and `Ports` are our own fields, see `ConnectBlock`.
        let ownFields = fields.filter { field in
            !["SidecarService", "Locality", "Ports"].contains { self.isSame(field.name, $0) }
        }
        let ordered = self.order(ownFields, by: ["Native"])
        try JSONValue.object(ordered).demandStorable(as: "Connect")
        return ordered.isEmpty ? [] : self.bytes(.object(ordered))
    }

    /// Encodes a check's `Definition`. Durations have Go's text format.
    static func definition(_ value: JSONValue) throws(JSONError) -> [UInt8] {
        let fields = try JSONFields(value, type: "structs.HealthCheckDefinition")
        try value.demandStorable(as: "Definition")
        guard case .object(let written) = value else { return [] }
        var ordered: [JSONValue.Field] = []
        let durations = ["Interval", "Timeout", "DeregisterCriticalServiceAfter"]
        for name in durations {
            guard let duration = try fields.duration(name), duration > .zero else { continue }
            ordered.append(.init(name: name, value: .string(GoDuration.format(duration))))
        }
        let rest = written.filter { field in !durations.contains { self.isSame(field.name, $0) } }
        ordered += self.order(
            rest,
            by: [
                "HTTP", "TLSServerName", "TLSSkipVerify", "Header", "Method", "Body", "DisableRedirects", "TCP",
                "TCPUseTLS", "UDP", "H2PING", "OSService", "H2PingUseTLS", "OutputMaxSize", "ScriptArgs",
                "DockerContainerID", "Shell", "GRPC", "GRPCUseTLS", "AliasNode", "AliasService", "TTL",
            ])
        return ordered.isEmpty ? [] : self.bytes(.object(ordered))
    }

    static func bytes(_ value: JSONValue) -> [UInt8] {
        value.encoded()
    }

    /// Omits empty values of any type.
    private static func order(_ fields: [JSONValue.Field], by names: [String]) -> [JSONValue.Field] {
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
