import JSON

/// Builds and edits objects as JSON, so that fields of a newer Kubernetes survive.
public enum Manifest {
    /// The object with this field set. Null removes the field.
    public static func setting(_ name: String, to value: JSONValue, in object: JSONValue) -> JSONValue {
        var fields: [JSONValue.Field] = []
        if case .object(let old) = object { fields = old }
        let index: Int = fields.firstIndex { $0.name == name } ?? fields.count
        fields.removeAll { $0.name == name }
        if !value.isNull { fields.insert(JSONValue.Field(name: name, value: value), at: index) }
        return .object(fields)
    }

    static func int(_ value: JSONValue) -> Int? { value.integer.map { Int($0) } }

    static func texts(_ texts: [String]) -> JSONValue { .array(texts.map(JSONValue.string)) }

    static func pair(_ name: String, _ value: String) -> JSONValue { JSONValue(texts: ["name": name, "value": value]) }

    static func name(_ object: JSONValue) -> String { object["name"].text ?? "" }

    static func variable(_ name: String, of container: JSONValue) -> String? {
        container["env"].elements.last { Self.name($0) == name }?["value"].text
    }

    static func tcpPorts(_ container: JSONValue) -> [JSONValue] {
        container["ports"].elements.filter { ($0["protocol"].text ?? "TCP") == "TCP" }
    }

    /// Takes a number, or the name of one of the declared ports.
    static func port(_ text: String, among declared: [JSONValue]) -> Int? {
        let named: JSONValue = declared.first { $0["name"].text == text } ?? JSONValue.null
        guard let port: Int = Self.int(named["containerPort"]) ?? Int(text), port > 0, port <= 65535 else { return nil }
        return port
    }

    /// An `httpGet` to the sidecar.
    static func statusRequest(_ path: String) -> JSONValue {
        JSONValue([
            "path": .string(path), "port": JSONValue(integer: SidecarPlan.statusPort), "scheme": .string("HTTP"),
        ])
    }
}
