import JSON

/// Reads a stored object one field at a time. It knows which fields nobody has taken, so none is dropped in silence.
public struct FieldReader<Object: APIObject> {
    /// Where the object is, for messages. It ends with a dot.
    public let path: String
    /// The fields that were not taken, by their names as they are stored.
    public private(set) var rest: [String: JSONValue]

    public init(_ value: JSONValue, at path: String) { (self.rest, self.path) = (value.fields, path) }

    /// The path of a field, for messages.
    public func path(of property: PartialKeyPath<Object>) -> String { self.path + Object.name(of: property) }

    /// The empty value if the field is missing, or was taken before.
    public mutating func take<Value>(_ property: KeyPath<Object, Value>) -> Value {
        var object = Object()
        if let field = Object.field(property) { field.read(&object, self.take(field.shape.name)) }
        return object[keyPath: property]
    }

    public mutating func object<Part: APIObject>(_ property: KeyPath<Object, Part>) -> FieldReader<Part> {
        FieldReader<Part>(self.take(Object.name(of: property)), at: self.path(of: property) + ".")
    }

    /// Nil if the field is set and no list.
    public mutating func objects<Part: APIObject>(_ property: KeyPath<Object, [Part]>) -> [FieldReader<Part>]? {
        let (value, path) = (self.take(Object.name(of: property)), self.path(of: property))
        guard value.isNull || value.kind == "array" else { return nil }
        return value.elements.enumerated().map { FieldReader<Part>($1, at: "\(path)[\($0)].") }
    }

    /// Takes a field only if it has this text.
    public mutating func skip(_ name: String, if text: String) {
        let value = self.take(name)
        if value != .string(text) { self.rest[name] = value }
    }

    /// Null if the field is missing. Older versions stored some names as they were written, such as `outbound_listener_port`.
    mutating func take(_ name: String) -> JSONValue {
        if let value = self.rest.removeValue(forKey: name) { return value }
        let written = self.rest.keys.filter { CanonicalJSON.isSame($0, name) }.min()
        return written.flatMap { self.rest.removeValue(forKey: $0) } ?? .null
    }
}
