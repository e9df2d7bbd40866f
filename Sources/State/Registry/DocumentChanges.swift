import PersistentMap
import Units

/// Finds what has changed among the documents of some kinds since the last look. The time depends on the changes, not on the number
/// of documents. It keeps the documents of that look in memory.
public struct DocumentChanges: Sendable {
    private let kinds: [String]
    private var seen: PersistentMap<ByteKey, HashedRow<Document>> = PersistentMap()

    public init(kind: String) { self.kinds = [kind] }

    public init(kinds: [String], since registry: Registry) {
        (self.kinds, self.seen) = (kinds, registry.documents.rows)
    }

    /// A changed document is in both lists.
    public mutating func take(from registry: Registry) -> (old: [Document], new: [Document]) {
        var (old, new): ([Document], [Document]) = ([], [])
        registry.documents.rows.forEachDifference(
            from: self.seen, isSame: { $0.hash == $1.hash && $0.row.modifyIndex == $1.row.modifyIndex },
            { [kinds = self.kinds] _, before, after in
                if let before, kinds.contains(before.row.kind) { old.append(before.row) }
                if let after, kinds.contains(after.row.kind) { new.append(after.row) }
            })
        self.seen = registry.documents.rows
        return (old, new)
    }
}
