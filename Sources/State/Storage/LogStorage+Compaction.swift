import Raft
import Units

extension LogStorage {
    /// Removes entries up to `through` from the beginning of the log, in one transaction. It removes at most `limitRows` and at
    /// most `settings.compactionRowsMax` entries. The caller must have a durable snapshot that includes `through`.
    ///
    /// - Returns: true when more entries remain to be removed.
    public func compact(through: LogIndex, limitRows: Int = 1024) throws(StorageError) -> Bool {
        try self.ensureUsable()
        let rows = max(1, min(limitRows, self.settings.compactionRowsMax))
        let end = min(through, self.position.last)
        let cut = min(end, self.position.first.previous.advanced(by: rows))
        guard cut >= self.position.first, let link = try self.link(at: cut) else { return false }
        // The log is at its longest now. `shrinkAfterPeak` reports a file that can't be measured.
        if self.sparseSince != nil, (try? self.pagesInUseIfSparse()) == nil { self.sparseSince = nil }
        var position = self.position
        position.first = cut.next
        position.termBefore = link.term
        position.chainBefore = link.chain
        let statements = self.statements
        let shortened = position
        try self.transaction("compacting the log") { () throws(SQLiteFailure) in
            statements.deleteThrough.bind(1, cut.rawValue)
            try statements.deleteThrough.run()
            try statements.writeBase(shortened)
        }
        self.position = position
        self.assertPosition()
        return cut < end
    }

    /// Removed entries stay readable in the free parts of the file. This writes the file anew without them.
    /// - Parameter sparingRoom: true throws `.diskFull` at once if the copy would take the room that new entries need.
    /// - Returns: false if the entries up to `through` are not removed yet. Nothing is done then.
    public func erase(through: LogIndex, sparingRoom: Bool = false) throws(StorageError) -> Bool {
        try self.ensureUsable()
        guard self.position.first > through else { return false }
        if sparingRoom {
            let hasRoom: Bool = try self.guarded("measuring raft.db") { () throws(SQLiteFailure) in
                try self.file.hasRoomForCopy()
            }
            guard hasRoom else { throw .diskFull }
        }
        do throws(SQLiteFailure) {
            try self.file.execute("VACUUM")
        } catch {
            // The unfinished copy must not keep the last room on the disk.
            if error.isFull { try self.checkpoint() }
            throw self.fail(error, "erasing old entries")
        }
        try self.checkpoint()
        return true
    }

    /// Gives back the room that large entries have left. No entry can be written meanwhile, so this waits until few bytes
    /// are left to copy.
    /// - Returns: true if the file was written anew.
    public func shrinkIfSparse() throws(StorageError) -> Bool {
        try self.ensureUsable()
        let (all, free): (Int64, Int64) = try self.guarded("measuring raft.db") { () throws(SQLiteFailure) in
            let all: Int64? = try self.file.integer("PRAGMA page_count")
            let free: Int64? = try self.file.integer("PRAGMA freelist_count")
            return (all ?? 0, free ?? 0)
        }
        guard free >= self.shrinkPages, all - free <= self.shrinkPages / 16 else { return false }
        return try self.erase(through: .zero)
    }

    /// Gives back the room of a peak, once three quarters of the file have been free for a while. Steady writes use their
    /// room again, so their file keeps its size. Call it now and then, after `scrub` has found no damage.
    /// - Returns: true if the file was written anew.
    /// - Throws: after `.diskFull` and `.corrupt`, the log remains usable, and the wait begins again.
    public func shrinkAfterPeak(at now: Instant) throws(StorageError) -> Bool {
        try self.ensureUsable()
        guard self.quarantinedUntil == nil, let used = try self.pagesInUseIfSparse() else {
            self.sparseSince = nil
            return false
        }
        let since: Instant = self.sparseSince ?? now
        self.sparseSince = since
        guard now.since(since) >= .seconds(self.shrinkDelaySeconds), used <= self.shrinkPages / 16 else { return false }
        self.sparseSince = nil
        do throws(SQLiteFailure) {
            try self.file.execute("VACUUM")
        } catch {
            if error.isDamage { throw .corrupt("shrinking raft.db: \(error.text)") }
            // The unfinished copy must not keep the last room on the disk.
            if error.isFull { try self.checkpoint() }
            throw self.fail(error, "shrinking raft.db")
        }
        self.shrinkDelaySeconds = min(2 * self.shrinkDelaySeconds, 86_400)
        try self.checkpoint()
        return true
    }

    private var shrinkPages: Int64 { Int64(self.settings.shrinkBytes.rawValue / 4096) }

    private func pagesInUseIfSparse() throws(StorageError) -> Int64? {
        let all: Int64
        let free: Int64
        do throws(SQLiteFailure) {
            all = try self.file.integer("PRAGMA page_count") ?? 0
            free = try self.file.integer("PRAGMA freelist_count") ?? 0
        } catch {
            self.sparseSince = nil
            throw .corrupt("measuring raft.db: \(error.text)")
        }
        guard free >= self.shrinkPages / 64, free * 4 >= all * 3 else { return nil }
        return all - free
    }

    /// Call it after a snapshot from the leader was installed and is durable. If the log contains the snapshot's last
    /// entry, the log stays. Otherwise it is emptied and continues after the snapshot (dissertation §5.1, figure 5.3).
    /// The change is durable when this returns.
    public func replaceLog(by snapshot: SnapshotMeta) throws(StorageError) {
        try self.ensureUsable()
        guard let chain = Chain(snapshot.chain) else {
            throw .invalid("a snapshot's chain has 16 bytes, not \(snapshot.chain.count)")
        }
        if let link = try self.link(at: snapshot.index), link.term == snapshot.term {
            if link.chain == chain { return }
            throw self.end("log and snapshot have different entries \(snapshot.index) of the same term")
        }
        if snapshot.index < self.position.first {
            throw .invalid("the log begins at \(self.position.first), after the snapshot's \(snapshot.index)")
        }
        let empty = LogPosition.empty(after: snapshot.index, term: snapshot.term, chain: chain)
        if self.promise.index > snapshot.index {
            var promise = self.currentPromise()
            (promise.index, promise.term, promise.chain) = (empty.last, empty.lastTerm, empty.lastChain)
            try self.write(promise)
        }
        let statements = self.statements
        try self.transaction("replacing the log") { () throws(SQLiteFailure) in
            statements.truncate.bind(1, UInt64(0))
            try statements.truncate.run()
            try statements.writeBase(empty)
        }
        self.position = empty
        self.assertPosition()
        self.commitHint = max(self.commitHint, snapshot.index)
    }
}
