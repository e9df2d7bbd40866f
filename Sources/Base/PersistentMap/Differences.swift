extension PersistentMap {
    /// Visits everything that is new or different in this map, and some entries that are not. `other` is an earlier or later
    /// copy. Nodes that both share are skipped, so the time depends on the changes between them and not on the size.
    /// To find entries that were removed from this map, call `forEach` on `other`.
    @inlinable
    public func forEach(notSharedWith other: PersistentMap, _ body: (Key, Value) -> Void) {
        self.root.forEach(notBelow: other.root, body)
    }
}

extension MapNode {
    @inlinable
    func forEach(notBelow root: MapNode, _ body: (Key, Value) -> Void) {
        if self.isBelow(root) { return }
        for slot in self.values.indices { body(self.keys[slot], self.values[slot]) }
        for child in self.children { child.forEach(notBelow: root, body) }
    }

    /// True if this node belongs to the tree of `root`. There it can only be on the way to its first key.
    @inlinable
    func isBelow(_ root: MapNode) -> Bool {
        var leaf = self
        while let child = leaf.children.first { leaf = child }
        guard let key = leaf.keys.first else { return self === root }
        var node = root
        while node !== self {
            if node.isLeaf { return false }
            node = node.children[node.childSlot(key)]
        }
        return true
    }
}
