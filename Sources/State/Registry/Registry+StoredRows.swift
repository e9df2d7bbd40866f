import PersistentMap
import Protocol
import Units

// Finds the stored rows that a write concerns, by the same keys as `apply`.

/// What is removed when a registration's TTL ends.
public enum LeasedRow: Sendable {
    case node(String)
    case service(ServiceInstance)
}

extension Registry {
    public func instance(_ id: String, onNode node: String) -> ServiceInstance? {
        self.services.get(onNodeKey(node, id))
    }

    /// The row whose TTL this registration renews, changes or ends.
    public func row(leasedLike register: LogRegister) -> LeasedRow? {
        Self.leaseName(of: register).flatMap { self.documents.get(documentKey(Self.leaseKind, $0)) }
            .flatMap { self.row(of: $0) }
    }

    /// The rows that are removed together with the session.
    public func rows(leasedBy session: String) -> [LeasedRow] {
        guard let prefix = Document.Owner.session(session).prefix else { return [] }
        var rows: [LeasedRow] = []
        self.ownedDocuments.forEach(prefix: ByteKey(prefix.bytes + documentPrefix(Self.leaseKind).bytes)) { _, key in
            if let row = self.documents.get(key).flatMap({ self.row(of: $0) }) { rows.append(row) }
            return true
        }
        return rows
    }

    private func row(of lease: Document) -> LeasedRow? {
        let (node, service) = Self.subject(of: lease)
        guard let service else { return .node(node) }
        return self.instance(service, onNode: node).map { .service($0) }
    }
}
