import Units

/// A list whose changes can be followed, with the fields that identify its rows.
public enum ListKind: Sendable, Equatable {
    case keys
    case nodes
    /// The response is an object of names and tags, not a list.
    case serviceNames
    case instances
    case health
    case checks
    case sessions
    /// The newest changes. A row is deleted when newer ones take its place.
    case journal

    /// False for parameters with which the response has only names or bytes.
    func hasRows(with query: Query) -> Bool { self != .keys || !query.has("keys") && !query.has("raw") }

    /// The fields that identify a row, each with its path.
    private var identity: [(name: String, path: [String])] {
        switch self {
        case .keys: [("Key", ["Key"])]
        case .nodes: [("Node", ["Node"])]
        case .serviceNames: [("Name", ["Name"])]
        case .instances: [("Node", ["Node"]), ("ServiceID", ["ServiceID"])]
        case .health: [("Node", ["Node", "Node"]), ("ServiceID", ["Service", "ID"])]
        case .checks: [("Node", ["Node"]), ("CheckID", ["CheckID"])]
        case .sessions, .journal: [("ID", ["ID"])]
        }
    }

    /// Returns the rows in a response, each with an object that identifies it. Nil for another format.
    func rows(of answer: JSONValue) -> [(identity: JSONValue, row: JSONValue)]? {
        let rows: [JSONValue]
        switch (self, answer) {
        case (_, .null): rows = []
        case (.serviceNames, .object(let fields)):
            rows = fields.map {
                .object([.init(name: "Name", value: .string($0.name)), .init(name: "Tags", value: $0.value)])
            }
        case (_, .array(let list)): rows = list
        default: return nil
        }
        return rows.map { row in
            let fields = self.identity.map { JSONValue.Field(name: $0.name, value: row.found(by: $0.path)) }
            return (.object(fields), row)
        }
    }
}

extension JSONValue {
    fileprivate func found(by path: [String]) -> JSONValue {
        path.reduce(self) { value, name in
            guard case .object(let fields) = value else { return .null }
            return fields.first { $0.name == name }?.value ?? .null
        }
    }
}
