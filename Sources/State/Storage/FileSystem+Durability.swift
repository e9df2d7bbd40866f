// After a start, a server soon tells others what it has read from its disk: "I have these entries", "I have voted". But data
// that can be read is not necessarily durable. A read is answered from the kernel's cache, which survives the process and may
// contain unsynced data. If a server is killed between a write and its sync, starts again, and then loses power, the data it
// read is gone. SQLite has the same problem: its recovery of a write-ahead log syncs nothing, whatever `synchronous` says
// (walIndexRecover in its wal.c), and a checkpoint syncs only if it has frames to move (walCheckpoint).
extension FileSystem {
    /// Makes the readable content of this file durable. Its name needs `syncDirectory`. Does nothing when the file does
    /// not exist.
    ///
    /// For files that are written in place. The same bytes are written again, because a sync alone skips pages whose
    /// previous sync failed: Linux marks them as clean and continues to show data that never reached the disk.
    func makeDurable(rewriting path: String) throws(StorageError) {
        guard let size = try self.size(path) else { return }
        do throws(StorageError) {
            var offset: UInt64 = 0
            while offset < size {
                let piece = try self.read(path, at: offset, count: Int(min(1 << 20, size - offset)))
                if piece.isEmpty { break }
                try self.write(path, at: offset, piece)
                offset += UInt64(piece.count)
            }
        } catch .diskFull {
            // File systems with copy-on-write (Btrfs, ZFS) need new space for each write. A full disk must not prevent
            // the start.
        }
        try self.sync(path)
    }

    /// Like `makeDurable(rewriting:)`, but with a sync only. For files that were complete and synced before they got
    /// their name, and for files that someone may have copied here without a sync.
    func makeDurable(_ path: String) throws(StorageError) {
        if try self.size(path) != nil { try self.sync(path) }
    }
}
