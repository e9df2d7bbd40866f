/// Tracks whether the catalog has the current version of a row. Each change increases the version. So a change during a write stays
/// due after that write.
struct SyncMark: Sendable, Equatable {
    private(set) var version: UInt64
    private(set) var synced: UInt64 = 0
    private(set) var rejected: UInt64 = 0

    /// - Parameter life: a new number for each registration of an id. So a late answer for a removed registration does not affect
    ///   the next one with the same id.
    init(life: UInt64) { self.version = life << 32 + 1 }

    /// True if the current version must be written to the catalog, which has not refused it yet.
    var isDue: Bool { self.version != self.synced && self.version != self.rejected }
    var isSynced: Bool { self.version == self.synced }
    var isRejected: Bool { self.version == self.rejected && !self.isSynced }

    mutating func changed() { self.version += 1 }

    /// The catalog has this version.
    mutating func confirm(_ version: UInt64) { if self.isOwn(version) { self.synced = max(self.synced, version) } }

    /// The catalog has refused this version. It is written again after the next full sync.
    mutating func reject(_ version: UInt64) { if self.isOwn(version) { self.rejected = max(self.rejected, version) } }

    /// The catalog has a different row, or none.
    mutating func invalidate() {
        self.synced = 0
        self.rejected = 0
    }

    private func isOwn(_ version: UInt64) -> Bool { version >> 32 == self.version >> 32 }
}
