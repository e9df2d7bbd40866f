import APIModel
import Filter
import JSON

extension FilterSchema<JSONValue> {
    /// The `Proxy` block of a registration. Filters read only the fields that they name, so the block stays JSON.
    static let proxy = FilterSchema(shape: ProxyBlock.shape)

    fileprivate init(shape: ObjectShape) {
        let fields = shape.fields.compactMap { field in FilterField<JSONValue>.of(field).map { (field.name, $0) } }
        self.init(Dictionary(fields) { first, _ in first })
    }
}

extension FilterField<JSONValue> {
    /// Nil for settings, whose values have no fixed type.
    fileprivate static func of(_ field: ObjectShape.Field) -> Self? {
        let name = field.name
        let value: @Sendable (JSONValue) -> JSONValue = { object in
            guard case .object(let fields) = object else { return .null }
            return fields.first { $0.name == name }?.value ?? .null
        }
        switch field.kind {
        case .text: return .string { value($0).text ?? "" }
        case .integer: return .integer { if case .number(let text) = value($0) { Int64(text) ?? 0 } else { 0 } }
        case .flag: return .boolean { value($0) == .bool(true) }
        case .settings: return nil
        case .object(let shape): return .object({ value($0) }, FilterSchema<JSONValue>(shape: shape))
        case .objects(let shape): return .objects({ value($0).elements }, FilterSchema<JSONValue>(shape: shape))
        }
    }
}
