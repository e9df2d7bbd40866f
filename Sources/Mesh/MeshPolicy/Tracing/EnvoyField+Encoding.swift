import JSON

/// Encodes what `EnvoyJSONReader` has returned, by "Encoding" in Protobuf's documentation. Equal values have equal bytes.
enum EnvoyEncoding {
    static func message(_ fields: [String: JSONValue], _ shape: [EnvoyField]) -> [UInt8] {
        shape.flatMap { field -> [UInt8] in fields[field.name].map { Self.field(field.number, $0, field.shape) } ?? [] }
    }

    static func field(_ number: UInt64, _ value: JSONValue, _ shape: EnvoyField.Shape) -> [UInt8] {
        switch shape {
        case .text: return Self.bytes(number, Array((value.text ?? "").utf8))
        case .flag: return Self.varint(number << 3) + [value == .bool(true) ? 1 : 0]
        case .count: return Self.varint(number << 3) + Self.varint(UInt64(exactly: value.decimal ?? 0) ?? 0)
        case .percent: return Self.double(number, value.decimal ?? 0)
        case .wrapped(let inner): return Self.bytes(number, Self.field(1, value, inner))
        case .message(let fields): return Self.bytes(number, Self.message(value.fields, fields))
        case .list(let fields): return value.elements.flatMap { Self.field(number, $0, .message(fields)) }
        case .provider: return Self.bytes(number, Self.provider(value.fields))
        case .duration, .anything: return []  // They occur only within providers, which are not encoded by numbers.
        }
    }

    /// `Tracing.Http`, from `TraceProvider.forListeners`.
    private static func provider(_ fields: [String: JSONValue]) -> [UInt8] {
        let config: [String: JSONValue] = fields["typed_config"]?.fields ?? [:]
        let typed: [UInt8] =
            Self.field(1, config["type_url"] ?? .null, .text) + Self.bytes(2, Self.object(config["value"] ?? .null))
        let any: [UInt8] = Self.field(1, config["@type"] ?? .null, .text) + Self.bytes(2, typed)
        return Self.field(1, fields["name"] ?? .null, .text) + Self.bytes(3, any)
    }

    /// `google.protobuf.Struct`.
    static func object(_ object: JSONValue) -> [UInt8] {
        object.fields.sorted { $0.key < $1.key }.flatMap { name, value -> [UInt8] in
            Self.bytes(1, Self.bytes(1, Array(name.utf8)) + Self.bytes(2, Self.value(value)))
        }
    }

    /// `google.protobuf.Value`.
    private static func value(_ value: JSONValue) -> [UInt8] {
        switch value {
        case .null: Self.field(1, .bool(false), .flag)
        case .number: Self.double(2, value.decimal ?? 0)
        case .string: Self.field(3, value, .text)
        case .bool: Self.field(4, value, .flag)
        case .object: Self.bytes(5, Self.object(value))
        case .array(let elements): Self.bytes(6, elements.flatMap { Self.bytes(1, Self.value($0)) })
        }
    }

    private static func double(_ number: UInt64, _ value: Double) -> [UInt8] {
        let bytes: [UInt8] = (0..<8).map { (place: Int) in UInt8(truncatingIfNeeded: value.bitPattern >> (8 * place)) }
        return Self.varint(number << 3 | 1) + bytes
    }

    static func bytes(_ number: UInt64, _ content: [UInt8]) -> [UInt8] {
        Self.varint(number << 3 | 2) + Self.varint(UInt64(content.count)) + content
    }

    private static func varint(_ number: UInt64) -> [UInt8] {
        number < 0x80 ? [UInt8(number)] : [UInt8(number & 0x7f) | 0x80] + Self.varint(number >> 7)
    }
}
