import Backups
import ClusterAPI
import Forwarding
import HTTPAPI
import NIOCore
import Registry
import RestorePreview

/// A backup for a client: its index and its bytes.
public struct SavedSnapshot: Sendable {
    public var index: UInt64
    public var bytes: BodyStream

    public init(index: UInt64, bytes: BodyStream) {
        self.index = index
        self.bytes = bytes
    }
}

/// The state that a restore of a backup would bring.
public struct ReadBackup: Sendable {
    public var state: Registry
    /// When it was saved, in nanoseconds since 1970.
    public var made: UInt64?
    /// Only for a backup of Consul.
    public var imported: ImportReport?

    public init(state: Registry, made: UInt64?, imported: ImportReport? = nil) {
        (self.state, self.made, self.imported) = (state, made, imported)
    }
}

/// Creates and restores backups of the complete state. On a client agent, all functions throw `ClusterError.notAServer`.
public protocol SnapshotAPI: Sendable {
    var scheduled: BackupStatus { get }
    /// `stale` means this server's own state, without asking the leader.
    func save(stale: Bool) async throws(ClusterError) -> SavedSnapshot
    /// Returns when this server uses the restored state. A damaged archive is refused with status 400.
    /// - Returns: the path of a backup of the state from before, on this server, and what the operator does next.
    func restore(_ archive: BodyStream) async throws(ClusterError) -> (former: String, nextStep: String?)
    /// Nothing changes.
    func read(_ archive: BodyStream) async throws(ClusterError) -> ReadBackup
}

public struct NoSnapshots: SnapshotAPI {
    public init() {}

    public var scheduled: BackupStatus { BackupStatus() }
    public func save(stale: Bool) async throws(ClusterError) -> SavedSnapshot { throw .notAServer }
    public func restore(_ archive: BodyStream) async throws(ClusterError) -> (former: String, nextStep: String?) {
        throw .notAServer
    }
    public func read(_ archive: BodyStream) async throws(ClusterError) -> ReadBackup {
        throw .notAServer
    }
}
