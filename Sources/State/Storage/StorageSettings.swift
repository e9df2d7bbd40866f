import Units

/// The tuning parameters of the log's storage.
public struct StorageSettings: Sendable, Equatable {
    /// A checkpoint is due when the write-ahead log has this many pages of 4 KiB.
    public var checkpointPages: Int = 1000
    /// Added to `checkpointPages`. Use a different value on each server (for example -300 ... 300, derived from the node's id).
    /// A checkpoint blocks the disk for some milliseconds, and the servers of a quorum should not block at the same time.
    public var checkpointPagesOffset: Int = 0
    /// The size of SQLite's page cache. Appends need only the last pages, and Raft has its own cache for recent entries.
    public var cacheBytes: ByteCount = .mebibytes(1)
    /// The size to which the file of the write-ahead log shrinks after a checkpoint.
    public var walBytesMax: ByteCount = .mebibytes(16)
    /// The size of the file `reserve`. It is deleted when the disk is full, so that votes, truncation and compaction
    /// still find space. Zero means that there is no such file.
    public var reserveBytes: ByteCount = .mebibytes(16)
    /// The smallest amount of recent log entries that `recover` returns in memory. Entries that no snapshot contains
    /// are always returned.
    public var tailBytes: ByteCount = .mebibytes(16)
    /// The largest number of rows that one call of `compact` deletes in its transaction.
    public var compactionRowsMax: Int = 1024
    /// The file shrinks at once when this much of it is free, and after a delay from a 64th of it. In both cases, at most a
    /// sixteenth as much may be in use.
    public var shrinkBytes: ByteCount = .mebibytes(128)

    public init() {}

    /// The first invalid setting, with its name; nil when all settings are valid.
    public var complaint: String? {
        if self.checkpointPages + self.checkpointPagesOffset < 8 {
            return "checkpointPages plus checkpointPagesOffset must be at least 8"
        }
        if self.cacheBytes < .kibibytes(64) { return "cacheBytes must be at least 64 KiB" }
        if self.walBytesMax < .kibibytes(64) { return "walBytesMax must be at least 64 KiB" }
        if self.reserveBytes < ByteCount(0) { return "reserveBytes must not be negative" }
        if self.tailBytes < ByteCount(0) { return "tailBytes must not be negative" }
        if self.compactionRowsMax < 1 { return "compactionRowsMax must be at least 1" }
        return nil
    }
}
