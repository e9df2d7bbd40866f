// For blocks whose keys are defined elsewhere, such as Envoy's settings in a service's registration.

extension JSONValue {
    /// The fields of an object by their names; the last one of a name counts. Empty for any other value.
    public var fields: [String: JSONValue] {
        guard case .object(let fields) = self else { return [:] }
        return Dictionary(fields.map { ($0.name, $0.value) }) { _, last in last }
    }

    /// The elements of an array; empty for any other value.
    public var elements: [JSONValue] { if case .array(let elements) = self { elements } else { [] } }

    /// Nil for anything but a string.
    public var text: String? { if case .string(let text) = self { text } else { nil } }

    /// Nil for anything but a whole number that fits. `5.0` is a whole number.
    public var integer: Int64? {
        guard case .number(let text) = self else { return nil }
        return Int64(text) ?? Double(text).flatMap { Int64(exactly: $0) }
    }

    /// An object of these fields, in order of their names.
    public init(_ fields: [String: JSONValue]) {
        self = .object(fields.sorted { $0.key < $1.key }.map { Field(name: $0.key, value: $0.value) })
    }
}

/// Allows values inside of `Codable` types. The spelling of numbers is lost: `5.0` becomes `5`.
extension JSONValue: Codable {
    public init(from decoder: any Decoder) throws {
        let container = try decoder.singleValueContainer()
        if container.decodeNil() {
            self = .null
        } else if let value = try? container.decode(Bool.self) {
            self = .bool(value)
        } else if let value = try? container.decode(Int64.self) {
            self = .number(String(value))
        } else if let value = try? container.decode(Double.self) {
            self = .number(String(value))
        } else if let value = try? container.decode(String.self) {
            self = .string(value)
        } else if let value = try? container.decode([JSONValue].self) {
            self = .array(value)
        } else {
            self.init(try container.decode([String: JSONValue].self))
        }
    }

    public func encode(to encoder: any Encoder) throws {
        var container = encoder.singleValueContainer()
        switch self {
        case .null: try container.encodeNil()
        case .bool(let value): try container.encode(value)
        case .number(let text):
            if let value = self.integer { try container.encode(value) } else { try container.encode(Double(text)) }
        case .string(let value): try container.encode(value)
        case .array(let value): try container.encode(value)
        case .object: try container.encode(self.fields)
        }
    }
}
