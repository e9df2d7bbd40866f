import JSON

/// The fields of an object of Consul's API, in Go's order. Type checks, the stored form, filters and the keys of
/// configuration files are all made from this list.
public struct ObjectShape: Sendable {
    /// The type's name in Go, which errors contain.
    public let goType: String
    public let fields: [Field]

    public struct Field: Sendable {
        public enum Kind: Sendable {
            case text
            case integer
            case flag
            /// An object whose keys are defined elsewhere.
            case settings
            case object(ObjectShape)
            case objects(ObjectShape)
        }

        /// Where a field departs from the rule.
        public enum Trait: Sendable {
            /// Go writes the field even if it is empty. Other empty fields are left out.
            case always
            /// With `always`: only the catalog shows the empty field, an agent does not.
            case notInAgentAPI
            /// Configuration files can't set the field.
            case notInFiles
            /// A value of any type is accepted.
            case unchecked
            /// The fields within it are stored in the order and spelling in which they were written.
            case storedAsWritten
        }

        public let name: String
        public let kind: Kind
        public let traits: [Trait]

        /// The name in configuration files: `DestinationServiceID` is `destination_service_id`.
        public var snakeCaseName: String {
            let letters = zip("A" + self.name, self.name).map { $0.isLowercase && $1.isUppercase ? "_\($1)" : "\($1)" }
            return letters.joined().lowercased()
        }

        /// What Go writes for the field when it is not set.
        var empty: JSONValue {
            switch self.kind {
            case .text: .string("")
            case .integer: .number("0")
            case .flag: .bool(false)
            case .settings, .objects: .null
            case .object: .object([])
            }
        }
    }
}

extension ObjectShape {
    /// Blocks are stored as JSON, and Go clients decode them into structs. A value of the wrong type would make them fail
    /// at every response that contains the service.
    /// - Throws: `JSONError` with the field's name.
    func checkTypes(_ written: JSONFields) throws(JSONError) {
        for field in self.fields where !field.traits.contains(.unchecked) {
            switch field.kind {
            case .text: _ = try written.string(field.name)
            case .flag: _ = try written.bool(field.name)
            case .settings: _ = try written.entries(field.name, type: "map[string]interface {}")
            case .integer:
                // Negative numbers pass, because the validation decides which ports are allowed.
                guard let value = written[field.name] else { continue }
                guard case .number(let text) = value, Int64(text) != nil else {
                    throw written.mismatch(value, field.name, "int")
                }
            case .object(let shape):
                if let object = try written.object(field.name, type: shape.goType) { try shape.checkTypes(object) }
            case .objects(let shape):
                for object in try written.objects(field.name, type: shape.goType) ?? [] { try shape.checkTypes(object) }
            }
        }
    }

    /// The form that `CanonicalJSON` describes. A value that is no object stays as it is.
    /// - Parameter defaults: by name, for fields that Go always writes, in place of their empty values.
    func canonical(_ value: JSONValue, defaults: [String: JSONValue] = [:]) -> JSONValue {
        guard case .object(let written) = value else { return value }
        var rest = CanonicalJSON.order(written, by: self.fields.map(\.name))[...]
        var known: [JSONValue.Field] = []
        for field in self.fields {
            if rest.first?.name == field.name, let value = rest.popFirst()?.value {
                known.append(.init(name: field.name, value: field.canonical(value, defaults: defaults)))
            } else if field.traits.contains(.always) {
                known.append(.init(name: field.name, value: defaults[field.name] ?? field.empty))
            }
        }
        return .object(known + rest)
    }

    /// A stored object as an agent shows it.
    public func inAgentAPI(_ value: JSONValue) -> JSONValue {
        guard case .object(let stored) = value else { return value }
        return .object(
            stored.compactMap { stored in
                guard let field = self.fields.first(where: { $0.name == stored.name }) else { return stored }
                if field.traits.contains(.notInAgentAPI), stored.value == field.empty { return nil }
                return .init(name: field.name, value: field.mappingObjects(in: stored.value) { $0.inAgentAPI($1) })
            })
    }
}

extension ObjectShape.Field {
    fileprivate func canonical(_ value: JSONValue, defaults: [String: JSONValue]) -> JSONValue {
        if self.traits.contains(.storedAsWritten) { return value }
        return self.mappingObjects(in: value) { $0.canonical($1, defaults: defaults) }
    }

    /// Transforms the object, or each of the objects, that the field's value consists of.
    fileprivate func mappingObjects(in value: JSONValue, _ transform: (ObjectShape, JSONValue) -> JSONValue)
        -> JSONValue
    {
        switch (self.kind, value) {
        case (.object(let shape), _): transform(shape, value)
        case (.objects(let shape), .array(let elements)): .array(elements.map { transform(shape, $0) })
        default: value
        }
    }
}
