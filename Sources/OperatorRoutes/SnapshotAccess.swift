import Backups
import ClusterAPI
import HTTPAPI
import NIOCore
import Registry

/// A backup for a client: its index and its bytes.
public struct SavedSnapshot: Sendable {
    public var index: UInt64
    public var bytes: BodyStream

    public init(index: UInt64, bytes: BodyStream) {
        self.index = index
        self.bytes = bytes
    }
}

/// Creates and restores backups of the complete state. On a client agent, all functions throw `ClusterError.notAServer`.
package protocol SnapshotAccess: Sendable {
    var scheduled: BackupStatus { get }
    /// `stale` means this server's own state, without asking the leader.
    func save(stale: Bool) async throws(ClusterError) -> SavedSnapshot
    /// Returns when this server uses the restored state. A damaged archive is refused with status 400.
    func restore(_ archive: BodyStream) async throws(ClusterError)
    /// The state in an archive, and when it was saved, in nanoseconds since 1970. Nothing changes.
    func read(_ archive: BodyStream) async throws(ClusterError) -> (state: Registry, made: UInt64?)
}

package struct NoSnapshots: SnapshotAccess {
    package init() {}

    package var scheduled: BackupStatus { BackupStatus() }
    package func save(stale: Bool) async throws(ClusterError) -> SavedSnapshot { throw .notAServer }
    package func restore(_ archive: BodyStream) async throws(ClusterError) { throw .notAServer }
    package func read(_ archive: BodyStream) async throws(ClusterError) -> (state: Registry, made: UInt64?) {
        throw .notAServer
    }
}
