import ClusterAPI
import Files
import FoundationEssentials
import Logging
import NIOPosix
import Registry
import Server
import Synchronization
import Threads
import Undo
import Units

/// Removes erased values from all files of a server. It follows the state, so a server that was away does it when it returns.
final class Eraser: Sendable {
    private struct State {
        /// The index of the last order that is carried out. Nil until `record` is read.
        var done: UInt64?
        /// The last order for which the log was written anew. That holds up writes, so a later failure must not repeat it.
        var doneInLog: UInt64?
        /// True if the result of a transaction had an erased value when all else was done.
        var isHeld: Bool = false
        var failure: (order: UInt64, reason: String)?
    }

    private let server: Server
    private let dataDirectory: String
    private let logger: Logger
    private let state: Mutex<State> = Mutex(State())

    private static let backoff = Backoff(from: .seconds(1), to: .seconds(20), jitter: 0)

    private static let heldByResult: ClusterError = .refused(
        .failed,
        "the result of a transaction has one, until the node that sent it writes again or is silent for an hour. "
            + "Repeat this command at that node")

    init(_ server: Server, in dataDirectory: String, logger: Logger) {
        (self.server, self.dataDirectory, self.logger) = (server, dataDirectory, logger)
    }

    /// If this file is lost, the work is only repeated.
    private var record: String { "\(self.dataDirectory)/raft/erased-values" }

    private var lastOrder: UInt64? { self.server.currentView.flatMap { $0.reading { Erasure.last(in: $0) } } }

    func run() async {
        let warnings = LogThrottle()
        var (failures, due): (Int, Instant) = (0, .start)
        while (try? await self.server.surroundings.nextSecond()) != nil {
            guard let order = self.lastOrder else { continue }
            let known: State = self.state.withLock { $0 }
            if order == known.done || order == known.failure?.order && SystemClock.now() < due { continue }
            do {
                try await self.erase(through: order)
                self.state.withLock { $0 = State(done: order) }
                failures = 0
            } catch {
                if Task.isCancelled { return }
                self.state.withLock { $0.failure = (order, "\(error)") }
                due = SystemClock.now() + Self.backoff.pause(after: failures) { _ in 0 }
                failures += 1
                guard warnings.isDue() else { continue }
                self.logger.warning(
                    "erased values are still in the files of this server: it tries again",
                    metadata: ["reason": "\(error)"])
            }
        }
    }

    private func erase(through order: UInt64) async throws {
        let text: String? = try await Self.blocking { OpenFile.text(of: self.record) }
        let done: UInt64 = text.flatMap { UInt64($0) } ?? 0
        if done == order { return }
        let present: Registry = try await self.server.view(.stale, timeout: .seconds(10)).registry
        let isHeld: Bool = try await Self.blocking {
            Erasure(after: done < order ? done : 0, in: present)?.isHeldByResults(of: present) == true
        }
        let known: State = self.state.withLock { $0 }
        if isHeld, known.isHeld, known.doneInLog == order { throw Self.heldByResult }
        // A follower that lacks the order when the leader's log loses it gets a snapshot, and drops all of its old values.
        try await Task.sleep(for: .milliseconds(300))
        if known.doneInLog != order || known.isHeld {
            // The snapshots since the order have that result.
            let last: LogIndex = known.isHeld ? present.appliedIndex : present.position(ofIndex: order)
            try await self.server.removeTracesFromLog(through: last)
            self.state.withLock { ($0.doneInLog, $0.isHeld) = (order, false) }
        }
        try await self.server.removeTracesFromJournal()
        try await Self.blocking { try self.removeCopies() }
        for occasion in [FormerStates.Occasion.restore, .replacement] {
            var states = FormerStates(self.server, in: self.dataDirectory)
            states.occasion = occasion
            for path in try await states.erase(after: done < order ? done : 0, in: present) {
                self.logger.warning(
                    "an earlier state is deleted, because it may have erased values", metadata: ["file": "\(path)"])
            }
        }
        if isHeld {
            self.state.withLock { $0.isHeld = true }
            throw Self.heldByResult
        }
        try await Self.blocking {
            try OpenFile.replace(self.record, by: Array("\(order)".utf8), via: self.record + ".tmp")
        }
        self.logger.info("erased values are gone from the files of this server", metadata: ["index": "\(order)"])
    }

    /// Removes the damaged files that were kept for a look, and the logs whose writes the cluster has.
    private func removeCopies() throws {
        var copies: [(folder: String, beginnings: [String])] = [
            ("\(self.dataDirectory)/raft", ["raft.db.damaged"]), ("\(self.dataDirectory)/raft/snapshots", ["damaged."]),
        ]
        copies += try self.formerLogs().filter(\.isObsolete).map {
            ($0.folder, ["raft.db", "journal.db", "snapshots"])
        }
        for (folder, beginnings) in copies {
            for name in try Folder.names(in: folder) where beginnings.contains(where: { name.hasPrefix($0) }) {
                try FileManager.default.removeItem(atPath: "\(folder)/\(name)")
            }
            try Folder.synchronize(folder)
        }
    }

    private func formerLogs() throws -> [(folder: String, isObsolete: Bool)] {
        try Folder.names(in: self.dataDirectory).filter { $0.hasPrefix("raft.left-") }.map { name in
            let folder: String = "\(self.dataDirectory)/\(name)"
            return (folder, FileManager.default.fileExists(atPath: "\(folder)/\(LeftCluster.completed)"))
        }
    }

    func progress(within time: Nanoseconds) async -> ErasureProgress {
        let (order, end): (UInt64, Instant) = (self.lastOrder ?? 0, SystemClock.now() + time)
        func isDone() -> Bool { self.state.withLock { $0.done ?? 0 } >= order }
        while !isDone(), SystemClock.now() < end, (try? await Task.sleep(for: .milliseconds(50))) != nil {}
        var progress = ErasureProgress(isDone: isDone())
        progress.Problem = self.state.withLock { $0.failure.flatMap { $0.order >= order ? $0.reason : nil } }
        progress.Kept =
            (try? await Self.blocking { try self.formerLogs().filter { !$0.isObsolete }.map(\.folder) }) ?? []
        return progress
    }

    private static func blocking<Value: Sendable>(_ body: @escaping @Sendable () throws -> Value) async throws -> Value
    {
        try await NIOThreadPool.singleton.runIfActive(body)
    }
}

extension ServerSnapshots: ErasureSource {
    func erasureProgress(within time: Nanoseconds) async -> ErasureProgress { await self.eraser.progress(within: time) }
}
