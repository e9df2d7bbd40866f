import Registry
import Units

/// A server whose journal has the old values of records.
public protocol VersionSource: Sendable {
    /// The result has every change in the states that this process has returned before. It throws `ClusterError`.
    func versions(_ query: VersionQuery) async throws -> VersionList
}

/// Chooses changes of records.
public struct VersionQuery: Sendable {
    public var indexes: ClosedRange<LogIndex> = LogIndex.zero...LogIndex(UInt64(Int64.max))
    /// The time of day in nanoseconds since 1970.
    public var times: Range<UInt64> = 0..<UInt64(Int64.max)
    /// Nil for all writers.
    public var by: Set<String>?
    /// Empty for all records.
    public var selectors: [RecordSelector] = []
    /// The newest changes within both limits are returned, and at least one. A limit of 0 finds only the loss.
    public var limit: Int = .max
    public var bytesMax: Int = .max
    /// The caller whose share of the waiting queries this one uses.
    public var owner: String = ""
    /// It leaves other changes out. Both functions run on the journal's thread.
    public var admits: @Sendable (RecordChange) -> Bool = { _ in true }
    /// It ends the query at an admitted change.
    public var refuses: @Sendable (RecordChange) -> Bool = { _ in false }
    /// True makes a loss count whatever its keys are. A caller could otherwise spell out their hidden names.
    public var ignoresLostNames: Bool = false

    public init() {}
}

public struct VersionList: Sendable {
    /// The oldest first.
    public var changes: [RecordChange] = []
    /// True if a limit has left older ones out.
    public var hasMore: Bool = false
    /// The change that has ended the query.
    public var refused: RecordChange?
    /// The newest loss that may have taken chosen changes.
    public var loss: VersionLoss?

    public init() {}
}

/// The end of a stretch of the log whose old values are missing.
public struct VersionLoss: Sendable, Equatable {
    public enum Cause: String, Sendable {
        case expired, evicted
        /// This server has not applied the changes, or could not store them.
        case unseen
        /// A backup has replaced the state. The changes that led to it may be another cluster's.
        case restored
        /// The budget is zero.
        case off
    }

    public var index: LogIndex
    /// The time of day in nanoseconds since 1970.
    public var time: UInt64
    public var cause: Cause

    public init(index: LogIndex, time: UInt64, cause: Cause) {
        (self.index, self.time, self.cause) = (index, time, cause)
    }
}
