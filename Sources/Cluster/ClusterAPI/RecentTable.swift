/// A dictionary with a limit. A full one forgets what has not been used for the longest time.
/// Each request with a token looks into one, so other modules can specialize the subscript.
public struct RecentTable<Key: Hashable & Sendable, Value: Sendable>: Sendable {
    @usableFromInline var recent: [Key: Value] = [:]
    /// A full `recent` replaces these.
    @usableFromInline var earlier: [Key: Value] = [:]
    @usableFromInline let half: Int

    public init(limit: Int) { self.half = max(1, limit / 2) }

    @inlinable
    public subscript(key: Key) -> Value? {
        mutating get {
            if let value = self.recent[key] { return value }
            guard let value = self.earlier[key] else { return nil }
            self.add(value, for: key)
            return value
        }
        set {
            self.earlier[key] = nil
            if let newValue { self.add(newValue, for: key) } else { self.recent[key] = nil }
        }
    }

    public var values: [Value] {
        Array(self.recent.values) + self.earlier.filter { self.recent[$0.key] == nil }.values
    }

    public mutating func removeAll(where isRemoved: (Value) -> Bool) {
        // `earlier` may have an older value for the same key.
        self.earlier = self.earlier.filter { self.recent[$0.key] == nil && !isRemoved($0.value) }
        self.recent = self.recent.filter { !isRemoved($0.value) }
    }

    @inlinable
    mutating func add(_ value: Value, for key: Key) {
        if self.recent.count >= self.half, self.recent[key] == nil {
            self.earlier = self.recent
            self.recent = [:]
        }
        self.recent[key] = value
    }
}
