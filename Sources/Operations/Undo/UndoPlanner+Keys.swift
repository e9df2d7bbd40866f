import JSON
import Registry
import Units

// Each write of a key is a compare-and-set, so it keeps a change that comes after the plan.
extension UndoPlanner {
    /// Consul's clients give these flags to the key that lists the holders of a semaphore.
    private static let semaphoreFlags: UInt64 = 0xE0F6_9A2B_AA41_4DE0
    private static let shownBytesMax: Int = 8192

    /// Brings back the version of a backup.
    public mutating func bringBack(_ old: KVEntry, over present: KVEntry?) {
        if let present, present.value == old.value, present.flags == old.flags {
            self.plan.Unchanged += 1
            return
        }
        let (wanted, now): (KeyVersion, KeyVersion?) = (KeyVersion(KeyContent(old)), present.map(Self.version))
        if let reason = Self.obstacle([wanted], now) { return self.skip(.key, old.key.description, because: reason) }
        if now != nil, !self.overwrites { return self.plan.Conflicts.append(self.change(old.key, now, wanted)) }
        self.write(old.key, wanted, over: now, at: present?.modifyIndex ?? 0)
    }

    /// Undoes the changes of keys among these, which begin with the oldest.
    public mutating func undoKeys(_ changes: [RecordChange], in state: Registry) {
        var all: [(key: ByteKey, step: Reversal<KeyVersion>.Step, isErased: Bool)] = []
        for change in changes {
            if case .key(let key, let before, let after) = change.subject {
                all.append((key, (before, after), change.isErased))
            }
        }
        // The sort is stable.
        all.sort { $0.key < $1.key }
        var start: Int = 0
        while start < all.count {
            let key: ByteKey = all[start].key
            let end: Int = all[start...].firstIndex { $0.key != key } ?? all.count
            if all[start..<end].contains(where: \.isErased) {
                self.skip(.key, key.description, because: Self.erased)
            } else {
                self.undo(key, all[start..<end].map(\.step), over: state.kvEntry(key).value)
            }
            start = end
        }
    }

    private mutating func undo(_ key: ByteKey, _ steps: [Reversal<KeyVersion>.Step], over present: KVEntry?) {
        let now: KeyVersion? = present.map(Self.version)
        let reversal = Reversal(steps, present: now, overwrites: self.overwrites, areSame: KeyVersion.areSame)
        if KeyVersion.areSame(now, reversal.wanted) {
            self.plan.Unchanged += 1
            return
        }
        if let reason = Self.obstacle(steps.flatMap { [$0.before, $0.after] }, now) {
            return self.skip(.key, key.description, because: reason)
        }
        if !KeyVersion.areSame(now, reversal.target) {
            self.write(key, reversal.target, over: now, at: present?.modifyIndex ?? 0)
        }
        if reversal.hasConflict { self.plan.Conflicts.append(self.change(key, reversal.target, reversal.wanted)) }
    }

    private static func version(_ entry: KVEntry) -> KeyVersion { KeyVersion(KeyContent(entry)) }

    private static func obstacle(_ old: [KeyVersion?], _ present: KeyVersion?) -> String? {
        if old.contains(where: { $0?.isLocked == true }) { return "a session held it" }
        if present?.isLocked == true { return "a session holds it" }
        let isSemaphore: Bool =
            present?.flags == Self.semaphoreFlags || old.contains { $0?.flags == Self.semaphoreFlags }
        return isSemaphore ? "it belongs to a semaphore" : nil
    }

    private mutating func change(_ key: ByteKey, _ before: KeyVersion?, _ after: KeyVersion?) -> UndoPlan.Change {
        func text(_ version: KeyVersion) -> String {
            "\(version.size) \(version.size == 1 ? "byte" : "bytes")"
                + (version.flags == 0 ? "" : ", flags \(version.flags)")
        }
        func value(_ version: KeyVersion) -> String? {
            version.size > Self.shownBytesMax ? nil : version.value.flatMap { String(validating: $0, as: UTF8.self) }
        }
        var change = UndoPlan.Change(
            Kind: .key, Name: key.description, Before: before.map(text), After: after.map(text))
        if self.valuesLeft > 0 {
            self.valuesLeft -= 1
            (change.ValueBefore, change.ValueAfter) = (before.flatMap(value), after.flatMap(value))
        }
        return change
    }

    private mutating func write(_ key: ByteKey, _ target: KeyVersion?, over present: KeyVersion?, at index: UInt64) {
        let change: UndoPlan.Change = self.change(key, present, target)
        let operation: [UInt8] = Self.operation(target, name: change.Name, index: index)
        // JSON can't name a key that is no UTF-8.
        guard operation.count + 2 <= self.bytesMax, ByteKey(change.Name) == key else {
            let path: String = "/v1/kv/\(PercentEncoding.of(bytes: key.bytes))?exact&cas=\(index)"
            guard let target else { return self.add("DELETE", path, [], [change]) }
            return self.add("PUT", path + "&flags=\(target.flags)", target.value ?? [], [change])
        }
        if self.changes.count == self.operationsMax || self.transaction.count + operation.count + 2 > self.bytesMax {
            self.endTransaction()
        }
        self.transaction.append(UInt8(ascii: self.changes.isEmpty ? "[" : ","))
        self.transaction += operation
        self.changes.append(change)
    }

    private static func operation(_ target: KeyVersion?, name: String, index: UInt64) -> [UInt8] {
        var writer = JSONWriter()
        writer.object { writer in
            writer.object("KV") { writer in
                writer.field("Verb", target == nil ? "delete-cas" : "cas")
                writer.field("Key", name)
                if let target {
                    writer.field("Value") { $0.base64(target.value ?? []) }
                    writer.field("Flags", target.flags)
                }
                writer.field("Index", index)
            }
        }
        return writer.bytes()
    }

    mutating func endTransaction() {
        if self.changes.isEmpty { return }
        self.add("PUT", "/v1/txn", self.transaction + [UInt8(ascii: "]")], self.changes)
        (self.transaction, self.changes) = ([], [])
    }
}
