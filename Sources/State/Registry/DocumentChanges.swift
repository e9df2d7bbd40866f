import PersistentMap
import Units

/// Finds what has changed among the documents of one kind since the last look. The time depends on the changes, not on the number
/// of documents. It keeps the documents of that look in memory.
public struct DocumentChanges: Sendable {
    private let kind: String
    private var seen: PersistentMap<ByteKey, HashedRow<Document>> = PersistentMap()

    public init(kind: String) { self.kind = kind }

    /// Remove `old` first, and then add `new`: both also have some unchanged documents.
    public mutating func take(from registry: Registry) -> (old: [Document], new: [Document]) {
        var (old, new): ([Document], [Document]) = ([], [])
        let present: PersistentMap<ByteKey, HashedRow<Document>> = registry.documents.rows
        self.seen.forEach(notSharedWith: present) { if $1.row.kind == self.kind { old.append($1.row) } }
        present.forEach(notSharedWith: self.seen) { if $1.row.kind == self.kind { new.append($1.row) } }
        self.seen = present
        return (old, new)
    }
}
