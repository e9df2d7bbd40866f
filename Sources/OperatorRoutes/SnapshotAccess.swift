import ClusterAPI
import HTTPAPI
import NIOCore

/// A backup for a client: its index and its bytes.
public struct SavedSnapshot: Sendable {
    public var index: UInt64
    public var bytes: BodyStream

    public init(index: UInt64, bytes: BodyStream) {
        self.index = index
        self.bytes = bytes
    }
}

/// Creates and restores backups of the complete state. On a client agent, both functions throw `ClusterError.notAServer`.
public protocol SnapshotAccess: Sendable {
    /// `stale` means this server's own state, without asking the leader.
    func save(stale: Bool) async throws(ClusterError) -> SavedSnapshot
    /// Returns when this server uses the restored state. A damaged archive is refused with status 400.
    func restore(_ archive: BodyStream) async throws(ClusterError)
}
