import Raft
import Units

/// The tuning parameters of a replica. `complaint` validates them.
public struct ReplicaSettings: Sendable, Equatable {
    public var raft = RaftSettings()
    /// The number of applied entries after which a new snapshot is due. If half the number of rows in the state is larger, that
    /// number counts instead. Rewriting all rows then costs at most two rows for each entry, whatever the size of the state.
    /// (The full number of rows would be no usable limit: if each entry adds a row, it would never be reached.)
    public var snapshotThreshold: Int = 65_536
    /// A snapshot is also due when the entries since the last one reach this size, or the size of that snapshot if it
    /// is larger. Otherwise, a few large values could let the log grow without limit.
    public var snapshotThresholdBytes: ByteCount = .mebibytes(256)
    /// From this number of rows on, an eighth of `snapshotThreshold` is enough once the last snapshot is old. A start would
    /// otherwise apply hundreds of thousands of entries, which takes several times as long as loading their result.
    public var largeState: Int = 131_072
    /// From this number of rows on, a quiet log leads to a snapshot. A smaller state is replayed in a moment.
    public var mediumState: Int = 16_384
    /// Writing a row takes about 10 µs. So these snapshots take less than 3 % of a processor.
    private static let restForEachRow: Nanoseconds = .init(400_000)
    /// Writing a byte takes about 10 ns.
    private static let restForEachByte: Nanoseconds = .init(400)
    /// The log is quiet if fewer than so many entries were applied in this time.
    static let quiet: (entries: Int, time: Nanoseconds) = (100, .seconds(5))
    /// The number of entries that stay in the log behind a snapshot, so that a follower which is slightly behind needs
    /// no snapshot.
    public var trailingLogs: Int = 10_240
    /// A node becomes critical after this time without a sign of life.
    public var nodeLease: Nanoseconds = .seconds(10)
    /// After this time without a sign of life, another living node may take over the node's name. Servers tell the
    /// leader every second which agents they have heard from.
    public var nameLease: Nanoseconds = .seconds(3)
    /// An agent's node is removed from the catalog after this time without a sign of life.
    public var reconnectTimeout: Nanoseconds = .seconds(72 * 3600)
    /// A session ends when this many times its TTL has passed without a renewal. Consul also waits for twice the TTL.
    public var sessionTTLFactor: UInt64 = 2
    public var datacenter = "dc1"
    /// The largest log entry. The transport's frames hold 16 MiB. A larger entry could never reach another server, and
    /// it would block all later entries.
    public var largestEntry: ByteCount = .mebibytes(15)
    /// A new server must have kept up with the log for this long before it is promoted.
    public var promotionDelay: Nanoseconds = .milliseconds(500)

    public init() {}

    /// - Parameters:
    ///   - entries, bytes: applied since the last snapshot, which had a size of `snapshotBytes`.
    ///   - rows: the number of rows in the state now.
    ///   - age: the time since the last snapshot, or since the start.
    public func snapshotIsDue(entries: Int, bytes: UInt64, rows: Int, snapshotBytes: UInt64, age: Nanoseconds) -> Bool {
        let isOld: Bool = rows >= self.largeState && age.rawValue >= UInt64(rows) * Self.restForEachRow.rawValue
        return entries >= (isOld ? max(1, self.snapshotThreshold / 8) : max(self.snapshotThreshold, rows / 2))
            || bytes >= max(UInt64(self.snapshotThresholdBytes.rawValue), snapshotBytes)
    }

    /// While the log is quiet, a snapshot delays hardly any write, and saves the next start the replay of the last burst.
    /// - Parameter bytes: the size of the last snapshot and of the entries since.
    func quietSnapshotIsDue(entries: Int, bytes: UInt64, rows: Int, age: Nanoseconds) -> Bool {
        rows >= self.mediumState && entries >= max(1, self.snapshotThreshold / 32, rows / 16)
            && age.rawValue / Self.restForEachRow.rawValue >= UInt64(rows)
            && age.rawValue / Self.restForEachByte.rawValue >= bytes
    }

    /// The size of the entries that stay behind a snapshot: 8 KiB for each of `trailingLogs`, which is 80 MiB by default.
    /// A larger snapshot allows its own size, because sending it would cost more than sending the entries.
    func trailingBytes(snapshotBytes: UInt64) -> UInt64 {
        max(UInt64(min(self.trailingLogs, 1 << 40)) * 8192, snapshotBytes)
    }

    /// The first invalid setting, with its name; nil when all settings are valid.
    public var complaint: String? {
        if let complaint = self.raft.complaint { return complaint }
        if self.snapshotThreshold < 1 { return "snapshot_threshold must be at least 1" }
        if self.trailingLogs < 0 { return "trailing_logs must not be negative" }
        return nil
    }
}
