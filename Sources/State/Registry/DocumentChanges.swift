import PersistentMap
import Units

/// Finds what has changed among the documents of one kind since the last look. The time depends on the changes, not on the number
/// of documents. It keeps the documents of that look in memory.
public struct DocumentChanges: Sendable {
    private let kind: String
    private var seen: PersistentMap<ByteKey, HashedRow<Document>> = PersistentMap()

    public init(kind: String) { self.kind = kind }

    /// A changed document is in both lists.
    public mutating func take(from registry: Registry) -> (old: [Document], new: [Document]) {
        var (old, new): ([Document], [Document]) = ([], [])
        registry.documents.rows.forEachDifference(
            from: self.seen, isSame: { $0.hash == $1.hash && $0.row.modifyIndex == $1.row.modifyIndex },
            { [kind = self.kind] _, before, after in
                if let before, before.row.kind == kind { old.append(before.row) }
                if let after, after.row.kind == kind { new.append(after.row) }
            })
        self.seen = registry.documents.rows
        return (old, new)
    }
}
