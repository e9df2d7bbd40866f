/// A cache with a limit in bytes. Entries that nobody has asked for since the last `removeUnused` give way first, so a flood of
/// keys that come only once leaves the others alone.
public struct SizedCache<Key: Hashable & Sendable, Value: Sendable>: Sendable {
    @usableFromInline struct Entry: Sendable {
        @usableFromInline let value: Value
        let bytes: Int
        let isMinor: Bool
        @usableFromInline var isUsed: Bool
    }

    @usableFromInline var entries: [Key: Entry] = [:]
    public let limit: Int
    public private(set) var bytes: Int = 0

    public init(limit: Int) { self.limit = limit }

    /// Counts as a use of the entry.
    @inlinable
    public mutating func value(for key: Key) -> Value? {
        guard let place = self.entries.index(forKey: key) else { return nil }
        self.entries.values[place].isUsed = true
        return self.entries.values[place].value
    }

    /// An entry of more than half of the limit is not kept.
    /// - Parameter isMinor: true if the entry gives way before the others that are in use.
    public mutating func store(_ value: Value, for key: Key, bytes: Int, isMinor: Bool = false) {
        let earlier: Entry? = self.entries.removeValue(forKey: key)
        self.bytes -= earlier?.bytes ?? 0
        if bytes > self.limit / 2 { return }
        if self.bytes + bytes > self.limit { self.makeRoom(for: bytes) }
        self.entries[key] = Entry(value: value, bytes: bytes, isMinor: isMinor, isUsed: earlier != nil)
        self.bytes += bytes
    }

    public mutating func remove(_ key: Key) { self.bytes -= self.entries.removeValue(forKey: key)?.bytes ?? 0 }

    /// Removes the entries that nobody has asked for since the last call.
    public mutating func removeUnused() {
        self.remove { entry, _ in !entry.isUsed }
        for place in self.entries.indices { self.entries.values[place].isUsed = false }
    }

    /// Frees a quarter at once, so that the next entries need no search.
    private mutating func makeRoom(for bytes: Int) {
        let most: Int = self.limit - max(bytes, self.limit / 4)
        self.removeUnused()
        self.remove { entry, left in left > most && entry.isMinor }
        self.remove { _, left in left > most }
    }

    /// - Parameter isRemoved: gets an entry, and the bytes of all that are left.
    private mutating func remove(where isRemoved: (Entry, Int) -> Bool) {
        var left: Int = self.bytes
        // A new dictionary gives the memory back, too.
        self.entries = self.entries.filter { _, entry in
            guard isRemoved(entry, left) else { return true }
            left -= entry.bytes
            return false
        }
        self.bytes = left
    }
}
