import ClusterAPI
import Files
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
        var failure: (order: UInt64, reason: String)?
    }

    private let server: Server
    private let dataDirectory: String
    private let logger: Logger
    private let state: Mutex<State> = Mutex(State())

    private static let backoff = Backoff(from: .seconds(1), to: .seconds(20), jitter: 0)

    init(_ server: Server, in dataDirectory: String, logger: Logger) {
        (self.server, self.dataDirectory, self.logger) = (server, dataDirectory, logger)
    }

    private var logFolder: String { "\(self.dataDirectory)/raft" }
    private var formerLogs: FormerLogs {
        FormerLogs(server: self.server, dataDirectory: self.dataDirectory, logger: self.logger)
    }

    /// If this file is lost, the work is only repeated.
    private var record: String { "\(self.logFolder)/\(FormerLogs.record)" }

    private var lastOrder: UInt64? {
        let cluster: String = self.server.clusterID
        return self.server.currentView.flatMap { $0.reading { Erasure.last(in: $0, ofCluster: cluster) } }
    }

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
        let done: UInt64 = try await Self.blocking { FormerLogs.lastOrder(doneIn: self.logFolder) }
        if done == order { return }
        let since: UInt64 = done < order ? done : 0
        let present: Registry = try await self.server.view(.stale, timeout: .seconds(10)).registry
        // A follower that lacks the order when the leader's log loses it gets a snapshot, and drops all of its old values.
        try await Task.sleep(for: .milliseconds(300))
        if self.state.withLock({ $0.doneInLog }) != order {
            // An index from before a restore tells no position in the log.
            let last: LogIndex = present.position(ofIndex: max(order, present.restoreIndex))
            try await self.server.removeTracesFromLog(through: last)
            self.state.withLock { $0.doneInLog = order }
        }
        try await self.server.removeTracesFromJournal()
        try await Self.blocking { try self.removeCopies() }
        // An order of 0.6.0 has left no names, so the earlier states could not be cleaned.
        if !present.documents(Erasure.kind).value.isEmpty {
            try await self.eraseFormerStates(after: since, through: order, in: present)
        }
        try await Self.blocking {
            try OpenFile.replace(self.record, by: Array("\(order)".utf8), via: self.record + ".tmp")
        }
        self.logger.info("erased values are gone from the files of this server", metadata: ["index": "\(order)"])
    }

    private func eraseFormerStates(after since: UInt64, through order: UInt64, in present: Registry) async throws {
        var deleted: [String] = []
        for occasion in [FormerStates.Occasion.restore, .replacement] {
            var states = FormerStates(self.server, in: self.dataDirectory)
            states.occasion = occasion
            deleted += try await states.erase(after: since, in: present)
        }
        deleted += try await self.formerLogs.erase(after: since, through: order, in: present)
        for path in deleted {
            self.logger.warning(
                "an earlier state is deleted, because it may have erased values", metadata: ["file": "\(path)"])
        }
    }

    /// Removes the damaged files that were kept for a look.
    private func removeCopies() throws {
        try Folder.remove(["raft.db.damaged"], in: self.logFolder)
        try Folder.remove(["damaged."], in: "\(self.logFolder)/snapshots")
    }

    func progress(within time: Nanoseconds) async -> ErasureProgress {
        let (order, end): (UInt64, Instant) = (self.lastOrder ?? 0, SystemClock.now() + time)
        func isDone() -> Bool { self.state.withLock { $0.done ?? 0 } >= order }
        while !isDone(), SystemClock.now() < end, (try? await Task.sleep(for: .milliseconds(50))) != nil {}
        var progress = ErasureProgress(isDone: isDone())
        progress.Problem = self.state.withLock { $0.failure.flatMap { $0.order >= order ? $0.reason : nil } }
        do {
            progress.Kept = try await Self.blocking { try self.formerLogs.packed() }
        } catch {
            (progress.IsDone, progress.Problem) = (false, "\(error)")
        }
        return progress
    }

    private static func blocking<Value: Sendable>(_ body: @escaping @Sendable () throws -> Value) async throws -> Value
    {
        try await NIOThreadPool.singleton.runIfActive(body)
    }
}

extension ServerSnapshots: ErasureSource {
    var clusterID: String { self.server.clusterID }

    func erasureProgress(within time: Nanoseconds) async -> ErasureProgress { await self.eraser.progress(within: time) }
}
