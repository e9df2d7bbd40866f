import Units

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

// Consul's clients send all fields of their version. So on Consul's routes, an unknown field counts only if it has a value.
extension JSONValue {
    /// The names of the other fields that are set, in an object or in the objects of a list.
    public func setFields(besides known: [String]) -> [String] {
        guard case .object(let fields) = self else { return self.elements.flatMap { $0.setFields(besides: known) } }
        return fields.filter { field in
            !known.contains { equalsIgnoringCase(field.name.utf8, $0.utf8) } && !field.value.isUnset
        }.map(\.name)
    }

    public func refuseSetFields(besides known: [String]) throws(JSONError) {
        if let name = self.setFields(besides: known).first { throw JSONError("json: unknown field \"\(name)\"") }
    }
}
