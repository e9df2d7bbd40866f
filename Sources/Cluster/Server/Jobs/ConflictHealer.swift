import ClusterAPI
import Diagnosis
import Logging
import NodeParts
import RaftRecovery
import Storage
import Synchronization
import Units

/// Committed entries of this server that a leader lacks.
struct LogConflict: Sendable {
    let leader: NodeID
    let entries: ClosedRange<LogIndex>
}

/// Heals a server that has halted for a `LogConflict`. It lists its lost writes in a file, and joins as a new server.
struct ConflictHealer: RepeatedJob {
    let server: Server
    private var rounds: Int = 0
    private var hasLooked: Bool = false
    private var hasWarned: Bool = false

    /// Other servers with the same conflict get time to notice it. Without a quorum after the last round, this server starts again
    /// with its log, because an election may need it.
    private static let roundsOfSurvey: ClosedRange<Int> = 2...15

    init(server: Server) { self.server = server }

    private var path: String { "\(self.server.settings.dataDirectory)/\(ServerStatus.lostWritesFile)" }

    mutating func work() async {
        await self.lookForList()
        guard let conflict = self.server.loop.conflict.withLock({ $0 }) else { return }
        self.rounds += 1
        if self.rounds == 1 {
            self.server.logger.error(
                """
                the leader lacks writes that this server has committed: the disk of another server was rolled back. This server \
                serves nothing, and joins again when the others have a quorum without it. Start all servers that are down
                """, metadata: ["leader": "\(conflict.leader)", "entries": "\(conflict.entries)"])
        }
        guard self.rounds >= Self.roundsOfSurvey.lowerBound else { return }
        if await self.server.surveyOthers().leaderWithQuorum?.id == conflict.leader.rawValue {
            await self.heal(conflict)
        } else if self.rounds > Self.roundsOfSurvey.upperBound, await self.server.secureFiles() == nil {
            self.server.restart {}
        }
    }

    /// Doctor reports the list until an operator has moved it away.
    private mutating func lookForList() async {
        guard !self.hasLooked || self.server.life.withLock({ $0.hasLostWrites }) else { return }
        do {
            let size: UInt64? = try await self.server.files.run { [path = self.path] in try PosixFileSystem().size(path)
            }
            self.server.life.withLock { $0.hasLostWrites = size != nil }
            self.hasLooked = true
        } catch {
            if exchange(&self.hasWarned, with: true) { return }
            self.server.logger.warning("can't look for a list of lost writes", metadata: ["error": "\(error)"])
        }
    }

    private func heal(_ conflict: LogConflict) async {
        if self.server.life.withLock({ $0.lastStep != nil }) { return }
        var failure: String? = await self.server.secureFiles()
        do { if failure == nil { try await self.writeList(of: conflict) } } catch { failure = "\(error)" }
        if let failure {
            guard self.rounds % 60 == Self.roundsOfSurvey.lowerBound else { return }
            return self.server.logger.error("this server can't join again yet", metadata: ["reason": "\(failure)"])
        }
        self.server.logger.warning("acknowledged writes are lost", metadata: ["list": "\(self.path)"])
        self.server.rejoin()
    }

    private func writeList(of conflict: LogConflict) async throws {
        let (first, last): (LogIndex, LogIndex) = (conflict.entries.lowerBound, conflict.entries.upperBound)
        let log: LogSummary = try await self.server.logSummary(from: first, count: LogSummary.entriesMax)
        let rows: [String] = log.entries.filter { conflict.entries.contains($0.index) }.map {
            "\($0.index) \(String($0.text.prefix(300)).debugDescription)\n"
        }
        let head: String =
            "The cluster has lost at least the entries \(first) to \(last) of the log in raft.left-\(self.server.nodeID). "
            + "These are \(rows.count) of them:\n"
        try await self.server.files.run { [path = self.path] in
            let files = PosixFileSystem()
            try files.write(path, at: try files.size(path) ?? 0, Array((head + rows.joined()).utf8))
            try files.sync(path)
        }
    }
}
