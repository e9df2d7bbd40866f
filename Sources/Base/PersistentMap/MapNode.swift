/// A node of the B+ tree. A leaf has the same number of `values` and `keys` and no children. An inner node has one child more
/// than keys. `keys[i]` is larger than every key below `children[i]` and at most equal to every key below `children[i + 1]`.
///
/// `@unchecked Sendable` is correct because only a map with the single reference to a node changes it
/// (`isKnownUniquelyReferenced` checks this on the way down). A node that two maps share is copied first.
@usableFromInline
final class MapNode<Key: Comparable & Sendable, Value: Sendable>: @unchecked Sendable {
    // A node is changed only by the owner of its single reference, so the exclusivity check at each access is unnecessary.
    @exclusivity(unchecked) @usableFromInline var keys: [Key]
    @exclusivity(unchecked) @usableFromInline var values: [Value]
    @exclusivity(unchecked) @usableFromInline var children: [MapNode]

    @inlinable
    init(keys: [Key], values: [Value], children: [MapNode]) {
        self.keys = keys
        self.values = values
        self.children = children
    }

    @inlinable var isLeaf: Bool { self.children.isEmpty }

    /// The size that the limits apply to: the entries of a leaf or the children of an inner node.
    @inlinable var width: Int { self.children.isEmpty ? self.keys.count : self.children.count }

    /// The copy shares the arrays until one of them is changed.
    @inlinable
    func copy() -> MapNode {
        MapNode(keys: self.keys, values: self.values, children: self.children)
    }

    /// The first position whose key is not smaller than `key`.
    @inlinable
    func lowerSlot(_ key: Key) -> Int {
        var low = 0
        var high = self.keys.count
        while low < high {
            let middle = (low + high) >> 1
            if self.keys[middle] < key { low = middle + 1 } else { high = middle }
        }
        return low
    }

    /// The position of the child that contains `key`, or would contain it.
    @inlinable
    func childSlot(_ key: Key) -> Int {
        var low = 0
        var high = self.keys.count
        while low < high {
            let middle = (low + high) >> 1
            if key < self.keys[middle] { high = middle } else { low = middle + 1 }
        }
        return low
    }

    @inlinable
    func makeChildUnique(_ slot: Int) {
        if !isKnownUniquelyReferenced(&self.children[slot]) {
            self.children[slot] = self.children[slot].copy()
        }
    }
}

/// The result of a split for the parent node: the new right neighbour and its smallest key.
@usableFromInline
struct MapSplit<Key: Comparable & Sendable, Value: Sendable> {
    @usableFromInline var key: Key
    @usableFromInline var node: MapNode<Key, Value>

    @inlinable
    init(key: Key, node: MapNode<Key, Value>) {
        self.key = key
        self.node = node
    }
}

/// The largest number of entries or children of a node.
@inlinable var mapWidthLimit: Int { 32 }
/// A node with fewer entries or children is merged with a neighbour.
@inlinable var mapWidthFloor: Int { 8 }

extension MapNode {
    /// The caller must have the only reference to this node. Returns the replaced value, and a split if the parent must
    /// add a node.
    @inlinable
    func set(_ key: Key, _ value: Value) -> (replaced: Value?, split: MapSplit<Key, Value>?) {
        if self.children.isEmpty {
            let slot = self.lowerSlot(key)
            if slot < self.keys.count, self.keys[slot] == key {
                let old = self.values[slot]
                self.values[slot] = value
                return (old, nil)
            }
            self.keys.insert(key, at: slot)
            // An array doubles by itself. Leaves of large rows would then be half empty.
            if MemoryLayout<Value>.stride > 64 { self.values.reserveCapacity(self.values.count + 1) }
            self.values.insert(value, at: slot)
            if self.keys.count <= mapWidthLimit { return (nil, nil) }
            return (nil, self.splitLeaf(appended: slot == self.keys.count - 1))
        }
        let slot = self.childSlot(key)
        self.makeChildUnique(slot)
        let (replaced, split) = self.children[slot].set(key, value)
        guard let split else { return (replaced, nil) }
        self.keys.insert(split.key, at: slot)
        self.children.insert(split.node, at: slot + 1)
        if self.children.count <= mapWidthLimit { return (replaced, nil) }
        return (replaced, self.splitInner(appended: slot == self.children.count - 2))
    }

    /// If keys are appended in order, only the new key moves to the right node. The left node stays full.
    @inlinable
    func splitLeaf(appended: Bool) -> MapSplit<Key, Value> {
        let middle = appended ? self.keys.count - 1 : self.keys.count / 2
        let right = MapNode(keys: Array(self.keys[middle...]), values: Array(self.values[middle...]), children: [])
        self.keys = Array(self.keys[..<middle])
        self.values = Array(self.values[..<middle])
        return MapSplit(key: right.keys[0], node: right)
    }

    @inlinable
    func splitInner(appended: Bool) -> MapSplit<Key, Value> {
        let middle = appended ? self.children.count - 2 : self.children.count / 2
        let between = self.keys[middle - 1]
        let right = MapNode(keys: Array(self.keys[middle...]), values: [], children: Array(self.children[middle...]))
        self.keys = Array(self.keys[..<(middle - 1)])
        self.children = Array(self.children[..<middle])
        return MapSplit(key: between, node: right)
    }

    /// The caller must have the only reference to this node and must know that the key exists. (Looking it up first
    /// avoids copies when an absent key is removed.)
    @inlinable
    func remove(_ key: Key) -> Value? {
        if self.children.isEmpty {
            let slot = self.lowerSlot(key)
            guard slot < self.keys.count, self.keys[slot] == key else { return nil }
            self.keys.remove(at: slot)
            return self.values.remove(at: slot)
        }
        let slot = self.childSlot(key)
        self.makeChildUnique(slot)
        let old = self.children[slot].remove(key)
        if self.children[slot].width < mapWidthFloor, self.children.count > 1 {
            self.join(at: slot == 0 ? 0 : slot - 1)
        }
        return old
    }

    /// Removes `key` and the later keys below `high` in the same leaf. The caller must have the only reference to this node, and
    /// `key` must be below `high`.
    /// - Returns: the number of removed entries.
    @inlinable
    func removeRun(from key: Key, below high: Key?) -> Int {
        if self.children.isEmpty {
            let end: Int = high.map { self.lowerSlot($0) } ?? self.keys.count
            let run: Range<Int> = self.lowerSlot(key)..<end
            if run.count == self.keys.count {
                // `removeSubrange` would first copy arrays that another map shares.
                (self.keys, self.values) = ([], [])
            } else {
                self.keys.removeSubrange(run)
                self.values.removeSubrange(run)
            }
            return run.count
        }
        let slot: Int = self.childSlot(key)
        self.makeChildUnique(slot)
        let count: Int = self.children[slot].removeRun(from: key, below: high)
        guard self.children[slot].width < mapWidthFloor, self.children.count > 1 else { return count }
        if self.children[slot].width == 0 {
            self.keys.remove(at: max(slot - 1, 0))
            self.children.remove(at: slot)
        } else {
            self.join(at: max(slot - 1, 0))
        }
        return count
    }

    /// Merges the children at `slot` and `slot + 1`, or distributes their entries evenly if a single node can't hold
    /// all. Both nodes are created again, so other references to the old ones do not matter.
    @inlinable
    func join(at slot: Int) {
        let left = self.children[slot]
        let right = self.children[slot + 1]
        let together = MapNode(
            keys: left.isLeaf ? left.keys + right.keys : left.keys + [self.keys[slot]] + right.keys,
            values: left.values + right.values, children: left.children + right.children)
        self.children[slot] = together
        if together.width <= mapWidthLimit {
            self.keys.remove(at: slot)
            self.children.remove(at: slot + 1)
            return
        }
        let split = together.isLeaf ? together.splitLeaf(appended: false) : together.splitInner(appended: false)
        self.keys[slot] = split.key
        self.children[slot + 1] = split.node
    }

    /// Visits the entries in order, from the first key that is not below `bound`. `body` returns false to stop; the
    /// result is then false.
    @inlinable
    func forEach(from bound: Key?, _ body: (Key, Value) throws -> Bool) rethrows -> Bool {
        if self.children.isEmpty {
            var slot = bound.map { self.lowerSlot($0) } ?? 0
            while slot < self.keys.count {
                if try !body(self.keys[slot], self.values[slot]) { return false }
                slot += 1
            }
            return true
        }
        let first = bound.map { self.childSlot($0) } ?? 0
        if try !self.children[first].forEach(from: bound, body) { return false }
        var slot = first + 1
        while slot < self.children.count {
            if try !self.children[slot].forEach(from: nil, body) { return false }
            slot += 1
        }
        return true
    }

    @inlinable
    func get(_ key: Key) -> Value? {
        if !self.children.isEmpty { return self.children[self.childSlot(key)].get(key) }
        let slot = self.lowerSlot(key)
        return slot < self.keys.count && self.keys[slot] == key ? self.values[slot] : nil
    }

    /// Visits the values between the bounds in order, one leaf at a time. Nil means no bound.
    @inlinable
    func forEachRun(from low: Key?, below high: Key?, _ goesOn: () -> Bool, _ body: (ArraySlice<Value>) -> Void) {
        if self.children.isEmpty {
            let first = low.map { self.lowerSlot($0) } ?? 0
            let end = high.map { self.lowerSlot($0) } ?? self.keys.count
            if first < end { body(self.values[first..<end]) }
            return
        }
        var slot = low.map { self.childSlot($0) } ?? 0
        var low = low
        while slot < self.keys.count, high.map({ self.keys[slot] < $0 }) ?? true {
            self.children[slot].forEachRun(from: low, below: nil, goesOn, body)
            guard goesOn() else { return }
            low = nil
            slot += 1
        }
        self.children[slot].forEachRun(from: low, below: high, goesOn, body)
    }

    /// For tests: the depth of the tree if its structure is valid, otherwise nil.
    @usableFromInline
    func checkedDepth(isRoot: Bool, low: Key?, high: Key?) -> Int? {
        for index in self.keys.indices {
            if index > 0, !(self.keys[index - 1] < self.keys[index]) { return nil }
            if let low, self.keys[index] < low { return nil }
            if let high, !(self.keys[index] < high) { return nil }
        }
        if self.width > mapWidthLimit { return nil }
        if self.isLeaf { return self.values.count == self.keys.count ? 1 : nil }
        guard self.values.isEmpty, self.children.count == self.keys.count + 1 else { return nil }
        if isRoot, self.children.count < 2 { return nil }
        var depth: Int?
        for (index, child) in self.children.enumerated() {
            let below = child.checkedDepth(
                isRoot: false, low: index == 0 ? low : self.keys[index - 1],
                high: index == self.keys.count ? high : self.keys[index])
            guard let below, !child.keys.isEmpty || !child.children.isEmpty, depth == nil || depth == below else {
                return nil
            }
            depth = below
        }
        return depth.map { $0 + 1 }
    }
}
