import ClusterAPI
import Federation
import Registry
import Succession

/// Says that an operator has deleted a peering. Only this ends it at the peer: a cluster that lacks the peering may be waiting for
/// its backup. It is stored before the peering goes, and counts only once that is gone, or is back from a backup.
struct PeeringDeletion: Codable, Sendable, Equatable {
    static let kind: String = RevocationTable.peeringKind
    static let mostKept: UInt32 = 256

    var name: String
    var id: String
    var peer: Link
    /// True if this side must tell the peer. A peer that dials asks by itself.
    var isOwed: Bool
    /// The peer's founding id. Servers with another one are waiting for their backup, so it is no use to tell them.
    var founding: UInt64?

    /// Nil if no peer could ask about it.
    init?(of record: PeeringRecord) {
        guard let link = record.link, !record.isEnded else { return nil }
        // This may be a restored copy. A peer that tells no history would take it for the original.
        if record.isClosed, record.dials, record.home == nil { return nil }
        self.founding = record.home?.present?.founding
        (self.name, self.id, self.peer, self.isOwed) = (record.name, record.id, link, record.dials)
    }

    var document: Document { Document(kind: Self.kind, name: self.id, body: LinkJSON.bytes(self)) }
}

extension Registry {
    /// True if the peering with this id and that cluster was deleted, on either side.
    func hasDeleted(peering id: String, with cluster: String) -> Bool {
        if let record = self.peeringRecords.first(where: { $0.id == id && $0.link?.cluster == cluster }) {
            if record.isEnded || record.isOpen { return record.isEnded }
        }
        return self.deletion(ofPeering: id)?.peer.cluster == cluster
    }

    func deletion(ofPeering id: String) -> PeeringDeletion? {
        self.document(PeeringDeletion.kind, namedExactly: id).value?.decoded(as: PeeringDeletion.self)
    }

    /// The deletions that peers have not heard of. Clusters that are peers again are left out.
    var owedDeletions: [PeeringDeletion] {
        let peers: Set<String> = Set(self.peeringRecords.filter(\.isOpen).compactMap(\.link?.cluster))
        return self.documents(PeeringDeletion.kind).value.compactMap { $0.decoded(as: PeeringDeletion.self) }
            .filter { $0.isOwed && !peers.contains($0.peer.cluster) }
    }
}
