import JSON

/// A field of an answer that our clients don't read. Consul or a server of 0.6.0 may leave it out, or give it another type.
@propertyWrapper
struct WriteOnly<Value: Encodable & Sendable>: Codable, Sendable {
    var wrappedValue: Value?

    init(wrappedValue: Value?) { self.wrappedValue = wrappedValue }
    init(from decoder: any Decoder) {}
    func encode(to encoder: any Encoder) throws { try self.wrappedValue.encode(to: encoder) }
}

// The compiler's `Codable` code calls these.
extension KeyedDecodingContainer {
    func decode<Value>(_: WriteOnly<Value>.Type, forKey: Key) -> WriteOnly<Value> { WriteOnly(wrappedValue: nil) }
}

extension KeyedEncodingContainer {
    mutating func encode<Value>(_ field: WriteOnly<Value>, forKey key: Key) throws {
        try self.encodeIfPresent(field.wrappedValue, forKey: key)
    }

    /// Most fields are texts, and the container has a shorter way for those.
    mutating func encode(_ field: WriteOnly<String>, forKey key: Key) throws {
        if let text = field.wrappedValue { try self.encode(text, forKey: key) }
    }
}

extension Collection {
    /// For a field with Go's `omitempty`.
    var nilIfEmpty: Self? { self.isEmpty ? nil : self }
}

extension Bool {
    /// For a field with Go's `omitempty`.
    var nilIfFalse: Bool? { self ? true : nil }
}

extension JSONPiece {
    /// For a field that is `null` instead of missing.
    static func orNull(_ value: (some Encodable & Sendable)?) -> JSONPiece { JSONPiece { $0.encode(value) } }
}

/// Go writes this for a time that is not known.
let goZeroTime: String = "0001-01-01T00:00:00Z"
