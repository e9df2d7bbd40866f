import JSON
import Registry
import Units

/// Compares earlier versions of records with the present ones, and makes the writes that bring them back. It deletes nothing.
public struct UndoPlanner: Sendable {
    private let overwrites: Bool
    private let operationsMax: Int
    private let bytesMax: Int
    private var plan = UndoPlan()
    /// The next transaction, without its closing bracket.
    private var transaction: [UInt8] = []
    private var changes: [UndoPlan.Change] = []

    /// - Parameters:
    ///   - overwrites: false leaves a record with other content as it is.
    ///   - operationsMax: for one transaction, like `bytesMax`.
    public init(overwrites: Bool, operationsMax: Int, bytesMax: Int) {
        (self.overwrites, self.operationsMax, self.bytesMax) = (overwrites, operationsMax, bytesMax)
    }

    public mutating func finish() -> UndoPlan {
        self.endTransaction()
        return self.plan
    }

    // MARK: - Keys

    /// Each write is a compare-and-set, so it keeps a change that comes after the plan.
    public mutating func bringBack(_ old: KVEntry, over present: KVEntry?) {
        if let present, present.value == old.value, present.flags == old.flags {
            self.plan.Unchanged += 1
            return
        }
        let name: String = old.key.description
        if let reason = Self.obstacle(old, present) {
            return self.plan.Skipped.append(UndoPlan.Omission(Kind: .key, Name: name, Reason: reason))
        }
        let change = UndoPlan.Change(Kind: .key, Name: name, Before: present.map(Self.text), After: Self.text(old))
        if present != nil, !self.overwrites { return self.plan.Conflicts.append(change) }
        let index: UInt64 = present?.modifyIndex ?? 0
        let operation: [UInt8] = Self.operation(old, name: name, index: index)
        // JSON can't name a key that is no UTF-8.
        guard operation.count + 2 <= self.bytesMax, ByteKey(name) == old.key else {
            let path: String =
                "/v1/kv/\(PercentEncoding.of(bytes: old.key.bytes))?exact&cas=\(index)&flags=\(old.flags)"
            return self.add("PUT", path, old.value, [change])
        }
        if self.changes.count == self.operationsMax || self.transaction.count + operation.count + 2 > self.bytesMax {
            self.endTransaction()
        }
        self.transaction.append(UInt8(ascii: self.changes.isEmpty ? "[" : ","))
        self.transaction += operation
        self.changes.append(change)
    }

    /// Consul's clients give these flags to the key that lists the holders of a semaphore.
    private static let semaphoreFlags: UInt64 = 0xE0F6_9A2B_AA41_4DE0

    private static func obstacle(_ old: KVEntry, _ present: KVEntry?) -> String? {
        if !old.session.isEmpty { return "a session held it" }
        if present?.session.isEmpty == false { return "a session holds it" }
        return [old.flags, present?.flags].contains(Self.semaphoreFlags) ? "it belongs to a semaphore" : nil
    }

    private static func text(_ entry: KVEntry) -> String {
        "\(entry.value.count) \(entry.value.count == 1 ? "byte" : "bytes")"
            + (entry.flags == 0 ? "" : ", flags \(entry.flags)")
    }

    private static func operation(_ entry: KVEntry, name: String, index: UInt64) -> [UInt8] {
        var writer = JSONWriter()
        writer.object { writer in
            writer.object("KV") { writer in
                writer.field("Verb", "cas")
                writer.field("Key", name)
                writer.field("Value") { $0.base64(entry.value) }
                writer.field("Flags", entry.flags)
                writer.field("Index", index)
            }
        }
        return writer.bytes()
    }

    private mutating func endTransaction() {
        if self.changes.isEmpty { return }
        self.add("PUT", "/v1/txn", self.transaction + [UInt8(ascii: "]")], self.changes)
        (self.transaction, self.changes) = ([], [])
    }

    // MARK: - Other records

    public mutating func bringBack(_ old: UndoRecord, over present: UndoRecord?) {
        if present?.content == old.content {
            self.plan.Unchanged += 1
            return
        }
        if let obstacle = old.obstacle {
            return self.plan.Skipped.append(UndoPlan.Omission(Kind: old.kind, Name: old.name, Reason: obstacle))
        }
        let change = UndoPlan.Change(
            Kind: old.kind, Name: old.name, Before: present?.text, After: old.text,
            Effect: present == nil ? old.effect : nil)
        if present != nil, !self.overwrites { return self.plan.Conflicts.append(change) }
        let body: [UInt8] = old.body.encoded()
        if old.kind == .config { return self.add("PUT", "/v1/config?cas=\(present?.modifyIndex ?? 0)", body, [change]) }
        let route: String = old.kind == .query ? "/v1/query" : "/v1/acl/\(old.kind.rawValue)"
        if present != nil { return self.add("PUT", "\(route)/\(PercentEncoding.of(old.id))", body, [change]) }
        self.add(old.kind == .query ? "POST" : "PUT", "\(route)?restore", body, [change])
    }

    private mutating func add(_ method: String, _ path: String, _ body: [UInt8], _ changes: [UndoPlan.Change]) {
        self.plan.Writes.append(UndoPlan.Write(Method: method, Path: path, Body: Base64.encode(body), Changes: changes))
    }
}
