import AccessPolicy
import Protocol
import Registry
import Units

/// The tokens and peerings that have been revoked. The log entry that deletes a global token writes its row: at the
/// primary the deletion, and at a secondary the copy. A restore keeps the rows, and `datacenter accept` has the primary obey them.
public enum RevocationTable {
    /// The name of such a document is the accessor. Its body is the token's time of creation, because accessors can be used again.
    public static let tokenKind: String = "revoked-token"
    /// The module `Peering` writes these.
    public static let peeringKind: String = "peering-deletion"
    /// The documents that a restore does not take back.
    static let kinds: [String] = [Self.tokenKind, Self.peeringKind]
    public static let mostKept: UInt32 = 10_000

    /// The row for a document that is deleted. Nil unless it is a global token that has not expired, in a cluster with links.
    public static func row(for document: Document, in state: Registry) -> Document? {
        guard document.kind == AccessToken.kind, document.isShared, state.hasLinksDocument,
            let token = AccessToken(document), !token.isExpired(at: state.newestWallTime)
        else { return nil }
        return Document(
            kind: Self.tokenKind, name: token.id, body: Array(String(token.createTime).utf8), createIndex: .max)
    }

    /// The commands that write the rows for these documents.
    public static func commands(for documents: [Document], in state: Registry) -> [LogCommand] {
        var commands: [LogCommand] = documents.compactMap { Self.row(for: $0, in: state) }.map(DocumentStore.putting)
        // Dropping the oldest rows reads all of them, so most single deletions leave that to a later one.
        if commands.count > 1 || !commands.isEmpty && state.appliedIndex.rawValue.isMultiple(of: 61) {
            commands[commands.count - 1].documentPut.newestKept = Self.mostKept
        }
        return commands
    }

    /// True if the table has this token, which another datacenter has sent.
    public static func contains(_ document: Document, in state: Registry) -> Bool {
        Self.row(for: document, in: state).map { Self.missing(of: [$0], in: state).isEmpty } ?? false
    }

    public static func all(in state: Registry) -> [Document] { Self.kinds.flatMap { state.documents($0).value } }

    public static func missing(of rows: [Document], in state: Registry) -> [Document] {
        rows.filter { state.document($0.kind, namedExactly: $0.name).value?.body != $0.body }
    }

    /// Merges the present table into that of a backup, before its restore.
    public static func carry(from present: Registry, into backup: inout Registry) {
        for row in Self.missing(of: Self.all(in: present), in: backup) { backup.load(row) }
    }
}
