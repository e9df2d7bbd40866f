import AccessPolicy
import Certificates
import ClusterAPI
import Registry
import Units

/// A primary server's side of the copy, for one secondary. It does no I/O.
///
/// It remembers the state that it has last sent, so the next difference costs as much as has changed. Without that state, it sends
/// the changed records and the names of all others.
public struct CopySource: Sendable {
    private struct Transfer {
        var id: UInt64
        var head: CopyPage
        var state: Registry
        var documents: [Document]
        /// The secondary has the documents up to this index.
        var known: UInt64
    }

    private var sent: (point: CopyPoint, changes: DocumentChanges)?
    private var transfer: Transfer?
    private let pageBytes: Int

    public init(pageBytes: Int = 512 << 10) { self.pageBytes = pageBytes }

    /// - Parameters:
    ///   - state: from a linearizable read. A server that lags behind would seem to have lost the secondary's past.
    ///   - id: a random number.
    public mutating func page(
        for request: CopyRequest, in state: Registry, _ secrets: TokenSecrets, id: UInt64
    ) throws(ClusterError) -> CopyPage {
        if let rest = request.next { return try self.page(at: rest, secrets) }
        guard let lineage = state.lineage.value else { throw .refused(.unavailable, "a restore has come in between") }
        var head = CopyPage(point: lineage.present, knowsBase: request.base.map(lineage.contains) ?? true)
        guard head.knowsBase, request.purpose != .point else { return head }
        let base: CopyPoint? = request.purpose == .changes ? request.base : nil
        let changed: [Document]? = base == head.point ? [] : self.changes(since: base, in: state)
        head.isWhole = changed == nil
        self.sent = (head.point, DocumentChanges(kinds: Registry.sharedKinds, since: state))
        self.transfer = Transfer(
            id: id, head: head, state: state,
            documents: changed ?? Registry.sharedKinds.flatMap { state.documents($0).value }, known: base?.index ?? 0)
        return try self.page(at: CopyPage.Rest(transfer: id, offset: 0), secrets)
    }

    /// One version of each changed document, the old one if it is gone. Nil if that is not enough, or not known.
    private func changes(since base: CopyPoint?, in state: Registry) -> [Document]? {
        guard var sent = self.sent, sent.point == base, state.documentIndex(AuthMethod.kind) <= sent.point.index else {
            return nil
        }
        let (old, new): ([Document], [Document]) = sent.changes.take(from: state)
        var seen: Set<SharedRecord.Key> = []
        return (new + old).filter { Self.isSent($0) && seen.insert(SharedRecord.Key($0)).inserted }
    }

    private static func isSent(_ document: Document) -> Bool {
        document.kind == MeshAuthorityState.kind ? document.name == MeshAuthorityState.name : document.isShared
    }

    private mutating func page(at rest: CopyPage.Rest, _ secrets: TokenSecrets) throws(ClusterError) -> CopyPage {
        guard let transfer, transfer.id == rest.transfer, (0...transfer.documents.count).contains(rest.offset) else {
            throw .refused(.unavailable, "the transfer was interrupted")
        }
        var (page, offset, bytes): (CopyPage, Int, Int) = (transfer.head, rest.offset, 0)
        while offset < transfer.documents.count, bytes < self.pageBytes {
            let document: Document = transfer.documents[offset]
            offset += 1
            guard Self.isSent(document) else { continue }
            var record = SharedRecord(SharedRecord.Key(document), body: nil)
            if !Self.isAlive(document, in: transfer.state) {
                record.body = ""
            } else if transfer.known == 0 || document.modifyIndex > transfer.known {
                record = try SharedRecord(document, secrets)
            }
            page.records.append(record)
            bytes += record.size
        }
        page.next = offset < transfer.documents.count ? CopyPage.Rest(transfer: transfer.id, offset: offset) : nil
        if page.next == nil { self.transfer = nil }
        return page
    }

    private static func isAlive(_ document: Document, in state: Registry) -> Bool {
        guard state.document(document.kind, namedExactly: document.name).value == document else { return false }
        return !document.endsWithMethod || state.accessToken(document.name).value != nil
    }
}
