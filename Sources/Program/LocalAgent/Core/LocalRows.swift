import APIModel
import ClusterAPI
import HealthChecks
import Protocol
import Registry
import Units

/// Identifies a service or a check on this machine.
public struct RowKey: Hashable, Sendable, Comparable {
    public var isService: Bool
    public var id: ByteKey

    public static func service(_ id: String) -> RowKey { RowKey(isService: true, id: ByteKey(id)) }
    public static func check(_ id: String) -> RowKey { RowKey(isService: false, id: ByteKey(id)) }

    /// Services come first, because the catalog removes a service together with its checks.
    public static func < (left: RowKey, right: RowKey) -> Bool {
        left.isService == right.isService ? left.id < right.id : left.isService
    }

    /// The id of the removal's row on disk. The letter distinguishes services from checks.
    var storedID: String { (self.isService ? "s:" : "c:") + self.id.description }
}

/// This node's own row.
struct LocalNode: Sendable {
    var row: LogNode
    var mark = SyncMark(life: 0)
    /// True if the catalog is known to have this node under its name. Before that, nothing is removed from the catalog, because the
    /// rows could belong to another node.
    var holdsName = false

    /// True if the row belongs to another node. One without an id was registered by hand, unless it comes from Consul.
    /// - Parameter inherits: true if the rows of a node without an agent are those of this agent's predecessor.
    func isAnother(_ found: CatalogNode, inherits: Bool) -> Bool {
        if inherits, !found.checks.contains(where: { $0.id == Registry.agentCheckID }) { return false }
        if found.node.id.isEmpty { return found.node.meta[Registry.markOfAgents] == nil }
        return found.node.id.lowercased() != self.row.id.lowercased()
    }
}

struct LocalService: Sendable {
    /// The definition without its checks and its sidecar, which have rows of their own.
    var definition: ServiceDefinition
    /// The service to which this sidecar belongs. "" if this is not a sidecar.
    var parent: String
    /// True if it comes from a configuration file, and false if it comes from the API.
    var configured: Bool
    var row: LogService
    var mark: SyncMark
    /// True until the catalog has the tags of a changed registration. They count even with `EnableTagOverride`.
    var hasNewTags: Bool = false
    /// The time of its last registration over the API, in this process.
    var registeredAt: Instant?
}

struct LocalCheck: Sendable {
    var definition: CheckDefinition
    /// True if it comes from a configuration file, and false if it comes from the API.
    var configured: Bool
    var row: LogCheck
    var mark: SyncMark
    /// The number of the current runner. Results of earlier runners are ignored.
    var run: UInt64 = 0
    var hasRunner = false
    /// The time of the first critical result since the last other one. A new check is critical without a result.
    var criticalSince: Instant?
    /// True if the check was restored at the agent's start and has no result yet.
    var awaitsResult = false
    /// True if the catalog's row has the correct status but an older output.
    var hasNewerOutput = false
    /// When to write the newer output to the catalog, if the servers don't accept it before.
    var outputDueAt: Instant?
    /// The last report of a TTL check, with its expiry.
    var report: StoredCheckState?
    /// The report that is durable on the disk. Nil if that is not known.
    var storedReport: StoredCheckState?
    /// The version of `mark` that contains the current status for the first time.
    var statusVersion: UInt64 = 0

    /// True if the catalog does not have the current status yet.
    var isStatusDue: Bool { self.mark.isDue && self.mark.synced < self.statusVersion }

    /// True if the check is critical, and limits how long its service may be so.
    var mayBecomeOverdue: Bool {
        self.criticalSince != nil && self.definition.deregisterCriticalServiceAfter > .zero
            && !self.row.serviceID.isEmpty
    }

    /// True if the check was critical for so long that its service must be removed.
    func isOverdue(at now: Instant) -> Bool {
        guard self.mayBecomeOverdue, let since = self.criticalSince else { return false }
        return now.since(since) >= self.definition.deregisterCriticalServiceAfter
    }
}

/// Everything that is registered on this machine, and whether the catalog has it.
struct LocalRows: Sendable {
    var node: LocalNode
    var services = LocalServices()
    var checks = LocalChecks()
    /// Removed rows, until they are deleted from the catalog and from the disk. The number distinguishes several removals of the
    /// same id.
    var removals: [RowKey: UInt64] = [:]
    /// Removals that are done in the catalog, but not on disk.
    var finishedRemovals: Set<RowKey> = []
    /// Removals that are done in the catalog, and are repeated later. A write of this agent's previous process could still bring the
    /// row back.
    var repeatedRemovals: Set<RowKey> = []
    /// Removals that the catalog has refused since the last full sync. They are repeated after the next one.
    var refusedRemovals: Set<RowKey> = []
    /// Removals of rows that the catalog has not confirmed, with the names of their services. They wait like refused ones.
    var doubtedRemovals: [RowKey: String] = [:]
    /// The names of the services of removed rows; "" for a check of the node.
    var removalOwners: [RowKey: String] = [:]
    var spellings = IDSpellings()

    /// The checks of a service, ordered by id.
    func checks(of service: String) -> [LocalCheck] {
        service.isEmpty ? [] : self.checks.shown.groups.ids(in: ByteKey(service)).compactMap { self.checks[$0] }
    }

    /// The checks of each of these services, ordered by id. "" means the node itself.
    func checkRows(of services: Set<ByteKey>) -> [ByteKey: [LogCheck]] {
        Dictionary(uniqueKeysWithValues: services.map { ($0, self.checks.shown.rows(in: $0)) })
    }

    /// The sidecars of a service, ordered by id.
    func sidecars(of service: String) -> [LocalService] {
        self.services.sidecars.ids(in: ByteKey(service)).compactMap { self.services[$0] }
    }

    // Only the keys are sorted, because rows are large.
    var sortedServices: [LocalService] { self.services.keys.sorted().compactMap { self.services[$0] } }
    var sortedChecks: [LocalCheck] { self.checks.keys.sorted().compactMap { self.checks[$0] } }

    /// - Throws: `overloaded` if there would be more rows than the settings allow.
    func makeRoom(for changes: [RowChange], _ settings: LocalAgentSettings) throws(LocalAgentError) {
        var newServices: Set<ByteKey> = []
        var newChecks: Set<ByteKey> = []
        var removedChecks: Set<ByteKey> = []
        for change in changes {
            switch change {
            case .putService(let definition, _, _): newServices.insert(ByteKey(definition.effectiveID))
            case .putCheck(let definition, _): newChecks.insert(ByteKey(definition.effectiveID))
            case .removeCheck(let id): removedChecks.insert(ByteKey(id))
            case .removeService: break
            }
        }
        removedChecks = removedChecks.filter { self.checks[$0] != nil && !newChecks.contains($0) }
        newServices = newServices.filter { self.services[$0] == nil }
        newChecks = newChecks.filter { self.checks[$0] == nil }
        func demand(_ added: Set<ByteKey>, areServices: Bool, total: Int, limit: Int) throws(LocalAgentError) {
            if added.isEmpty || total <= limit { return }
            if self.fitsReserve(added, areServices: areServices, of: changes, total: total, limit: limit) { return }
            throw .overloaded(
                "this agent already has \(limit) \(areServices ? "services" : "checks"), which is the limit")
        }
        try demand(
            newServices, areServices: true, total: self.services.count + newServices.count,
            limit: settings.maximumServices)
        try demand(
            newChecks, areServices: false, total: self.checks.count + newChecks.count - removedChecks.count,
            limit: settings.maximumChecks)
        try self.demandFewCopies(after: changes, without: removedChecks)
    }

    /// The leader refuses a write whose checks copy too much from their services, and with it all other rows of the batch.
    /// It may count a check twice, as stored and as written. So all checks of an agent get half of its limit.
    private func demandFewCopies(after changes: [RowChange], without removed: Set<ByteKey>) throws(LocalAgentError) {
        var sizes: [ByteKey: Int] = [:]
        var owners: [ByteKey: ByteKey] = [:]
        for change in changes {
            switch change {
            case .putService(let service, _, _):
                sizes[ByteKey(service.effectiveID)] = CheckCopies.size(name: service.name, tags: service.tags)
            case .putCheck(let check, _): owners[ByteKey(check.effectiveID)] = ByteKey(check.serviceID)
            case .removeService, .removeCheck: break
            }
        }
        func size(of id: ByteKey) -> Int {
            let size = sizes[id] ?? self.services[id].map { CheckCopies.size(name: $0.row.name, tags: $0.row.tags) }
            sizes[id] = size ?? 0
            return size ?? 0
        }
        guard (Array(sizes.keys) + owners.values).contains(where: { size(of: $0) > CheckCopies.usualService }) else {
            return
        }
        for check in self.checks.values {
            let id = ByteKey(check.row.id)
            if owners[id] == nil, !removed.contains(id) { owners[id] = ByteKey(check.row.serviceID) }
        }
        let bytes = owners.values.reduce(0) { $0 + size(of: $1) }
        if bytes <= CheckCopies.largest / 2, !removed.isEmpty {
            // The leader still counts the removed checks, with the new tags of their services.
            let stored = self.checks.values.reduce(0) { $0 + size(of: ByteKey($1.row.serviceID)) }
            let rows = (self.checks.count + owners.count) * (CheckCopies.row + self.node.row.name.utf8.count)
            if bytes + stored + rows > CheckCopies.largest {
                throw .invalid(
                    "too many checks for names and tags of this size: the old and the new checks together may have "
                        + "\(CheckCopies.largest) bytes of copies. Remove the old checks first")
            }
        }
        if bytes > CheckCopies.largest / 2 {
            throw .invalid(
                "too many checks for names and tags of this size: the copies in all checks of an agent may have "
                    + "\(CheckCopies.largest / 2) bytes. Use fewer checks, or shorter tags and names")
        }
    }

    // MARK: - Comparison with the catalog

    func mark(of key: RowKey) -> SyncMark? {
        key.isService ? self.services[key.id]?.mark : self.checks[key.id]?.mark
    }

    /// The number of rows that differ from the catalog, plus unfinished removals.
    var outOfSync: Int {
        self.services.values.count { !$0.mark.isSynced } + self.checks.values.count { !$0.mark.isSynced }
            + self.removals.count - self.repeatedRemovals.count + (self.node.mark.isSynced ? 0 : 1)
    }
}

/// A change of the registrations. It is written to disk before it is applied.
enum RowChange: Sendable {
    case putService(ServiceDefinition, parent: String, configured: Bool)
    case putCheck(CheckDefinition, configured: Bool)
    case removeService(String)
    case removeCheck(String)

    var key: RowKey {
        switch self {
        case .putService(let definition, _, _): .service(definition.effectiveID)
        case .putCheck(let definition, _): .check(definition.effectiveID)
        case .removeService(let id): .service(id)
        case .removeCheck(let id): .check(id)
        }
    }

    /// The same change for the disk.
    /// - Parameters:
    ///   - removal: what a removal leaves on the disk.
    ///   - keepsRemoval: true if a put leaves the earlier removal of its id there.
    func stored(_ removal: StoredRemoval, keepsRemoval: Bool) throws -> [StoredChange] {
        let forgetRemoval: [StoredChange] = keepsRemoval ? [] : [.remove(kind: .removal, id: self.key.storedID)]
        switch self {
        case .putService(let definition, let parent, let configured):
            let row = StoredService(definition: StoredDefinition(definition), parent: parent, configured: configured)
            let bytes = try StoredCoding.encode(row)
            return [.put(StoredRow(kind: .service, id: definition.effectiveID, bytes: bytes))] + forgetRemoval
        case .putCheck(let definition, let configured):
            let row = StoredCheck(definition: StoredDefinition(definition), configured: configured)
            let bytes = try StoredCoding.encode(row)
            return [.put(StoredRow(kind: .check, id: definition.effectiveID, bytes: bytes))] + forgetRemoval
        case .removeService(let id):
            return [.remove(kind: .service, id: id), try self.remember(removal)]
        case .removeCheck(let id):
            return [
                .remove(kind: .check, id: id), .remove(kind: .checkState, id: id), try self.remember(removal),
            ]
        }
    }

    private func remember(_ removal: StoredRemoval) throws -> StoredChange {
        let bytes = try StoredCoding.encode(removal)
        return .put(StoredRow(kind: .removal, id: self.key.storedID, bytes: bytes))
    }
}
