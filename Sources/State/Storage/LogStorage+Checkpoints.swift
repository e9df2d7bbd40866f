import CSQLite
import Units

extension LogStorage {
    /// Moves the write-ahead log into the database when it has reached the threshold. Call it after the responses have
    /// been sent, because it blocks this thread for some milliseconds.
    ///
    /// - Returns: true when a checkpoint was made. After `.diskFull`, nothing is lost and the call may be repeated.
    public func checkpointIfDue() throws(StorageError) -> Bool {
        try self.ensureUsable()
        let (pages, due) = (self.file.walPages, self.settings.checkpointPages + self.settings.checkpointPagesOffset)
        if pages < due { return false }
        let commits = self.commits - self.commitsAtCheckpoint
        try self.checkpoint()
        if pages <= Self.smallCommitPages * Int(commits) { try self.prepareWAL(pages: due) }
        return true
    }

    func checkpoint() throws(StorageError) {
        let code = sqlite3_wal_checkpoint_v2(self.file.connection, nil, SQLITE_CHECKPOINT_TRUNCATE, nil, nil)
        if code != SQLITE_OK { throw self.fail(self.file.failure(code), "moving the write-ahead log into raft.db") }
        self.file.walPages = 0
        self.commitsAtCheckpoint = self.commits
    }

    /// For larger transactions, writing each page twice costs more than their few syncs gain.
    private static let smallCommitPages = 16

    /// Fills the empty write-ahead log with zeros. The next transactions then overwrite blocks that the file has already, so
    /// their syncs need not wait for the file system to allocate blocks and to store the file's length.
    ///
    /// SQLite and `WALCheck` read zeros as the end of the log. Old frames in their place could look like damage, or come back
    /// after a flipped bit.
    private func prepareWAL(pages: Int) throws(StorageError) {
        let bytes = min(pages * (WALCheck.frameHeaderBytes + 4096), self.settings.walBytesMax.rawValue)
        do throws(SQLiteFailure) {
            // Until the truncation is durable, a crash could mix zeros and old frames.
            try self.file.onWAL("syncing") { csqlite_sync($0) }
            do throws(SQLiteFailure) {
                try self.file.onWAL("writing") { csqlite_write_zeros($0, sqlite3_int64(bytes)) }
                try self.file.onWAL("syncing") { csqlite_sync($0) }
            } catch  where error.isFull {
                // The log works without the zeros, and needs the room.
                try self.file.onWAL("truncating") { csqlite_truncate($0) }
            }
        } catch {
            throw self.fail(error, "preparing the write-ahead log")
        }
    }
}
