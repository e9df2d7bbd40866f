import Storage
import Undo
import Units

extension VersionSpan {
    /// Longer beginnings would only take room.
    private static let prefixMax: Int = 256

    mutating func include(key: ByteKey) {
        guard let prefix = self.prefix else { return self.prefix = ByteKey(Array(key.bytes.prefix(Self.prefixMax))) }
        if key.hasPrefix(prefix) { return }
        self.prefix = ByteKey(zip(prefix.bytes, key.bytes).prefix { $0 == $1 }.map(\.0))
    }

    mutating func include(_ other: VersionSpan) {
        (self.first, self.last) = (min(self.first, other.first), max(self.last, other.last))
        (self.time, self.wallTime) = (max(self.time, other.time), max(self.wallTime, other.wallTime))
        if self.author != other.author { self.author = nil }
        if let prefix = other.prefix { self.include(key: prefix) }
        self.hasDocuments = self.hasDocuments || other.hasDocuments
    }

    /// False if the query chooses none of these changes.
    func mayMatch(_ query: VersionQuery) -> Bool {
        guard self.first <= query.indexes.upperBound, self.last >= query.indexes.lowerBound,
            self.time >= query.times.lowerBound, self.author.flatMap({ query.by?.contains($0) }) != false
        else { return false }
        return query.selectors.isEmpty
            || query.selectors.contains { $0.kind == .key ? self.prefix.map($0.reaches) == true : self.hasDocuments }
    }
}

/// Shares the budget of old values between writers.
enum VersionShares {
    /// The bytes that a page's row takes beside its body.
    static let overhead: Int = 192

    /// The order in which pages are evicted: always the oldest page of the writer who holds the most.
    ///
    /// A writer's largest page does not count, up to half of the budget. So a busy writer does not evict one deleted tree.
    /// - Parameter pages: the newest first.
    static func evictionOrder(_ pages: [VersionStorage.Page], budget: Int) -> [VersionStorage.Page] {
        var holders: [Int64: (bytes: Int, largest: Int)] = [:]
        // The share that the writer has while this page is its oldest one.
        let shares: [Int] = pages.map { page in
            let size: Int = page.size + Self.overhead
            let held: (bytes: Int, largest: Int) = holders[page.span.owner] ?? (0, 0)
            let next: (bytes: Int, largest: Int) = (held.bytes + size, max(held.largest, size))
            holders[page.span.owner] = next
            return next.bytes - min(next.largest, budget / 2)
        }
        return pages.indices.sorted { (shares[$0], $0) > (shares[$1], $1) }.map { pages[$0] }
    }
}
