import Units

/// The content of a running server's log: its indexes and terms, and brief descriptions of entries.
public struct LogSummary: Sendable {
    /// The node's UUID and the cluster's id. Empty before they exist.
    public var node = ""
    public var cluster = ""
    /// The format of the file `raft.db`.
    public var format = 0
    public var term = Term.zero
    public var votedFor: NodeID?
    public var firstIndex = LogIndex.zero
    public var lastIndex = LogIndex.zero
    public var commitIndex = LogIndex.zero
    public var appliedIndex = LogIndex.zero
    public var promisedIndex = LogIndex.zero
    public var quarantinedUntil: LogIndex?
    public var entries: [Entry] = []

    /// The maximum number of entries in one call.
    public static let entriesMax = 1000

    public struct Entry: Sendable {
        public var index: LogIndex
        public var term: Term
        public var bytes: Int
        /// A description without values.
        public var text: String

        public init(index: LogIndex, term: Term, bytes: Int, text: String) {
            self.index = index
            self.term = term
            self.bytes = bytes
            self.text = text
        }
    }

    public init() {}
}

/// A snapshot of a running server.
public struct SnapshotSummary: Sendable {
    public var name: String
    /// Nil when the metadata are damaged.
    public var index: LogIndex?
    public var term: Term?
    /// A brief description of the configuration.
    public var servers: String
    public var bytes: UInt64
    /// The number of rows of each table, in the order in which the tables are loaded.
    public var rows: [(table: String, rows: UInt64)]
    /// The reason why the snapshot can't be used, or nil.
    public var flaw: String?

    public init(
        name: String, index: LogIndex?, term: Term?, servers: String, bytes: UInt64,
        rows: [(table: String, rows: UInt64)], flaw: String?
    ) {
        self.name = name
        self.index = index
        self.term = term
        self.servers = servers
        self.bytes = bytes
        self.rows = rows
        self.flaw = flaw
    }
}
