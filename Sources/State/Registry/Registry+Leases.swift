import Protocol
import Units

// Registrations with a TTL, for services that no agent looks after. Each depends on a session, and the session lasts as
// long as the client repeats the registration. A document of kind "lease", owned by the session, says what ends with
// it. The document's name is "node" or "node/service-id" in ASCII lower case.
extension Registry {
    static let leaseKind = "lease"
    /// True when a lease may exist: one was created before, or a backup was restored.
    private var knowsLeases: Bool {
        self.documentIndexes.contains(ByteKey(Self.leaseKind))
            || self.featureLevel >= Self.steadyLevel && self.tableIndexes.restore > 0
    }

    /// Call it after the registration was stored.
    /// - Returns: the session that the registration depends on; nil when it has no TTL.
    mutating func applyLease(
        of register: LogRegister, _ context: inout ApplyContext
    ) throws(CommandFailure) -> String? {
        guard register.hasLease || self.knowsLeases, let name = Self.leaseName(of: register) else { return nil }
        let key = documentKey(Self.leaseKind, name)
        let before = self.documents.get(key)
        if !register.hasLease {
            // The registration has no TTL any more and becomes permanent.
            if before != nil { self.endLease(key, &context) }
            return nil
        }
        guard !register.node.name.utf8.contains(0x2F) else {
            throw .invalid("a registration with a TTL needs a node name without a slash")
        }
        if case .session(let id) = before?.owner, let session = self.sessions.get(ByteKey(id)),
            session.ttl.rawValue == register.lease.ttlNs
        {
            return id
        }
        if before != nil { self.endLease(key, &context) }
        var create = register.lease
        create.node = register.node.name
        let id = try self.applySessionCreate(create, &context)
        let lease = Document(
            kind: Self.leaseKind, name: name, owner: .session(id), body: [], createIndex: context.index,
            modifyIndex: context.index)
        self.loadDocument(lease)
        self.noteDocument(key, of: Self.leaseKind, &context)
        return id
    }

    /// Nil for requests that contain checks only: they do not change the lease of the node or of a service.
    static func leaseName(of register: LogRegister) -> String? {
        let node = String(decoding: foldedKey(register.node.name).bytes, as: UTF8.self)
        if register.hasService {
            let id = register.service.id.isEmpty ? register.service.name : register.service.id
            return "\(node)/\(String(decoding: foldedKey(id).bytes, as: UTF8.self))"
        }
        if register.hasLease { return node }
        return register.skipNodeUpdate || !register.checks.isEmpty ? nil : node
    }

    /// Ends the lease, but keeps the registration.
    private mutating func endLease(_ key: ByteKey, _ context: inout ApplyContext) {
        guard let lease = self.dropDocument(key, &context), case .session(let id) = lease.owner else { return }
        self.destroySession(id, &context)
    }

    /// Removes the registration together with its lease.
    mutating func leaseEnded(_ lease: Document, _ context: inout ApplyContext) {
        let (node, service) = Self.subject(of: lease)
        if let service { self.removeService(service, on: node, &context) } else { self.removeNode(node, &context) }
    }

    /// The service's id is nil for the lease of a node.
    static func subject(of lease: Document) -> (node: String, service: String?) {
        let parts = lease.name.split(separator: "/", maxSplits: 1, omittingEmptySubsequences: false)
        return parts.count == 2 ? (String(parts[0]), String(parts[1])) : (lease.name, nil)
    }

    /// A deregistered service needs no lease.
    mutating func endLease(ofService id: String, on node: String, _ context: inout ApplyContext) {
        guard self.knowsLeases else { return }
        let name = [node, id].map { String(decoding: foldedKey($0).bytes, as: UTF8.self) }.joined(separator: "/")
        self.endLease(documentKey(Self.leaseKind, name), &context)
    }
}
