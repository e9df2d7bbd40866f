import ClusterAPI
import Units

/// Reads a running server's data on disk. On a client agent, both functions throw `ClusterError.notAServer`.
public protocol DebugAPI: Sendable {
    /// Returns entries from `from` on, or the newest ones for nil. There may be fewer than `count` if they are large.
    func log(from: LogIndex?, count: Int) async throws(ClusterError) -> LogSummary
    /// Newest first.
    func snapshots() async throws(ClusterError) -> [SnapshotSummary]
}

/// For client agents, which have no log and no snapshots.
public struct NoDebugAPI: DebugAPI {
    public init() {}
    public func log(from: LogIndex?, count: Int) async throws(ClusterError) -> LogSummary { throw .notAServer }
    public func snapshots() async throws(ClusterError) -> [SnapshotSummary] { throw .notAServer }
}
