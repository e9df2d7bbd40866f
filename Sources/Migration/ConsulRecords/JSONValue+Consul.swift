import JSON

// Consul's state has every field of a record, also the empty ones. A field that is missing or has another type counts as empty.
extension JSONValue {
    public subscript(field name: String) -> JSONValue {
        guard case .object(let fields) = self else { return .null }
        return fields.last { $0.name == name }?.value ?? .null
    }

    public func text(_ name: String) -> String { self[field: name].text ?? "" }
    public func texts(_ name: String) -> [String] { self[field: name].elements.compactMap(\.text) }
    public func flag(_ name: String) -> Bool { self[field: name] == .bool(true) }

    public func number(_ name: String) -> UInt64 {
        if case .number(let text) = self[field: name] { UInt64(text) ?? 0 } else { 0 }
    }

    public func textMap(_ name: String) -> [String: String] { self[field: name].fields.compactMapValues(\.text) }

    /// Nanoseconds since 1970.
    public func time(_ name: String) -> UInt64? { RFC3339.parse(self.text(name)) }

    /// False for a record in another namespace or partition of Consul Enterprise.
    public func isInDefaultScope(_ fields: [String] = ["Namespace", "Partition"]) -> Bool {
        fields.allSatisfy { ["", "default"].contains(self.text($0)) }
    }

    public var isEmpty: Bool {
        switch self {
        case .null, .bool(false): true
        case .bool(true): false
        case .number(let text): text == "0"
        case .string(let text): text.isEmpty
        case .array(let elements): elements.isEmpty
        case .object(let fields): fields.allSatisfy(\.value.isEmpty)
        }
    }

    /// The keys of these maps are the user's, and so are their empty values.
    private static let freeMaps: Set<String> = ["Config", "Meta", "NodeMeta", "ServiceMeta", "Header", "Arguments"]

    /// Both Consul and Serai refuse the fields of other versions, even empty ones.
    public var withoutEmptyFields: JSONValue {
        switch self {
        case .array(let elements): .array(elements.map(\.withoutEmptyFields))
        case .object(let fields):
            .object(
                fields.compactMap { field in
                    if Self.freeMaps.contains(field.name) { return field.value.fields.isEmpty ? nil : field }
                    let value: JSONValue = field.value.withoutEmptyFields
                    return value == .object([]) || (value.fields.isEmpty && value.isEmpty)
                        ? nil : Field(name: field.name, value: value)
                })
        case .null, .bool, .number, .string: self
        }
    }

    public func without(_ names: String...) -> JSONValue {
        guard case .object(let fields) = self else { return self }
        return .object(fields.filter { !names.contains($0.name) })
    }
}
