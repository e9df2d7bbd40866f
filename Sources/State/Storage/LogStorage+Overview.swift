import Raft
import Units

extension LogStorage {
    /// The state of a log in use, for operators. `LogInspector` reads a log that is not in use.
    public struct Overview: Sendable {
        public var identity: Identity?
        public var hardState: HardState
        public var firstIndex: LogIndex
        public var lastIndex: LogIndex
        /// The highest acknowledged index, which the log must contain after a restart.
        public var promisedIndex: LogIndex
        public var quarantinedUntil: LogIndex?
        public var entries: [Row]

        public struct Row: Sendable {
            public var index: LogIndex
            public var term: Term
            /// The size of the entry's data on disk.
            public var bytes: Int
            public var payload: Payload
        }
    }

    /// Entries starting at `from`, or the newest entries when nil: at most `count`, and at most as many as fit into
    /// `maxBytes`. Only the links of these entries are checked. As for any other reader, damage is fatal.
    public func overview(from: LogIndex?, count: Int, maxBytes: Int) throws(StorageError) -> Overview {
        try self.ensureUsable()
        let newest = LogIndex(self.lastIndex.rawValue - min(self.lastIndex.rawValue, UInt64(max(count, 1) - 1)))
        let start = max(from ?? newest, self.firstIndex)
        var rows: [Overview.Row] = []
        if count > 0, start <= self.lastIndex {
            let end = LogIndex(min(start.rawValue + UInt64(count - 1), self.lastIndex.rawValue))
            rows = try self.entries(from: start, to: end, maxBytes: maxBytes).map { entry in
                Overview.Row(
                    index: entry.index, term: entry.term, bytes: EntryCoding.data(of: entry.payload).count,
                    payload: entry.payload)
            }
        }
        return Overview(
            identity: self.identity, hardState: self.hardState, firstIndex: self.firstIndex, lastIndex: self.lastIndex,
            promisedIndex: self.promise.index, quarantinedUntil: self.quarantinedUntil, entries: rows)
    }
}
