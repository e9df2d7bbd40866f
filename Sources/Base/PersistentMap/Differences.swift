extension PersistentMap {
    /// Visits the keys that were added, removed or changed since `earlier`, in ascending order. Nodes that both maps share are
    /// skipped. So if one is a copy of the other, the time depends on the changes between them and not on the size.
    /// - Parameter isSame: compares the two values of a key. It is not asked about values in shared nodes.
    @inlinable
    public func forEachDifference(
        from earlier: PersistentMap, isSame: (Value, Value) -> Bool, _ body: (Key, _ old: Value?, _ new: Value?) -> Void
    ) {
        let (olds, news): ([MapNode<Key, Value>], [MapNode<Key, Value>]) = earlier.root.unsharedLeaves(self.root)
        var (oldLeaf, oldSlot, newLeaf, newSlot): (Int, Int, Int, Int) = (0, 0, 0, 0)
        while oldLeaf < olds.count || newLeaf < news.count {
            let (hasOld, hasNew): (Bool, Bool) = (oldLeaf < olds.count, newLeaf < news.count)
            if hasOld, oldSlot == olds[oldLeaf].keys.count {
                (oldLeaf, oldSlot) = (oldLeaf + 1, 0)
            } else if hasNew, newSlot == news[newLeaf].keys.count {
                (newLeaf, newSlot) = (newLeaf + 1, 0)
            } else if hasOld, hasNew, olds[oldLeaf].keys[oldSlot] == news[newLeaf].keys[newSlot] {
                if !isSame(olds[oldLeaf].values[oldSlot], news[newLeaf].values[newSlot]) {
                    body(news[newLeaf].keys[newSlot], olds[oldLeaf].values[oldSlot], news[newLeaf].values[newSlot])
                }
                (oldSlot, newSlot) = (oldSlot + 1, newSlot + 1)
            } else if hasOld, !hasNew || olds[oldLeaf].keys[oldSlot] < news[newLeaf].keys[newSlot] {
                body(olds[oldLeaf].keys[oldSlot], olds[oldLeaf].values[oldSlot], nil)
                oldSlot += 1
            } else {
                body(news[newLeaf].keys[newSlot], nil, news[newLeaf].values[newSlot])
                newSlot += 1
            }
        }
    }
}

extension MapNode {
    /// Zero for a leaf.
    @inlinable var height: Int { self.children.first.map { $0.height + 1 } ?? 0 }

    /// The leaves that only one of the two trees has, in order. A shared node has the same height in both.
    @inlinable
    func unsharedLeaves(_ other: MapNode) -> (own: [MapNode], others: [MapNode]) {
        var (own, others): ([MapNode], [MapNode]) = ([self], [other])
        var (ownHeight, otherHeight): (Int, Int) = (self.height, other.height)
        while true {
            if ownHeight == otherHeight {
                let shared: Set<ObjectIdentifier> = Set(own.lazy.map { ObjectIdentifier($0) })
                    .intersection(others.lazy.map { ObjectIdentifier($0) })
                own.removeAll { shared.contains(ObjectIdentifier($0)) }
                others.removeAll { shared.contains(ObjectIdentifier($0)) }
            }
            let height: Int = max(ownHeight, otherHeight)
            if height == 0 { return (own, others) }
            if ownHeight == height { (own, ownHeight) = (own.flatMap { $0.children }, height - 1) }
            if otherHeight == height { (others, otherHeight) = (others.flatMap { $0.children }, height - 1) }
        }
    }
}
