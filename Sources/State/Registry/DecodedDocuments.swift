import FoundationEssentials
import Synchronization
import Units

/// Keeps the decoded forms of documents, for the whole process. Decoding takes longer than all the rest of a request.
///
/// A value is used only for documents that equal its own in every byte. So the cache never changes a result, also not after a
/// restore, or with several states in one process.
public enum DecodedDocuments {
    private struct Key: Hashable, Sendable {
        let type: ObjectIdentifier
        let kind: String
        let name: ByteKey
    }

    private final class Entry<Value: Sendable>: Sendable {
        let documents: [Document]
        let value: Value

        init(_ documents: [Document], _ value: Value) { (self.documents, self.value) = (documents, value) }
    }

    private struct Slot: Sendable {
        let entry: any AnyObject & Sendable
        let bytes: Int
        var isUsed: Bool
    }

    /// Unlike a `SizedCache`, it keeps most entries while a list is read that is longer than the limit.
    private struct Table: Sendable {
        var slots: [Key: Slot] = [:]
        /// The keys of `slots`. The one after `hand` is evicted next.
        var keys: [Key] = []
        var hand: Int = 0
        var bytes: Int = 0
        var overflows: Int = 0

        mutating func entry(for key: Key) -> (any AnyObject & Sendable)? {
            guard let place = self.slots.index(forKey: key) else { return nil }
            self.slots.values[place].isUsed = true
            return self.slots.values[place].entry
        }

        /// A full table admits every eighth new key.
        mutating func store(_ entry: any AnyObject & Sendable, for key: Key, bytes: Int) {
            let earlier: Int? = self.slots[key]?.bytes
            if earlier == nil, self.bytes + bytes > DecodedDocuments.limit {
                self.overflows += 1
                if self.overflows % 8 != 0 { return }
            }
            if earlier == nil { self.keys.append(key) }
            self.slots[key] = Slot(entry: entry, bytes: bytes, isUsed: earlier != nil)
            self.bytes += bytes - (earlier ?? 0)
            while self.bytes > DecodedDocuments.limit {
                let last: Int = self.keys.count - 1
                self.hand = self.hand < last ? self.hand + 1 : 0
                self.keys.swapAt(self.hand, last)
                let evicted: Slot? = self.slots.removeValue(forKey: self.keys.removeLast())
                self.bytes -= evicted?.bytes ?? 0
            }
        }
    }

    private static let limit: Int = 16 << 20
    private static let table: Mutex<Table> = Mutex(Table())

    /// - Parameter decode: must depend on nothing but the documents. All calls for one type must decode alike.
    public static func value<Value: Sendable>(of documents: [Document], _ decode: () -> Value) -> Value {
        guard let first = documents.first else { return decode() }
        let key = Key(type: ObjectIdentifier(Value.self), kind: first.kind, name: ByteKey(first.name))
        if let known = self.table.withLock({ $0.entry(for: key) }) {
            // The key contains the type.
            let entry: Entry<Value> = unsafeDowncast(known, to: Entry<Value>.self)
            if self.areSame(entry.documents, documents) { return entry.value }
        }
        let entry = Entry(documents, decode())
        // A decoded form is estimated at five times its text, which stays in memory with it.
        let bytes: Int = documents.reduce(0) { $0 + 512 + 6 * $1.body.count }
        if bytes <= self.limit / 2 { self.table.withLock { $0.store(entry, for: key, bytes: bytes) } }
        return entry.value
    }

    /// Frees the values that nobody has asked for since the last call.
    public static func removeUnused() {
        let old: Table = self.table.withLock { (table: inout Table) -> Table in
            let old: Table = table
            table = Table()
            for key in old.keys {
                if let slot = old.slots[key], slot.isUsed { table.store(slot.entry, for: key, bytes: slot.bytes) }
            }
            return old
        }
        // The values are freed outside the lock.
        withExtendedLifetime(old) {}
    }

    /// `String`'s own equality also holds for some strings with different bytes. A kind is ASCII.
    private static func areSame(_ left: [Document], _ right: [Document]) -> Bool {
        left.elementsEqual(right) { (left: Document, right: Document) -> Bool in
            left == right && sameBytes(left.name, right.name) && sameBytes(left.alias, right.alias)
                && sameBytes(Self.name(of: left.owner), Self.name(of: right.owner))
        }
    }

    private static func name(of owner: Document.Owner) -> String {
        switch owner {
        case .nobody: ""
        case .session(let name), .node(let name): name
        }
    }
}

extension Document {
    /// Nil for a body that is not the JSON of this type.
    public func decoded<Value: Decodable & Sendable>(as type: Value.Type) -> Value? {
        DecodedDocuments.value(of: [self]) { () -> Value? in try? JSONDecoder().decode(type, from: Data(self.body)) }
    }
}
