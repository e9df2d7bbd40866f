import DequeModule
import Units

/// The log from the algorithm's point of view: the terms of all entries on disk, stored as runs of equal terms, and the
/// newest entries themselves.
public struct Log: Sendable {
    /// The first index on disk; `lastIndex + 1` when the log is empty.
    public private(set) var firstIndex: LogIndex
    public private(set) var lastIndex: LogIndex
    public private(set) var termBeforeFirst: Term
    private var runs: [RestoredState.TermRun]
    /// The last compacted runs that skipped terms. They are only in memory.
    private(set) var compactedGaps: [RestoredState.TermRun] = []
    /// The newest entries, without gaps, up to `lastIndex`.
    private var cache: Deque<Entry>
    private var cachedBytes: Int

    public init(restored: RestoredState) {
        self.firstIndex = restored.firstIndex
        self.lastIndex = restored.lastIndex
        self.termBeforeFirst = restored.termBeforeFirst
        self.runs = restored.termRuns
        self.cache = Deque(restored.tail)
        self.cachedBytes = restored.tail.reduce(0) { $0 + $1.payload.byteCount }
        invariant(self.lastIndex.next >= self.firstIndex, "log from \(self.firstIndex) to \(self.lastIndex)")
        invariant(
            restored.tail.last.map { $0.index == self.lastIndex } ?? true,
            "tail ends at \(String(describing: restored.tail.last?.index)), log at \(self.lastIndex)")
    }

    public var lastTerm: Term { self.term(at: self.lastIndex) ?? self.termBeforeFirst }
    public var cacheFirst: LogIndex { LogIndex(self.lastIndex.rawValue + 1 - UInt64(self.cache.count)) }

    /// Nil when the index is beyond the end of the log or has been compacted. The index just before the first entry
    /// still has a term.
    public func term(at index: LogIndex) -> Term? {
        if index > self.lastIndex { return nil }
        if index < self.firstIndex { return index == self.firstIndex.previous ? self.termBeforeFirst : nil }
        return self.runs[self.run(of: index)].term
    }

    private func run(of index: LogIndex) -> Int {
        // Most lookups concern the newest run.
        if let last = self.runs.last, last.first <= index { return self.runs.count - 1 }
        var low = 0
        var high = self.runs.count - 1
        while low < high {
            let middle = (low + high + 1) / 2
            if self.runs[middle].first <= index { low = middle } else { high = middle - 1 }
        }
        return low
    }

    /// The largest index at or below `index` whose term is at most `term`. Leader and follower use it to skip a whole
    /// conflicting term at once. Example: a leader with the terms 1 1 1 5 5 5 gets (6, term 3) and returns index 3.
    public func lastIndex(notAbove index: LogIndex, termAtMost term: Term) -> LogIndex {
        var index = min(index, self.lastIndex)
        while index >= self.firstIndex {
            let run = self.runs[self.run(of: index)]
            if run.term <= term { return index }
            index = max(run.first, self.firstIndex).previous
            if index == .zero { return .zero }
        }
        return index
    }

    public mutating func append(_ entry: Entry) {
        invariant(entry.index == self.lastIndex.next, "append \(entry.index) after \(self.lastIndex)")
        invariant(entry.term >= self.lastTerm, "append of term \(entry.term) after \(self.lastTerm)")
        if self.runs.last?.term != entry.term {
            self.runs.append(RestoredState.TermRun(first: entry.index, term: entry.term))
        }
        self.lastIndex = entry.index
        self.cache.append(entry)
        self.cachedBytes += entry.payload.byteCount
    }

    public mutating func truncate(from index: LogIndex) {
        invariant(index >= self.firstIndex && index <= self.lastIndex, "truncate from \(index)")
        while let last = self.cache.last, last.index >= index {
            self.cachedBytes -= last.payload.byteCount
            self.cache.removeLast()
        }
        while let run = self.runs.last, run.first >= index { self.runs.removeLast() }
        self.lastIndex = index.previous
        self.checkCache()
    }

    /// The entries up to `index` have been deleted from disk.
    public mutating func compact(through index: LogIndex) {
        guard index >= self.firstIndex, let term = self.term(at: index) else { return }
        for run in self.runs where run.first <= index && self.term(at: run.first.previous)?.next ?? run.term < run.term
        {
            self.compactedGaps = self.compactedGaps.suffix(15) + [run]
        }
        self.termBeforeFirst = term
        self.firstIndex = index.next
        let keep = self.run(of: index)
        self.runs.removeFirst(keep)
        if index == self.lastIndex {
            self.runs.removeAll()
        } else if self.runs.count > 1, self.runs[1].first <= self.firstIndex {
            self.runs.removeFirst()
        }
        if !self.runs.isEmpty, self.runs[0].first < self.firstIndex { self.runs[0].first = self.firstIndex }
        while let first = self.cache.first, first.index < self.firstIndex {
            self.cachedBytes -= first.payload.byteCount
            self.cache.removeFirst()
        }
        invariant(self.term(at: index) == term, "compaction through \(index) has lost its term \(term)")
        self.checkCache()
    }

    /// The cache ends where the log ends, and its counter of bytes follows its entries.
    private func checkCache() {
        invariant(
            self.cache.isEmpty ? self.cachedBytes == 0 : self.cachedBytes >= 0,
            "\(self.cachedBytes) bytes in \(self.cache.count) cached entries")
        invariant(
            self.cache.last?.index ?? self.lastIndex == self.lastIndex,
            "cache ends at \(self.cache.last?.index ?? .zero), log at \(self.lastIndex)")
    }

    /// A snapshot replaces the whole log.
    public mutating func reset(to index: LogIndex, term: Term) {
        self.firstIndex = index.next
        self.lastIndex = index
        self.termBeforeFirst = term
        self.runs = []
        self.cache = []
        self.cachedBytes = 0
    }

    /// Removes the oldest cached entries while the cache exceeds `limit` bytes or `count` entries, but never entries
    /// above `needed`.
    public mutating func trimCache(limit: Int, count: Int = .max, needed: LogIndex) {
        while self.cachedBytes > limit || self.cache.count > count, let first = self.cache.first, first.index <= needed
        {
            self.cachedBytes -= first.payload.byteCount
            self.cache.removeFirst()
        }
    }

    /// The size in bytes of the cached commands above `index` and up to `last`. Uncommitted entries are always cached.
    public func commandBytes(above index: LogIndex, through last: LogIndex) -> Int {
        let first = max(index.next, self.cacheFirst)
        let end = min(last, self.lastIndex)
        guard first <= end else { return 0 }
        var bytes = 0
        for position in first.distance(from: self.cacheFirst)...end.distance(from: self.cacheFirst) {
            if case .command(let payload) = self.cache[position].payload { bytes += payload.count }
        }
        return bytes
    }

    public func isCached(_ index: LogIndex) -> Bool { index >= self.cacheFirst && index <= self.lastIndex }

    /// Cached entries starting at `index`: at most `maxCount` entries and `maxBytes` bytes, but at least one entry.
    public func entries(from index: LogIndex, through last: LogIndex, maxCount: Int, maxBytes: Int) -> [Entry] {
        guard self.isCached(index), index <= last else { return [] }
        var found: [Entry] = []
        var bytes = 0
        var position = Int(index.rawValue - self.cacheFirst.rawValue)
        let end = min(self.cache.count, Int(last.rawValue - self.cacheFirst.rawValue) + 1)
        found.reserveCapacity(min(maxCount, end - position))
        while position < end, found.count < maxCount {
            let entry = self.cache[position]
            bytes += entry.payload.byteCount
            if bytes > maxBytes, !found.isEmpty { break }
            found.append(entry)
            position += 1
        }
        invariant(found.isEmpty || found[0].index == index, "entry \(found[0].index) cached in the place of \(index)")
        return found
    }
}
