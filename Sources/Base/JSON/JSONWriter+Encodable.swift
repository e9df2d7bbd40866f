import Units

extension JSONWriter {
    /// Writes a value whose `Codable` conformance the compiler has made. Fields have the order of their declaration,
    /// and nil ones are left out. A `Dictionary` has no order: use `JSONMap`.
    public mutating func encode(_ value: some Encodable) {
        let encoder = OrderedEncoder()
        swap(&self, &encoder.writer)
        encoder.encode(value)
        swap(&self, &encoder.writer)
    }
}

/// An object whose keys are data. It is written in the order of `pairs`, and read in the order of the keys.
public struct JSONMap<Value: Codable & Sendable>: Codable, Sendable {
    public var pairs: [(key: String, value: Value)]

    public init(_ pairs: [(String, Value)]) { self.pairs = pairs.map { (key: $0, value: $1) } }

    public init(sorting map: [String: Value]) { self.pairs = map.sorted { $0.key < $1.key } }

    public init(from decoder: any Decoder) throws { self.init(sorting: try [String: Value](from: decoder)) }

    /// Of two equal keys, the first counts.
    public var dictionary: [String: Value] { Dictionary(self.pairs.map { ($0.key, $0.value) }) { first, _ in first } }

    /// Searches all pairs.
    public subscript(key: String) -> Value? { self.pairs.first { $0.key == key }?.value }

    public func encode(to encoder: any Encoder) throws {
        guard let ordered = encoder as? OrderedEncoder else { return try self.dictionary.encode(to: encoder) }
        ordered.open("{", closedBy: "}")
        for (key, value) in self.pairs { ordered.encode(value, named: key) }
    }
}

/// A value in a `Codable` type that `JSONWriter` writes in a special way, such as stored JSON, bytes or `null`.
public struct JSONPiece: Codable, Sendable {
    private let write: @Sendable (inout JSONWriter) -> Void

    public init(_ write: @escaping @Sendable (inout JSONWriter) -> Void) { self.write = write }

    public init(from decoder: any Decoder) throws {
        let value = try JSONValue(from: decoder)
        self.write = { $0.value(value) }
    }

    public var value: JSONValue {
        var writer = JSONWriter()
        self.write(&writer)
        return (try? JSONValue.parse(writer.bytes(), maximumDepth: JSONLimit.answerDepth)) ?? .null
    }

    public func encode(to encoder: any Encoder) throws {
        guard let ordered = encoder as? OrderedEncoder else { return try self.value.encode(to: encoder) }
        self.write(&ordered.writer)
    }
}

/// Passes each value on to a writer as it arrives.
private final class OrderedEncoder: Encoder, SingleValueEncodingContainer, UnkeyedEncodingContainer {
    var writer = JSONWriter(capacity: 0)
    /// The bracket that ends the present value. Nil if that is no object and no array.
    private var closing: UInt8?

    var codingPath: [any CodingKey] { [] }
    var userInfo: [CodingUserInfoKey: Any] { [:] }
    var count: Int { 0 }

    func open(_ bracket: Unicode.Scalar, closedBy closing: Unicode.Scalar) {
        self.writer.open(UInt8(ascii: bracket))
        self.closing = UInt8(ascii: closing)
    }

    func container<Key: CodingKey>(keyedBy: Key.Type) -> KeyedEncodingContainer<Key> {
        self.open("{", closedBy: "}")
        return KeyedEncodingContainer(Fields<Key>(encoder: self))
    }

    func unkeyedContainer() -> any UnkeyedEncodingContainer {
        self.open("[", closedBy: "]")
        return self
    }

    func singleValueContainer() -> any SingleValueEncodingContainer { self }

    func encodeNil() { self.writer.null() }
    func encode(_ value: Bool) { self.writer.bool(value) }
    func encode(_ value: String) { self.writer.string(value) }
    func encode(_ value: Double) { self.writer.number(value) }
    func encode(_ value: Float) { self.writer.number(Double(value)) }

    func encode(_ value: some BinaryInteger & Encodable) {
        if value < 0 { self.writer.number(Int(clamping: value)) } else { self.writer.number(UInt64(clamping: value)) }
    }

    func encode(_ value: some Encodable) {
        if self.writer.isTooLarge { return }
        let outer: UInt8? = self.closing
        self.closing = nil
        // Only this encoder could make the compiler's code throw.
        try? value.encode(to: self)
        if let closing { self.writer.close(closing) }
        self.closing = outer
    }

    func encode(_ value: some Encodable, named name: String) { self.named(name).encode(value) }

    private func named(_ name: String) -> OrderedEncoder {
        self.writer.key(text: name)
        return self
    }

    func nestedContainer<Key: CodingKey>(keyedBy keys: Key.Type) -> KeyedEncodingContainer<Key> {
        self.superEncoder().container(keyedBy: keys)
    }

    func nestedUnkeyedContainer() -> any UnkeyedEncodingContainer { self.superEncoder().unkeyedContainer() }

    /// Nothing would tell where such a nested value ends.
    func superEncoder() -> any Encoder {
        invariant(false, "JSONWriter encodes no subclasses and no enums without raw values")
        return self
    }

    private struct Fields<Key: CodingKey>: KeyedEncodingContainerProtocol {
        let encoder: OrderedEncoder
        var codingPath: [any CodingKey] { [] }

        func encodeNil(forKey key: Key) { self.encoder.encode(Bool?.none, named: key.stringValue) }
        func encode(_ value: some Encodable, forKey key: Key) { self.encoder.encode(value, named: key.stringValue) }

        // These only skip the way through the value's own `encode`.
        func encode(_ value: String, forKey key: Key) { self.encoder.named(key.stringValue).encode(value) }
        func encode(_ value: Bool, forKey key: Key) { self.encoder.named(key.stringValue).encode(value) }
        func encode(_ value: Int, forKey key: Key) { self.encoder.named(key.stringValue).writer.number(value) }
        func encode(_ value: UInt64, forKey key: Key) { self.encoder.named(key.stringValue).writer.number(value) }

        func nestedUnkeyedContainer(forKey: Key) -> any UnkeyedEncodingContainer {
            self.encoder.nestedUnkeyedContainer()
        }
        func superEncoder() -> any Encoder { self.encoder.superEncoder() }
        func superEncoder(forKey: Key) -> any Encoder { self.encoder.superEncoder() }

        func nestedContainer<Inner>(keyedBy keys: Inner.Type, forKey: Key) -> KeyedEncodingContainer<Inner> {
            self.encoder.nestedContainer(keyedBy: keys)
        }
    }
}
