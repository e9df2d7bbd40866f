import PersistentMap
import Units

extension Registry {
    /// The names of nodes, in lower case, that were added, removed or changed between the two states, or whose services or
    /// checks were. The order of the states does not matter.
    public func changedNodes(since other: Registry) -> Set<String> {
        var names: Set<String> = []
        // A node has many services and checks, and they follow one another.
        var last = ""
        func add<Row>(_ one: HashedTable<ByteKey, Row>, _ other: HashedTable<ByteKey, Row>, _ node: (Row) -> String) {
            one.rows.forEachDifference(
                from: other.rows, isSame: { $0.hash == $1.hash },
                { _, old, new in
                    guard let name = (new ?? old).map({ node($0.row) }), name != last else { return }
                    last = name
                    names.insert(name.asciiLowercased)
                })
        }
        add(self.nodes, other.nodes) { $0.name }
        add(self.services, other.services) { $0.node }
        add(self.checks, other.checks) { $0.node }
        return names
    }
}
