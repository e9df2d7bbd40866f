import Units

extension PersistentMap where Key == ByteKey {
    /// Visits every entry whose key begins with `prefix`, in ascending bytewise order, until `body` returns false.
    @inlinable
    public func forEach(prefix: ByteKey, _ body: (ByteKey, Value) throws -> Bool) rethrows {
        try self.forEach(from: prefix) { key, value in
            key.hasPrefix(prefix) ? try body(key, value) : false
        }
    }

    /// Visits the values of every key that begins with `prefix`, in order of the keys. Each call of `body` gets a run
    /// of adjacent values. This is fast for callers that skip most of them.
    /// - Parameter goesOn: is asked between the runs. False ends the visit.
    @inlinable
    public func forEachRun(
        prefix: ByteKey, while goesOn: () -> Bool = { true }, _ body: (ArraySlice<Value>) -> Void
    ) {
        self.root.forEachRun(from: prefix, below: prefix.endOfPrefix, goesOn, body)
    }

    /// True when at least one key begins with `prefix`.
    @inlinable
    public func containsPrefix(_ prefix: ByteKey) -> Bool {
        self.lowerBound(prefix)?.key.hasPrefix(prefix) ?? false
    }

    /// The keys that begin with `prefix`, in ascending order.
    @inlinable
    public func keys(prefix: ByteKey) -> [ByteKey] {
        var keys: [ByteKey] = []
        self.forEach(prefix: prefix) { key, _ in
            keys.append(key)
            return true
        }
        return keys
    }
}
