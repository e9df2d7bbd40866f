import Authentication
import ClusterAPI
import Logging
import NodeParts
import Protocol
import Registry
import Replica
import Storage
import Threads
import Units

/// Seals secrets that are readable in the state. The leader writes them again under the cluster's key. Then each server erases
/// the log entries and snapshots that contain the readable form.
struct SecretSealer: RepeatedJob {
    let server: Server
    var tokens: ReadableQueryTokens = .init()
    var erased: LogIndex = .zero
    var nextSnapshot: Instant = .start
    var hasWarned: Bool = false

    mutating func work() async {
        do {
            while self.server.isLeader, try await self.sealSome() {}
            for reason in self.tokens.takeUnusable() {
                self.server.logger.warning(
                    "a prepared query has a token that can't be used: write the query again with its token",
                    metadata: ["reason": "\(reason)"])
            }
            guard let index = self.server.currentView.flatMap({ ReadableQueryTokens.lastSealing(in: $0.registry) }),
                index != self.erased
            else { return }
            if try await self.erase(through: index) {
                (self.erased, self.nextSnapshot, self.hasWarned) = (index, .start, false)
            } else if SystemClock.now() >= self.nextSnapshot {
                self.nextSnapshot = SystemClock.now() + .seconds(60)
                _ = self.server.loop.ask(.input(.dropLog(through: index)))
            }
        } catch {
            if Task.isCancelled || self.hasWarned { return }
            self.hasWarned = true
            self.server.logger.warning(
                "the tokens of some prepared queries are not sealed yet, so they are readable in the log and in backups",
                metadata: ["reason": "\(error)"])
        }
    }

    /// - Returns: false if nothing is left, or if nothing could be sealed.
    private mutating func sealSome() async throws(ClusterError) -> Bool {
        guard let view = self.server.currentView,
            let command = try self.tokens.sealing(in: view.registry, self.server.tokenSecrets)
        else { return false }
        try await DocumentStore(self.server).prepareServers()
        let result = try await self.server.propose(
            command, identity: self.server.identity.nodeName, timeout: .seconds(10))
        let results = result.batch.results.dropLast()
        if let refused = results.first(where: { !$0.failure.text.isEmpty }) {
            throw .refused(.failed, refused.failure.text)
        }
        let count = results.count { $0.ok }
        self.server.logger.notice("the tokens of prepared queries were sealed", metadata: ["queries": "\(count)"])
        return count > 0
    }

    /// Removes from this server's files what is left of the entries up to `index`, and of the states before it.
    /// - Returns: false while the log still contains some of them.
    private func erase(through index: LogIndex) async throws -> Bool {
        let path = "\(ServerFiles.logDirectory(self.server.settings.dataDirectory))/erased"
        let text = Array("\(index.rawValue)\n".utf8)
        let isDone = try await self.server.files.run { (try? PosixFileSystem().read(path, at: 0, count: 32)) == text }
        if isDone { return true }
        guard (try? await self.server.rewriteLog(without: index)) == true else { return false }
        let snapshots = self.server.snapshotLoop.store
        try await self.server.files.run {
            try snapshots.remove(before: index)
            // If a crash loses this file, the work is only repeated.
            try PosixFileSystem().remove(path)
            try PosixFileSystem().write(path, at: 0, text)
        }
        self.server.logger.info(
            "readable tokens were erased from the log and the snapshots", metadata: ["index": "\(index)"])
        return true
    }
}
