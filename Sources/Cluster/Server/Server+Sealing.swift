import Authentication
import ClusterAPI
import Logging
import NodeParts
import Protocol
import Registry
import Replica
import Storage
import Synchronization
import Threads
import Units

// Seals secrets that are readable in the state. The leader writes them again under the cluster's key. Then each server erases
// the log entries and snapshots that contain the readable form.
extension Server {
    /// Runs until cancelled.
    func sealStoredSecrets() async {
        var tokens = ReadableQueryTokens()
        var erased = LogIndex.zero
        var nextSnapshot = Instant.start
        var hasWarned = false
        while (try? await Task.sleep(nanoseconds: 1_000_000_000)) != nil {
            do {
                while self.isLeader, try await self.sealSome(&tokens) {}
                for reason in tokens.takeUnusable() {
                    self.logger.warning(
                        "a prepared query has a token that can't be used: write the query again with its token",
                        metadata: ["reason": "\(reason)"])
                }
                guard let index = self.currentView.flatMap({ ReadableQueryTokens.lastSealing(in: $0.registry) }),
                    index != erased
                else { continue }
                if try await self.erase(through: index) {
                    (erased, nextSnapshot, hasWarned) = (index, .start, false)
                } else if SystemClock.now() >= nextSnapshot {
                    nextSnapshot = SystemClock.now() + .seconds(60)
                    _ = self.loop.ask(.input(.dropLog(through: index)))
                }
            } catch {
                if Task.isCancelled || hasWarned { continue }
                hasWarned = true
                self.logger.warning(
                    "the tokens of some prepared queries are not sealed yet, so they are readable in the log and in backups",
                    metadata: ["reason": "\(error)"])
            }
        }
    }

    /// - Returns: false if nothing is left, or if nothing could be sealed.
    private func sealSome(_ tokens: inout ReadableQueryTokens) async throws(ClusterError) -> Bool {
        guard let view = self.currentView, let command = try tokens.sealing(in: view.registry, self.tokenSecrets)
        else { return false }
        try await DocumentStore(self).prepareServers(for: Registry.boundedLevel)
        let result = try await self.propose(command, identity: self.identity.nodeName, timeout: .seconds(10))
        let results = result.batch.results.dropLast()
        if let refused = results.first(where: { !$0.failure.text.isEmpty }) {
            throw .refused(status: 500, text: refused.failure.text)
        }
        let count = results.count { $0.ok }
        self.logger.notice("the tokens of prepared queries were sealed", metadata: ["queries": "\(count)"])
        return count > 0
    }

    /// Removes from this server's files what is left of the entries up to `index`, and of the states before it.
    /// - Returns: false while the log still contains some of them.
    private func erase(through index: LogIndex) async throws -> Bool {
        let path = "\(ServerFiles.logDirectory(self.settings.dataDirectory))/erased"
        let text = Array("\(index.rawValue)\n".utf8)
        let isDone = try await self.files.run { (try? PosixFileSystem().read(path, at: 0, count: 32)) == text }
        if isDone { return true }
        let isErased = await Self.answer(within: .seconds(60)) { reply in
            self.storageLoop.inbox.post(.erase(through: index, reply: reply))
        }
        guard isErased == true else { return false }
        let snapshots = self.snapshotLoop.store
        try await self.files.run {
            try snapshots.remove(before: index)
            // If a crash loses this file, the work is only repeated.
            try PosixFileSystem().remove(path)
            try PosixFileSystem().write(path, at: 0, text)
        }
        self.logger.info("readable tokens were erased from the log and the snapshots", metadata: ["index": "\(index)"])
        return true
    }
}
