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

    private static let entries: Mutex<SizedCache<Key, any AnyObject & Sendable>> = Mutex(SizedCache(limit: 16 << 20))

    /// - Parameter decode: must depend on nothing but the documents. All calls for one type must decode alike.
    public static func value<Value: Sendable>(of documents: [Document], _ decode: () -> Value) -> Value {
        guard let first = documents.first else { return decode() }
        let key = Key(type: ObjectIdentifier(Value.self), kind: first.kind, name: ByteKey(first.name))
        if let known = self.entries.withLock({ $0.value(for: key) }) {
            // The key contains the type.
            let entry: Entry<Value> = unsafeDowncast(known, to: Entry<Value>.self)
            if entry.documents == documents { return entry.value }
        }
        let entry = Entry(documents, decode())
        // A decoded form is estimated at five times its text, which stays in memory with it.
        let bytes: Int = documents.reduce(0) { $0 + 512 + 6 * $1.body.count }
        self.entries.withLock { $0.store(entry, for: key, bytes: bytes) }
        return entry.value
    }

    /// Frees the values that nobody has asked for since the last call.
    public static func removeUnused() { self.entries.withLock { $0.removeUnused() } }
}

extension Document {
    /// Nil for a body that is not the JSON of this type.
    public func decoded<Value: Decodable & Sendable>(as type: Value.Type) -> Value? {
        DecodedDocuments.value(of: [self]) { () -> Value? in try? JSONDecoder().decode(type, from: Data(self.body)) }
    }
}
