import ClusterAPI
import Logging
import Replica
import Storage
import Synchronization
import Units

/// Reads a server's log again and again, to find damage while its memory and the other servers still have sound copies.
///
/// Any thread may ask for `damage`. Only the storage thread makes the other calls.
final class LogWatch: Sendable {
    private struct State {
        var due: Instant = SystemClock.now() + LogWatch.interval
        var damage: LogStorage.ScrubDamage?
    }

    private let state: Mutex<State> = Mutex(State())
    private let logger: Logger
    private let report: @Sendable (ReplicaInput) -> Void
    private let hasLeader: @Sendable () -> Bool

    /// The time between two rounds.
    private static let interval: Nanoseconds = .seconds(30)
    /// A slice is read only after the storage thread had nothing to do for so long.
    private static let quiet: Nanoseconds = .milliseconds(20)

    init(logger: Logger, report: @escaping @Sendable (ReplicaInput) -> Void, hasLeader: @escaping @Sendable () -> Bool)
    {
        self.logger = logger
        self.report = report
        self.hasLeader = hasLeader
    }

    /// Damage that only a restart heals.
    var damage: String? {
        if case .pages(let reason) = self.state.withLock({ $0.damage }) { reason } else { nil }
    }

    /// The time without work after which `readSlice` is due. Nil between two rounds.
    var pause: Nanoseconds? { self.state.withLock { $0.due <= SystemClock.now() } ? Self.quiet : nil }

    /// - Returns: true at the end of a round that has found no damage.
    func readSlice(of storage: LogStorage) -> Bool {
        if self.pause == nil { return false }
        // Without a leader, this may be the last server. Its cached pages and its files must stay as they are for a recovery.
        // The scrub throws only after a fatal error, which has stopped this server already.
        let result: LogStorage.ScrubResult? =
            self.hasLeader() ? try? storage.scrub(entries: 128, maxBytes: 64 << 10) : nil
        if result?.finished == false { return false }
        self.state.withLock { $0.due = SystemClock.now() + Self.interval }
        guard let result else { return false }
        let isNew: Bool = self.state.withLock { exchange(&$0.damage, with: result.damage) } != result.damage
        switch result.damage {
        case nil: break
        case .entry(let reason):
            if isNew {
                self.logger.warning(
                    "the log is damaged: replacing its entries by a snapshot from memory. Check the disk",
                    metadata: ["file": "\(storage.directory)/raft.db", "reason": "\(reason)"])
            }
            self.report(.dropLog(through: storage.lastIndex))
            self.report(.rewriteSnapshot)
        case .pages(let reason):
            guard isNew else { return false }
            self.logger.error(
                "the log has damaged pages: check the disk, and restart this server while the others are healthy",
                metadata: ["file": "\(storage.directory)/raft.db", "reason": "\(reason)"])
            self.report(.snapshotNow)
        }
        return result.damage == nil
    }
}
