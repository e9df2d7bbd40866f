extension Dictionary {
    /// Makes room for a new key in a table with a limit. The quarter that is worth least goes at once, so a full table stays cheap.
    public mutating func makeRoom(for key: Key, within limit: Int, worth: (Value) -> some Comparable) {
        guard self.count >= limit, self[key] == nil else { return }
        let ordered: [Key] = self.map { ($0.key, worth($0.value)) }.sorted { $0.1 > $1.1 }.map(\.0)
        for key in ordered.dropFirst(limit * 3 / 4) { self[key] = nil }
    }

    /// A dictionary keeps the memory of its largest size. This frees it when most of it is unused.
    public mutating func releaseSpareRoom() {
        guard self.capacity > 4 * self.count + 64 else { return }
        self = Dictionary(uniqueKeysWithValues: self.lazy.map { ($0.key, $0.value) })
    }
}
