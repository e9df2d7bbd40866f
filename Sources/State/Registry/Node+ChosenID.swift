import PersistentMap
import Units

// An agent's id belongs to its key, so nobody can choose it. `node_id` is text in the node's meta, which the API shows in place of
// that id. No command and no permission depends on it.
extension Node {
    public static let chosenIDKey: String = "serai-node-id"

    /// Nil for a node without an agent: a program may have copied its meta. No node can show the own id of another agent.
    public var chosenID: String? {
        guard let id = self.meta[Self.chosenIDKey], NodeID.isForeign(uuid: id), NodeID(uuid: self.id) != nil else {
            return nil
        }
        return id
    }

    /// The id in responses and filters.
    public var shownID: String { self.chosenID ?? self.id }
}

extension Registry {
    /// The own ids of nodes by their chosen ones. A chosen id that names several nodes is left out. This reads all nodes.
    public var idsByChosenID: [String: String] {
        var owners: [String: [String]] = [:]
        self.nodes.forEach { _, node in
            if let chosen = node.chosenID { owners[chosen, default: []].append(node.id) }
        }
        return owners.filter { $0.value.count == 1 && !self.nodesByID.contains(foldedKey($0.key)) }.mapValues { $0[0] }
    }

    /// The own id of the node that has chosen `id`, or else `id`.
    public func ownID(for id: String) -> String { self.idsByChosenID[id.asciiLowercased] ?? id }
}
