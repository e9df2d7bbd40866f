import APIModel
import AccessPolicy
import ClusterAPI
import Protocol
import Registry
import Threads
import Units

/// Whoever asks for a change of this machine's registrations over the API.
public struct LocalWriter: Sendable {
    /// False while access control is off. The rights are then asked only so that their use is recorded.
    let isLimited: Bool
    /// Whom a waiting request is charged to.
    let owner: Owner?
    /// Nil if the writer has the right.
    let refusal: @Sendable (AccessQuestion) -> AccessRefusal?

    public init(isLimited: Bool, owner: Owner? = nil, refusal: @escaping @Sendable (AccessQuestion) -> AccessRefusal?) {
        self.isLimited = isLimited
        self.owner = owner
        self.refusal = refusal
    }
}

/// Checks a writer against every row that a request has turned out to change: as it is written, and as it is stored. This happens
/// when the request is decided, so no other request comes between the check and the change.
struct ChangeRights {
    private let rows: LocalRows
    private let writer: LocalWriter
    /// The service that the request is about. Its right is enough to remove its own sidecar.
    private let subject: ByteKey?
    /// The names of the services that the request writes, by their ids.
    private var brought: [ByteKey: String] = [:]
    private var granted: Set<AccessQuestion> = []

    init(of writer: LocalWriter, for request: AgentRequest, _ rows: LocalRows) {
        (self.rows, self.writer) = (rows, writer)
        switch request {
        case .putService(let definition, _, _): self.subject = ByteKey(definition.effectiveID)
        case .removeService(let id): self.subject = ByteKey(id)
        case .putCheck, .removeCheck, .maintainService, .maintainNode, .removeConfiguredServices,
            .removeConfiguredChecks, .removeOverdueService:
            self.subject = nil
        }
    }

    mutating func require(_ changes: [RowChange]) throws(LocalAgentError) {
        for case .putService(let definition, _, _) in changes {
            for need in definition.catalogForm().needsToWrite { try self.require(need) }
            self.brought[ByteKey(definition.effectiveID)] = definition.name
        }
        for change in changes {
            switch change {
            case .putService: try self.requireStored(change.key)
            case .putCheck(let definition, _):
                try self.requireOwner(ofChecksOf: definition.serviceID)
                try self.requireTarget(of: definition)
                try self.requireStored(change.key)
            case .removeService, .removeCheck: try self.requireStored(change.key, toRemove: true)
            }
        }
    }

    private mutating func requireStored(_ key: RowKey, toRemove: Bool = false) throws(LocalAgentError) {
        for id in self.rows.spellings.of(key) {
            if key.isService {
                if let service = self.rows.services[id] { try self.require(service, toRemove: toRemove) }
            } else if let check = self.rows.checks[id] {
                try self.requireOwner(ofChecksOf: check.row.serviceID, toRemove: toRemove)
            }
        }
    }

    /// - Parameter id: "" for the node itself.
    private mutating func requireOwner(ofChecksOf id: String, toRemove: Bool = false) throws(LocalAgentError) {
        if id.isEmpty { return try self.require(.write(.node, self.rows.node.row.name)) }
        try self.requireStored(.service(id), toRemove: toRemove)
    }

    private mutating func require(_ service: LocalService, toRemove: Bool) throws(LocalAgentError) {
        if toRemove, ByteKey(service.parent) == self.subject,
            let destination = ServiceInstance(service.row, node: "").proxiedService,
            (try? self.require(.write(.service, destination))) != nil
        {
            return
        }
        try self.require(.write(.service, service.row.name))
    }

    /// An alias check shows the status and the output of its target. Any service may get an id that is still free.
    private mutating func requireTarget(of check: CheckDefinition) throws(LocalAgentError) {
        guard check.isLocalAlias else { return }
        let id = ByteKey(check.aliasService)
        let name = self.brought[id] ?? self.rows.services[id]?.row.name
        try self.require(name.map { .read(.service, $0) } ?? .init(.read, .service, .all))
    }

    private mutating func require(_ question: AccessQuestion) throws(LocalAgentError) {
        if self.granted.contains(question) { return }
        if let refusal = self.writer.refusal(question) { throw .denied(refusal.text) }
        self.granted.insert(question)
    }
}

/// The registered ids that have capitals. The catalog has one row for all spellings of an id, so each of them counts for rights.
struct IDSpellings: Sendable {
    private var ids: [RowKey: Set<ByteKey>] = [:]

    mutating func insert(_ key: RowKey) { if key.id.hasCapitals { self.ids[key.folded, default: []].insert(key.id) } }

    mutating func remove(_ key: RowKey) {
        let folded = key.folded
        self.ids[folded]?.remove(key.id)
        if self.ids[folded]?.isEmpty == true { self.ids[folded] = nil }
    }

    /// The spellings of this id that may be registered, in order.
    func of(_ key: RowKey) -> [ByteKey] {
        let folded = key.folded
        return (self.ids[folded] ?? []).sorted() + [folded.id]
    }
}

extension RowKey {
    /// The key in a form that is the same for all ids that the catalog takes for one.
    var folded: RowKey {
        self.id.hasCapitals ? RowKey(isService: self.isService, id: ByteKey(self.id.description.asciiLowercased)) : self
    }
}

extension ByteKey {
    fileprivate var hasCapitals: Bool { self.bytes.contains { $0 &- 0x41 < 26 } }
}

// MARK: - Ids that belong to others in the catalog

// The catalog may have rows on this node that were not registered here. A server refuses to replace them without their right. But
// a removal needs no token. So whoever registers such an id here and removes it again must not remove the catalog's row.

extension AgentCore {
    /// The removal of a row that is still here. It is doubted unless the catalog has confirmed the row, the operator has chosen
    /// its id in a file, or the removal of the id's previous row is still due.
    func removal(of key: RowKey) -> StoredRemoval {
        var removal = StoredRemoval(isService: key.isService, id: key.id.description)
        let isDone = self.rows.finishedRemovals.contains(key) || self.rows.repeatedRemovals.contains(key)
        if let owner = self.rows.removalOwners[key], !isDone {
            removal.owner = owner
            removal.isDoubted = self.rows.doubtedRemovals[key] != nil
            return removal
        }
        removal.owner = key.isService ? self.rows.services[key.id]?.row.name : self.rows.checks[key.id]?.row.serviceName
        let configured = key.isService ? self.rows.services[key.id]?.configured : self.rows.checks[key.id]?.configured
        removal.isDoubted = self.sync.hasMetAccessControl && configured == false && self.rows.mark(of: key)?.synced == 0
        return removal
    }

    /// A doubted removal is held back until the catalog is read.
    mutating func noteRemoval(_ removal: StoredRemoval, at now: Instant) {
        let key = RowKey(isService: removal.isService, id: ByteKey(removal.id))
        self.noteRemoval(key)
        self.rows.removalOwners[key] = removal.owner
        guard removal.isDoubted == true, let owner = removal.owner else { return }
        self.rows.doubtedRemovals[key] = owner
        self.rows.refusedRemovals.insert(key)
        self.sync.nextFullSync = min(self.sync.nextFullSync, now)
    }
}

extension LocalRows {
    /// True if the removal of this id must still be sent when `owner` registers it. That owner may lack the right to replace the
    /// old row.
    func keepsRemoval(_ key: RowKey, for owner: String) -> Bool {
        guard let old = self.removalOwners[key] else { return false }
        return ByteKey(old.asciiLowercased) != ByteKey(owner.asciiLowercased)
    }

    /// Like `keepsRemoval(_:for:)`, for a change that is not applied yet.
    /// - Parameter names: by id, the names of the services that are registered together with the change.
    func keepsRemoval(at change: RowChange, names: [ByteKey: String]) -> Bool {
        if self.removalOwners[change.key] == nil { return false }
        switch change {
        case .putService(let service, _, _): return self.keepsRemoval(change.key, for: service.name)
        case .putCheck(let check, _):
            let id = ByteKey(check.serviceID)
            return self.keepsRemoval(change.key, for: names[id] ?? self.services[id]?.row.name ?? "")
        case .removeService, .removeCheck: return false
        }
    }

    /// Ends a kept removal when the catalog has the id's new row. From then on, it would remove that row.
    mutating func finishRemovalIfReplaced(_ key: RowKey) {
        guard self.removals[key] != nil, let mark = self.mark(of: key), mark.synced > 0 else { return }
        self.repeatedRemovals.remove(key)
        self.refusedRemovals.remove(key)
        self.doubtedRemovals[key] = nil
        self.finishedRemovals.insert(key)
    }

    /// Drops the removals that would remove the row of another owner. The full sync then sends the others.
    mutating func settleDoubts(with catalog: CatalogNode?) {
        if self.doubtedRemovals.isEmpty { return }
        var owners: [RowKey: String] = [:]
        for row in catalog?.services ?? [] { owners[RowKey.service(row.id).folded] = row.name }
        for row in catalog?.checks ?? [] { owners[RowKey.check(row.id).folded] = row.serviceName }
        for (key, owner) in self.doubtedRemovals {
            guard let stored = owners[key.folded], ByteKey(stored.asciiLowercased) != ByteKey(owner.asciiLowercased)
            else { continue }
            self.finishedRemovals.insert(key)
        }
        self.doubtedRemovals = [:]
    }
}
