import PersistentMap
import Units

extension Registry {
    /// The names of nodes, in lower case, that were added, removed or changed between the two states, or whose services or
    /// checks were. Some others are among them. The order of the states does not matter.
    public func changedNodes(since other: Registry) -> Set<String> {
        var names: Set<String> = []
        // A node has many services and checks, and they follow one another.
        var last = ""
        func add(_ name: String) {
            if name == last { return }
            last = name
            names.insert(name.asciiLowercased)
        }
        for (one, other) in [(self, other), (other, self)] {
            one.nodes.rows.forEach(notSharedWith: other.nodes.rows) { add($1.row.name) }
            one.services.rows.forEach(notSharedWith: other.services.rows) { add($1.row.node) }
            one.checks.rows.forEach(notSharedWith: other.checks.rows) { add($1.row.node) }
        }
        return names
    }
}
