import JSON

extension JSONValue {
    /// True for what a program sends for a field that it has not filled in. That includes Go's zero duration and time.
    public var isUnset: Bool {
        switch self {
        case .null: true
        case .bool(let flag): !flag
        case .number(let text): text == "0"
        case .string(let text): text.isEmpty || text == "0s" || text == "0001-01-01T00:00:00Z"
        case .array(let items): items.allSatisfy(\.isUnset)
        case .object(let fields): fields.allSatisfy(\.value.isUnset)
        }
    }
}
