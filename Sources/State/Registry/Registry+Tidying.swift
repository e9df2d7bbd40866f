import PersistentMap
import Units

// Each command also removes a few expired rows. Their age is measured with the wall times of envelopes, so every server
// removes the same rows at the same index.

extension Registry {
    static let tombstonesOutlive = Nanoseconds.seconds(15 * 60)
    /// This is larger than the number of tombstones that most entries create, so that the queue shrinks.
    static let tombstonesAtOnce = 16
    /// A restore that receives no data for this long is dropped.
    static let stagingOutlives = Nanoseconds.seconds(3600)
    static let lockDelaysAtOnce = 8
    /// Clients are tidied at every 16th log index.
    static let clientTurns: UInt64 = 16
    static let clientsAtOnce = 4
    /// Each entry may bring a new client, and it takes two rounds to remove one.
    static let clientsAtOnceFromSteadyLevel = 64

    /// So many expired tombstones, and as many lock delays, may wait for the next writes.
    static let overdueMax: Int = 256

    /// How many entries the log needs now only to remove expired rows; at most 256.
    /// - Parameter now: the time that a new entry would have.
    public func entriesToTidy(at now: UInt64) -> Int {
        var (tombstones, lockDelays): (Int, Int) = (0, 0)
        self.tombstoneQueue.forEach(from: TombstonePosition(index: 0, key: ByteKey([]))) { position, _ in
            guard self.hasExpired(position, at: now) else { return false }
            tombstones += 1
            return tombstones < 256 * Self.tombstonesAtOnce
        }
        if tombstones > Self.overdueMax { return tombstones / Self.tombstonesAtOnce }
        self.lockDelays.rows.forEach(from: ByteKey([])) { _, delay in
            if !delay.row.isInForce(at: now) { lockDelays += 1 }
            return lockDelays <= Self.overdueMax
        }
        return lockDelays > Self.overdueMax ? min(self.lockDelays.count / Self.lockDelaysAtOnce, 256) : 0
    }

    private func hasExpired(_ position: TombstonePosition, at now: UInt64) -> Bool {
        self.tombstones.indexed(position.key).map { distance(now, $0.wallTime) >= Self.tombstonesOutlive.rawValue }
            ?? false
    }

    mutating func tidy(_ context: ApplyContext) {
        self.tidyTombstones(context)
        if !self.lockDelays.isEmpty { self.tidyLockDelays(context) }
        if let staging = self.staging, distance(context.now, staging.seenWall) > Self.stagingOutlives.rawValue {
            self.staging = nil
        }
        if context.index % Self.clientTurns == 0, !self.clients.isEmpty { self.tidyClients(context) }
    }

    private mutating func tidyTombstones(_ context: ApplyContext) {
        for _ in 0..<Self.tombstonesAtOnce {
            guard let turn = self.tombstoneQueue.first?.key, self.hasExpired(turn, at: context.now) else { return }
            if turn.index > self.tableIndexes.prefixFloor {
                // A tombstone from a damaged snapshot may have any index.
                self.tableIndexes.forgotten = min(self.lastDeletion(inPeriodOf: turn), self.tableIndexes.kv)
            }
            self.tombstoneQueue.remove(turn)
            self.tombstones.remove(turn.key)
        }
    }

    /// The index of the newest tombstone from the same quarter of an hour by the clock. If `forgotten` rose with each
    /// tombstone, steady deletions would end each blocking query of an idle prefix at once. The periods are the same on all
    /// servers, so one whose snapshot lacked the value has that of the others from the next period on.
    private func lastDeletion(inPeriodOf oldest: TombstonePosition) -> UInt64 {
        func period(_ position: TombstonePosition) -> UInt64 {
            (self.tombstones.get(position.key)?.wallTime ?? 0) / Self.tombstonesOutlive.rawValue
        }
        let wanted: UInt64 = period(oldest)
        var (low, high): (UInt64, UInt64) = (oldest.index, self.tombstoneQueue.last?.key.index ?? 0)
        while low < high {
            let middle: UInt64 = high - (high - low) / 2
            var next: TombstonePosition?
            self.tombstoneQueue.forEach(from: TombstonePosition(index: middle, key: ByteKey([]))) { position, _ in
                next = position
                return false
            }
            if let next, period(next) <= wanted { low = next.index } else { high = middle - 1 }
        }
        return low
    }

    /// Goes round the table. The delays have different lengths, so no order of the keys says which one ends first.
    private mutating func tidyLockDelays(_ context: ApplyContext) {
        var seen: [ByteKey] = []
        self.lockDelays.rows.forEach(from: self.sweepLockDelay) { key, _ in
            seen.append(key)
            return seen.count <= Self.lockDelaysAtOnce
        }
        self.sweepLockDelay = seen.count > Self.lockDelaysAtOnce ? seen.removeLast() : ByteKey([])
        for key in seen where self.lockDelays.get(key)?.isInForce(at: context.now) == false {
            self.lockDelays.remove(key)
        }
    }

    private mutating func tidyClients(_ context: ApplyContext) {
        let most = self.featureLevel < Self.steadyLevel ? Self.clientsAtOnce : Self.clientsAtOnceFromSteadyLevel
        var seen: [(UInt64, ClientWindow)] = []
        self.clients.rows.forEach(from: self.sweepClient) { client, hashed in
            seen.append((client, hashed.row))
            return seen.count <= most
        }
        self.sweepClient = seen.count > most ? seen.removeLast().0 : 0
        for (client, window) in seen { self.tidyClient(client, window, context) }
    }
}
