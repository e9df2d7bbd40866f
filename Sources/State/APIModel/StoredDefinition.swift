import Units

/// A definition on an agent's disk: one key for each property whose value is not the default. A missing key gives the
/// default, so files of older versions can be read. Unknown keys of newer versions are ignored.
public struct StoredDefinition<Definition: APIDefinition>: Codable {
    public var definition: Definition

    public init(_ definition: Definition) { self.definition = definition }

    public func encode(to encoder: any Encoder) throws {
        var container = encoder.container(keyedBy: FieldName.self)
        for field in Definition.fields {
            for property in field.stored { try property.encode(self.definition, &container) }
        }
    }

    public init(from decoder: any Decoder) throws {
        let container = try decoder.container(keyedBy: FieldName.self)
        self.definition = Definition()
        for field in Definition.fields {
            for property in field.stored { try property.decode(&self.definition, container) }
        }
    }
}

/// Ties a key on disk to a property.
struct StoredProperty<Definition: APIDefinition>: Sendable {
    let encode: @Sendable (Definition, inout KeyedEncodingContainer<FieldName>) throws -> Void
    let decode: @Sendable (inout Definition, KeyedDecodingContainer<FieldName>) throws -> Void

    init<Value: Codable & Equatable & Sendable>(
        _ key: String, _ property: any WritableKeyPath<Definition, Value> & Sendable
    ) {
        self.init(key, get: { $0[keyPath: property] }, set: { $0[keyPath: property] = $1 })
    }

    /// A duration is stored in nanoseconds, and its key ends with `_ns`.
    init(_ key: String, time property: any WritableKeyPath<Definition, Nanoseconds> & Sendable) {
        self.init(
            key + "_ns", get: { $0[keyPath: property].rawValue }, set: { $0[keyPath: property] = Nanoseconds($1) })
    }

    private init<Value: Codable & Equatable & Sendable>(
        _ key: String, get: @escaping @Sendable (Definition) -> Value,
        set: @escaping @Sendable (inout Definition, Value) -> Void
    ) {
        let (key, standard) = (FieldName(stringValue: key), get(Definition()))
        self.encode = { definition, container in
            let value = get(definition)
            if value != standard { try container.encode(value, forKey: key) }
        }
        self.decode = { definition, container in
            if let value = try container.decodeIfPresent(Value.self, forKey: key) { set(&definition, value) }
        }
    }
}
