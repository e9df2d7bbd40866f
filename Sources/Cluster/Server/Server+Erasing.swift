import ClusterAPI
import Diagnosis
import Files
import Journal
import NodeParts
import Registry
import Replica
import Storage
import Synchronization
import Threads
import Units

extension Server {
    /// Removes from the log and the snapshots what is left of the values that were erased up to this entry.
    public func removeTracesFromLog(through index: LogIndex) async throws {
        let snapshots: SnapshotStore = self.snapshotLoop.store
        // The older snapshot makes room for the new one.
        try await self.files.run { try snapshots.remove(before: index) }
        if try await !self.rewriteLog(without: index) { try await self.replaceLogBySnapshot(through: index) }
        try await self.files.run { try snapshots.remove(before: index) }
    }

    public func removeTracesFromJournal() async throws {
        guard try await self.journal.removeTraces() else {
            throw ClusterError.refused(.failed, "the journal can't be written now")
        }
    }

    /// - Returns: false while the log contains entries up to this one.
    func rewriteLog(without index: LogIndex) async throws(StorageError) -> Bool {
        let result: Result<Bool, StorageError>? = await Self.answer(within: .seconds(60)) { reply in
            self.storageLoop.inbox.post(.erase(through: index, reply: reply))
        }
        return try result?.get() ?? false
    }

    private func replaceLogBySnapshot(through index: LogIndex) async throws {
        try await self.demandRoom(forCopies: 1, of: self.registry)
        let began: Instant = SystemClock.now()
        // In this order, one snapshot serves both, also if the newest one has the present state.
        self.loop.report(.rewriteSnapshot)
        self.loop.report(.dropLog(through: index))
        while try await !self.rewriteLog(without: index) {
            let last: (began: Instant, failure: String?)? = self.snapshotLoop.lastWrite.withLock { $0 }
            if let last, last.began >= began, let failure = last.failure {
                throw ClusterError.refused(.failed, failure)
            }
            if SystemClock.now().since(began) > .seconds(120) {
                throw ClusterError.refused(.failed, "the Raft log is not compacted yet")
            }
            try await Task.sleep(for: .milliseconds(50))
        }
    }

    /// Throws if snapshots of this state would take the room that the log needs.
    public func demandRoom(forCopies count: UInt64, of state: Registry) async throws {
        let directory: String = ServerFiles.logDirectory(self.settings.dataDirectory)
        try await self.files.run {
            var bytes: UInt64 = 0
            state.encodeRows { bytes += UInt64($0.count) }
            // SQLite does not fill its pages.
            let needed: UInt64 = count * (bytes + bytes / 4)
            guard let disk = DiskSpace(of: directory), !disk.canSpare(needed) else { return }
            throw ClusterError.refused(
                .failed, "the disk of \(directory) has only \(Words.size(disk.free)) free: free space there")
        }
    }
}
