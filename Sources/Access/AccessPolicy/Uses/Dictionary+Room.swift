extension Dictionary {
    /// Makes room for a new key in a table with a limit. The oldest eighth goes at once, so a full table stays cheap.
    public mutating func dropOldestEighth<Time: Comparable>(
        for key: Key, ifAt limit: Int, by time: (Value) -> Time
    ) {
        guard self.count >= limit, self[key] == nil else { return }
        let oldest: [(key: Key, time: Time)] = self.map { ($0.key, time($0.value)) }.sorted { $0.time < $1.time }
        for (key, _) in oldest.prefix(Swift.max(1, limit / 8)) { self[key] = nil }
    }

    /// A dictionary keeps the memory of its largest size. This frees it when most of it is unused.
    public mutating func releaseSpareRoom() {
        guard self.capacity > 4 * self.count + 64 else { return }
        self = Dictionary(uniqueKeysWithValues: self.lazy.map { ($0.key, $0.value) })
    }
}
