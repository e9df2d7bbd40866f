import PersistentMap
import Protocol
import Units

/// Marks a deleted key, or the prefix of a deleted tree. It is kept for a while, so that the index of a prefix does not
/// go back when the newest key below it is deleted.
struct Tombstone: Sendable, Equatable {
    var index: UInt64
    /// The time of the deletion, from the envelope.
    var wallTime: UInt64
}

/// A tombstone's position in the removal queue, which is ordered by age.
struct TombstonePosition: Comparable, Sendable {
    var index: UInt64
    var key: ByteKey

    static func < (left: TombstonePosition, right: TombstonePosition) -> Bool {
        left.index != right.index ? left.index < right.index : left.key < right.key
    }
}

/// After a session ends, nobody may lock its former keys until this time.
struct LockDelay: Sendable, Equatable {
    /// Nanoseconds since 1970, compared with the wall times of envelopes.
    var until: UInt64

    /// An end that is farther away than the longest delay means that the clock went back. The delay then no longer
    /// counts, or the key would stay locked for as long as the clock went back.
    func isInForce(at now: UInt64) -> Bool {
        now < self.until && self.until - now <= Registry.longestLockDelay.rawValue
    }
}

/// The requested fields of a put. The other fields of the key come from its present state.
struct KVWrite {
    var key: ByteKey
    var value: [UInt8]
    var flags: UInt64
}

extension Registry {
    static let longestLockDelay = Nanoseconds.seconds(60)

    mutating func applyPut(_ put: LogKVPut, _ context: inout ApplyContext) throws(CommandFailure) -> Bool {
        let write = KVWrite(key: ByteKey(put.key.array), value: put.value.array, flags: put.flags)
        guard !write.key.isEmpty else { throw .invalid("Missing key name") }
        switch put.mode {
        case .putSet:
            self.setKey(write, &context)
            return true
        case .putCas:
            return self.casKey(write, put.casIndex, &context) != nil
        case .putAcquire:
            if self.isLockDelayed(write.key, at: context.now) { return false }
            return try self.lockKey(write, put.session, &context) != nil
        case .putRelease:
            return try self.unlockKey(write, put.session, &context) != nil
        case .UNRECOGNIZED(let mode):
            throw .stop(.unknownCommand("KV put mode \(mode)", LogIndex(context.index)))
        }
    }

    mutating func applyDelete(_ delete: LogKVDelete, _ context: inout ApplyContext) throws(CommandFailure) -> Bool {
        let key = ByteKey(delete.key.array)
        switch delete.mode {
        case .deleteKey:
            self.deleteKey(key, &context)
            return true
        case .deleteTree:
            self.deleteTree(key, &context)
            return true
        case .deleteCas:
            return self.deleteKey(key, ifModifiedAt: delete.casIndex, &context)
        case .UNRECOGNIZED(let mode):
            throw .stop(.unknownCommand("KV delete mode \(mode)", LogIndex(context.index)))
        }
    }

    func isLockDelayed(_ key: ByteKey, at now: UInt64) -> Bool {
        self.lockDelays.get(key)?.isInForce(at: now) ?? false
    }
}

// MARK: - Operations. Each returns the resulting entry, or nil when its condition does not hold.

extension Registry {
    /// Locks are advisory: the present holder keeps the lock.
    @discardableResult
    mutating func setKey(_ write: KVWrite, _ context: inout ApplyContext) -> KVEntry {
        let existing = self.kv.get(write.key)
        return self.store(
            write, session: existing?.session ?? "", lockIndex: existing?.lockIndex ?? 0, over: existing, &context)
    }

    /// Index 0 requires that the key does not exist.
    mutating func casKey(_ write: KVWrite, _ index: UInt64, _ context: inout ApplyContext) -> KVEntry? {
        let existing = self.kv.get(write.key)
        guard (existing?.modifyIndex ?? 0) == index else { return nil }
        return self.store(
            write, session: existing?.session ?? "", lockIndex: existing?.lockIndex ?? 0, over: existing, &context)
    }

    /// The caller must check the lock delay.
    mutating func lockKey(
        _ write: KVWrite, _ session: String, _ context: inout ApplyContext
    ) throws(CommandFailure) -> KVEntry? {
        guard !session.isEmpty else { throw .invalid("missing session") }
        guard self.sessions.contains(ByteKey(session)) else { throw .invalid("invalid session \(quoted(session))") }
        let existing = self.kv.get(write.key)
        var lockIndex = existing?.lockIndex ?? 0
        if let existing, !existing.session.isEmpty {
            if existing.session != session { return nil }
        } else if lockIndex < .max {
            // Only a backup can bring the largest number.
            lockIndex += 1
        }
        return self.store(write, session: session, lockIndex: lockIndex, over: existing, &context)
    }

    mutating func unlockKey(
        _ write: KVWrite, _ session: String, _ context: inout ApplyContext
    ) throws(CommandFailure) -> KVEntry? {
        guard !session.isEmpty else { throw .invalid("missing session") }
        guard let existing = self.kv.get(write.key), existing.session == session else { return nil }
        return self.store(write, session: "", lockIndex: existing.lockIndex, over: existing, &context)
    }

    /// Deleting an absent key changes no index.
    mutating func deleteKey(_ key: ByteKey, _ context: inout ApplyContext) {
        guard let dropped = self.drop(key) else { return }
        context.noteDeleted(dropped)
        self.bury(key, context)
        self.tableIndexes.kv = context.index
        context.touch(.kv, key)
    }

    /// Returns true also when the key is absent, whatever the index.
    mutating func deleteKey(_ key: ByteKey, ifModifiedAt index: UInt64, _ context: inout ApplyContext) -> Bool {
        guard let existing = self.kv.get(key) else { return true }
        guard existing.modifyIndex == index else { return false }
        self.deleteKey(key, &context)
        return true
    }

    /// A single tombstone at the prefix stands for the whole tree.
    mutating func deleteTree(_ prefix: ByteKey, _ context: inout ApplyContext) {
        var (count, bytes): (Int, Int) = (0, 0)
        let before: PersistentMap<ByteKey, HashedRow<KVEntry>> = self.kv.rows
        var locks: [ByteKey] = []
        self.kv.removeAll(prefix: prefix) { hashed in
            if count < ApplyContext.treeKeysMax { context.noteDeleted(hashed.row) }
            if !hashed.row.session.isEmpty { locks.append(heldKey(hashed.row.session, hashed.row.key)) }
            count += 1
            bytes += hashed.row.key.count + hashed.row.value.count
        }
        guard count > 0 else { return }
        for lock in locks { self.heldKeys.remove(lock) }
        if count > ApplyContext.treeKeysMax {
            let tree = DeletedTree(prefix: prefix, count: count - ApplyContext.treeKeysMax, bytes: bytes, rows: before)
            context.changes.append(.keys(tree))
        }
        self.bury(prefix, context)
        self.tableIndexes.kv = context.index
        context.touch(.kv, prefix, isPrefix: true)
    }
}

// MARK: - Rows

extension Registry {
    /// Writing the same content again changes no index and wakes nobody.
    private mutating func store(
        _ write: KVWrite, session: String, lockIndex: UInt64, over existing: KVEntry?, _ context: inout ApplyContext
    ) -> KVEntry {
        if let existing, existing.flags == write.flags, existing.lockIndex == lockIndex, existing.session == session,
            ByteKey(existing.value) == ByteKey(write.value)
        {
            return existing
        }
        let entry = KVEntry(
            key: write.key, value: write.value, flags: write.flags, lockIndex: lockIndex, session: session,
            createIndex: existing?.createIndex ?? context.index, modifyIndex: context.index)
        let holder = existing?.session ?? ""
        invariant(
            lockIndex >= existing?.lockIndex ?? 0,
            "entry \(context.index) lowers a lock index from \(existing?.lockIndex ?? 0) to \(lockIndex)")
        if holder != session {
            invariant(holder.isEmpty || session.isEmpty, "entry \(context.index) takes a lock from its holder")
            if !holder.isEmpty { self.heldKeys.remove(heldKey(holder, write.key)) }
            if !session.isEmpty { self.heldKeys.set(heldKey(session, write.key), write.key) }
        }
        self.kv.set(write.key, entry)
        context.noteKey(before: existing, after: entry)
        self.tableIndexes.kv = context.index
        context.touch(.kv, write.key)
        return entry
    }

    /// Removes the lock of a session that has ended.
    mutating func releaseKey(_ key: ByteKey, _ context: inout ApplyContext) {
        guard let existing = self.kv.get(key) else { return }
        let write = KVWrite(key: key, value: existing.value, flags: existing.flags)
        _ = self.store(write, session: "", lockIndex: existing.lockIndex, over: existing, &context)
    }

    private mutating func drop(_ key: ByteKey) -> KVEntry? {
        guard let removed = self.kv.remove(key) else { return nil }
        if !removed.session.isEmpty { self.heldKeys.remove(heldKey(removed.session, key)) }
        return removed
    }

    private mutating func bury(_ key: ByteKey, _ context: ApplyContext) {
        self.loadTombstone(key, Tombstone(index: context.index, wallTime: context.now))
    }

    mutating func loadTombstone(_ key: ByteKey, _ tombstone: Tombstone) {
        if let earlier = self.tombstones.get(key) {
            let position = self.tombstoneQueue.remove(TombstonePosition(index: earlier.index, key: key))
            invariant(position != nil, "the tombstone of entry \(earlier.index) is not in the queue")
        }
        self.tombstones.set(key, tombstone)
        self.tombstoneQueue.set(TombstonePosition(index: tombstone.index, key: key), Nothing())
    }

    mutating func loadKey(_ entry: KVEntry) {
        if let earlier = self.kv.get(entry.key), !earlier.session.isEmpty {
            self.heldKeys.remove(heldKey(earlier.session, entry.key))
        }
        self.kv.set(entry.key, entry)
        if !entry.session.isEmpty { self.heldKeys.set(heldKey(entry.session, entry.key), entry.key) }
    }
}
