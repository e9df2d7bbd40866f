import Units

/// Which rows of the journal to read. The newest of them come first.
public struct JournalQuery: Sendable, Equatable {
    /// Selects rows with a larger id.
    public var after: UInt64 = 0
    /// Selects rows with a smaller id. Nil for no limit.
    public var before: UInt64?
    /// Selects rows from this time on, in nanoseconds since 1970.
    public var since: UInt64 = 0
    /// Selects rows before this time. Nil for no limit.
    public var until: UInt64?
    /// Selects the rows of one entry of the log.
    public var index: LogIndex?
    /// Empty for all kinds.
    public var kinds: Set<JournalRow.Kind> = []
    /// The names of the service and the node are compared without regard to case.
    public var service: String?
    public var node: String?
    /// Selects keys with this prefix.
    public var keyPrefix: ByteKey?
    /// Selects changes by one of these.
    public var by: Set<String>?
    /// Whether to include the values that keys had before.
    public var withValues = false
    public var limit = 1000

    public init() {}
}
