import Filter
import HCL

// The field tables give the selectors of `?filter`.

extension ConfigEntry {
    /// - Parameter kind: nil for a list of all kinds, which has only the fields that they share.
    public static func filterSchema(of kind: Kind?) -> FilterSchema<ConfigEntry> {
        // A filter would tell about a key that the response hides.
        let shape: [EntryField] = (kind?.shape ?? EntryField.textMap("Meta")).filter { $0.name != "PrivateKey" }
        var selectors: [String: FilterField<ConfigEntry>] = shape.selectors { (entry: ConfigEntry) in entry.fields }
        selectors["Kind"] = .string { $0.kind.rawValue }
        selectors["Name"] = .string { $0.name }
        selectors["CreateIndex"] = .integer { Int64(clamping: $0.createIndex) }
        selectors["ModifyIndex"] = .integer { Int64(clamping: $0.modifyIndex) }
        return FilterSchema(selectors)
    }
}

extension [EntryField] {
    fileprivate func selectors<Row: Sendable>(
        in object: @escaping @Sendable (Row) -> EntryFields
    ) -> [String: FilterField<Row>] {
        var selectors: [String: FilterField<Row>] = [:]
        for field in self { selectors[field.name] = field.selector(in: object) }
        return selectors
    }

    fileprivate var schema: FilterSchema<EntryFields> {
        FilterSchema(self.selectors { (object: EntryFields) in object })
    }
}

extension EntryField {
    /// Nil for a type that no operator can compare.
    fileprivate func selector<Row: Sendable>(in object: @escaping @Sendable (Row) -> EntryFields) -> FilterField<Row>? {
        let name: String = self.name
        let isEmpty: @Sendable (Row) -> Bool = { object($0).object(name).isEmpty }
        switch self.shape {
        case .text, .duration, .signedDuration: return FilterField<Row>.string { object($0).text(name) }
        case .flag: return FilterField<Row>.boolean { object($0).flag(name) }
        case .integer: return FilterField<Row>.integer { Int64(object($0).integer(name) ?? 0) }
        case .decimal: return FilterField<Row>.number { object($0).decimal(name) }
        case .texts: return FilterField<Row>.strings { object($0).texts(name) }
        case .integers: return FilterField<Row>.strings { object($0).integers(name).map(\.description) }
        case .textMap, .settings: return FilterField<Row>.map({ object($0).textMap(name)[$1] }, isEmpty: isEmpty)
        case .object(let fields): return FilterField<Row>.object({ object($0).object(name) }, fields.schema)
        case .list(let fields): return FilterField<Row>.objects({ object($0).list(name) }, fields.schema)
        case .map(let fields):
            let part: @Sendable (Row, String) -> EntryFields? = { row, key in
                object(row).object(name).value[key].map { EntryFields($0) }
            }
            return FilterField<Row>.objectMap(part, isEmpty: isEmpty, fields.schema)
        case .anything: return nil
        }
    }
}
