import JSON

/// An object of Consul's API as a struct. A field that is not set has its empty value, as in Go.
///
/// Reading never fails, because released versions have stored what they did not check. A value of the wrong type is read
/// as an empty one.
public protocol APIObject: Sendable, Equatable, Decodable {
    /// The type's name in Go.
    static var goType: String { get }
    /// In Go's order, which is also the stored one.
    static var fields: [APIField<Self>] { get }
    init()
}

extension APIObject {
    public static var shape: ObjectShape { ObjectShape(goType: self.goType, fields: self.fields.map(\.shape)) }

    /// The name of a property in JSON.
    public static func name(of property: PartialKeyPath<Self>) -> String { self.field(property)?.shape.name ?? "" }

    static func field(_ property: PartialKeyPath<Self>) -> APIField<Self>? {
        self.fields.first { $0.property == property }
    }

    public init(json: JSONValue) {
        self.init()
        var reader = FieldReader<Self>(json, at: "")
        for field in Self.fields { field.read(&self, reader.take(field.shape.name)) }
    }

    /// For the clients of the API.
    public init(from decoder: any Decoder) throws {
        self.init()
        let container = try decoder.container(keyedBy: FieldName.self)
        for field in Self.fields { field.decode(&self, container) }
    }

    /// Decodes one field, and leaves the others empty.
    public init(from decoder: any Decoder, only property: PartialKeyPath<Self>) throws {
        self.init()
        Self.field(property)?.decode(&self, try decoder.container(keyedBy: FieldName.self))
    }

    /// In the canonical form.
    public var json: JSONValue {
        Self.shape.canonical(.object(Self.fields.map { .init(name: $0.shape.name, value: $0.write(self)) }))
    }
}

/// Ties a field in JSON to a property.
public struct APIField<Object: Sendable>: Sendable {
    typealias Property<Value> = WritableKeyPath<Object, Value> & Sendable
    typealias Trait = ObjectShape.Field.Trait

    let shape: ObjectShape.Field
    let property: any PartialKeyPath<Object> & Sendable
    let read: @Sendable (inout Object, JSONValue) -> Void
    let write: @Sendable (Object) -> JSONValue
    fileprivate let decode: @Sendable (inout Object, KeyedDecodingContainer<FieldName>) -> Void

    private init<Value: Decodable & Sendable>(
        _ name: String, _ kind: ObjectShape.Field.Kind, _ traits: [Trait], _ property: any Property<Value>,
        read: @escaping @Sendable (JSONValue) -> Value, write: @escaping @Sendable (Value) -> JSONValue
    ) {
        self.shape = ObjectShape.Field(name: name, kind: kind, traits: traits)
        self.property = property
        self.read = { $0[keyPath: property] = read($1) }
        self.write = { write($0[keyPath: property]) }
        self.decode = { object, container in
            guard let value = try? container.decodeIfPresent(Value.self, forKey: FieldName(stringValue: name)) else {
                return
            }
            object[keyPath: property] = value
        }
    }

    static func text(_ name: String, _ property: any Property<String>, _ traits: Trait...) -> Self {
        Self(name, .text, traits, property, read: { $0.text ?? "" }, write: { .string($0) })
    }

    /// A number that was stored as text counts too.
    static func integer(_ name: String, _ property: any Property<Int>, _ traits: Trait...) -> Self {
        Self(
            name, .integer, traits, property,
            read: { value in value.integer.map { Int($0) } ?? value.text.flatMap { Int($0) } ?? 0 },
            write: { .number("\($0)") })
    }

    static func flag(_ name: String, _ property: any Property<Bool>, _ traits: Trait...) -> Self {
        Self(name, .flag, traits, property, read: { $0 == .bool(true) }, write: { .bool($0) })
    }

    static func settings(_ name: String, _ property: any Property<[String: JSONValue]>, _ traits: Trait...) -> Self {
        Self(name, .settings, traits, property, read: { $0.fields }, write: { JSONValue($0) })
    }

    static func object<Part: APIObject>(_ name: String, _ property: any Property<Part>, _ traits: Trait...) -> Self {
        Self(name, .object(Part.shape), traits, property, read: { Part(json: $0) }, write: { $0.json })
    }

    static func objects<Part: APIObject>(_ name: String, _ property: any Property<[Part]>, _ traits: Trait...) -> Self {
        Self(
            name, .objects(Part.shape), traits, property, read: { $0.elements.map { Part(json: $0) } },
            write: { .array($0.map(\.json)) })
    }
}

struct FieldName: CodingKey {
    let stringValue: String
    var intValue: Int? { nil }

    init(stringValue: String) { self.stringValue = stringValue }
    init?(intValue: Int) { nil }
}
