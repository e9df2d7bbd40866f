import APIModel
import Units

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
