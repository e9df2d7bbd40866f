import ClusterAPI
import Logging
import Raft
import Storage
import Synchronization
import Units

/// Reads a server's newest snapshot again, from time to time and before it is sent. Without a sound one, the server can't
/// restart with its state, and can't give it to a new server.
///
/// Any thread may ask for `damage`. Only the snapshot thread makes the other calls, which block.
final class SnapshotWatch: Sendable {
    private struct State {
        var newest: SnapshotMeta?
        var flaw: StorageError?
        /// The time until which a transfer may rely on the last reading.
        var trustedUntil: Instant = .start
        var due: Instant = .start
    }

    private let state: Mutex<State> = Mutex(State())
    private let store: SnapshotStore
    private let logger: Logger
    private let rewrite: @Sendable () -> Void

    /// The shortest time between two regular readings. They take at most a thousandth of the time.
    static let interval: Nanoseconds = .seconds(30)

    /// - Parameter rewrite: asks for a new snapshot from memory.
    init(store: SnapshotStore, logger: Logger, rewrite: @escaping @Sendable () -> Void) {
        self.store = store
        self.logger = logger
        self.rewrite = rewrite
    }

    /// The newest snapshot has this flaw, until a new one is written.
    var damage: String? {
        self.state.withLock { state in
            state.newest.flatMap { meta in state.flaw.map { "\(self.store.path(of: meta)): \($0)" } }
        }
    }

    /// This snapshot was loaded, written or received.
    func follow(_ meta: SnapshotMeta) {
        self.state.withLock { state in
            if meta.index >= state.newest?.index ?? .zero {
                state = State(newest: meta, due: SystemClock.now() + Self.interval)
            }
        }
    }

    func readIfDue() {
        if self.state.withLock({ $0.due <= SystemClock.now() }) { self.read() }
    }

    /// False if the snapshot is known to be damaged.
    func maySend(_ meta: SnapshotMeta, from offset: UInt64) -> Bool {
        if offset == 0, self.state.withLock({ $0.newest == meta && $0.trustedUntil <= SystemClock.now() }) {
            self.read()
        }
        return self.state.withLock { $0.newest != meta || $0.flaw == nil }
    }

    /// Call it after the last chunk, and after one that can't be read. A transfer that then begins again has probably failed.
    func endTrust() { self.state.withLock { $0.trustedUntil = .start } }

    /// Returns the newest snapshot if it has this index and is sound. Writing it again could only lose it.
    func sound(at index: LogIndex) -> SnapshotMeta? {
        guard let meta = self.state.withLock({ $0.newest }), meta.index == index else { return nil }
        return self.verify(meta) == nil ? meta : nil
    }

    /// Returns the snapshot that a new one with this index sets aside. A file that only could not be read may be sound. It
    /// stays, unless the new one needs its name.
    func damaged(before index: LogIndex) -> SnapshotMeta? {
        guard case (let meta?, let flaw?) = self.state.withLock({ ($0.newest, $0.flaw) }) else { return nil }
        let isCorrupt: Bool = if case .corrupt = flaw { true } else { false }
        return isCorrupt || meta.index == index ? meta : nil
    }

    func read() {
        if let meta = self.state.withLock({ $0.newest }), self.verify(meta) != nil { self.rewrite() }
    }

    private func verify(_ meta: SnapshotMeta) -> StorageError? {
        let began: Instant = SystemClock.now()
        PosixFileSystem().dropFromCache(self.store.path(of: meta))
        var flaw: StorageError?
        do throws(StorageError) { try self.store.verify(meta) } catch { flaw = error }
        let now: Instant = SystemClock.now()
        let wasSound: Bool = self.state.withLock { state in
            state.trustedUntil = now + .seconds(10)
            state.due = now + max(Self.interval, Nanoseconds(1000 * now.since(began).rawValue))
            return exchange(&state.flaw, with: flaw) == nil
        }
        if let flaw, wasSound {
            self.logger.warning(
                "the newest snapshot is damaged: writing a new one from memory. Check the disk",
                metadata: ["file": "\(self.store.path(of: meta))", "reason": "\(flaw)"])
        }
        return flaw
    }
}
