import APIModel
import PersistentMap
import Protocol
import Units

/// A snapshot of this machine's own registrations. It shares its rows with the agent, so making one costs nothing. Ids and
/// names are compared by their bytes.
public struct LocalState: Sendable {
    /// The generation increases with every change of services or checks. 0 before the first one.
    public let generation: UInt64
    /// Grouped by name.
    private let serviceRows: GroupedRows<LogService>
    /// Grouped by the id of their service.
    private let checkRows: GroupedRows<LogCheck>
    /// Grouped by the id of their service.
    var targets: GroupedRows<CheckTarget> = .init()
    /// Increases when a `CheckTarget` changes, and when maintenance begins or ends.
    public internal(set) var checksRevision: UInt64 = 0

    init(generation: UInt64, services: GroupedRows<LogService>, checks: GroupedRows<LogCheck>) {
        self.generation = generation
        self.serviceRows = services
        self.checkRows = checks
    }

    public init(generation: UInt64, services: [LogService], checks: [LogCheck]) {
        var (serviceRows, checkRows) = (GroupedRows<LogService>(), GroupedRows<LogCheck>())
        for service in services { serviceRows.set(ByteKey(service.id), service) }
        for check in checks { checkRows.set(ByteKey(check.id), check) }
        self.init(generation: generation, services: serviceRows, checks: checkRows)
    }

    /// This agent's services in their catalog form, with defaults filled in. Ordered by id. Each call copies all rows.
    public var services: [LogService] { self.serviceRows.all.map(\.value) }
    /// The checks with their current `status` and `output`. Ordered by id. Each call copies all rows.
    public var checks: [LogCheck] { self.checkRows.all.map(\.value) }

    public func service(_ id: String) -> LogService? { self.serviceRows.all[ByteKey(id)] }
    public func check(_ id: String) -> LogCheck? { self.checkRows.all[ByteKey(id)] }

    /// The id of a plain service that the definition's sidecar would replace, or of a sidecar that the plain definition would.
    public func serviceLost(to definition: ServiceDefinition) -> String? {
        let id: String = definition.effectiveID
        if definition.kind.isEmpty, self.service(id)?.kind == "connect-proxy" { return id }
        return definition.sidecarID.flatMap { self.service($0)?.kind == "" ? $0 : nil }
    }

    /// The services with this name, ordered by id.
    public func services(named name: String) -> [LogService] { self.serviceRows.rows(in: ByteKey(name)) }

    /// The checks of the service and of the node, ordered by id.
    public func checks(of service: LogService) -> [LogCheck] {
        let ids = Set([service.id, ""].flatMap { self.checkRows.groups.ids(in: ByteKey($0)) })
        return ids.sorted().compactMap { self.checkRows.all[$0] }
    }

    /// The targets of the service's checks, ordered by the ids of the checks.
    public func checkTargets(of serviceID: String) -> [CheckTarget] { self.targets.rows(in: ByteKey(serviceID)) }

    /// True if the service or its node is in maintenance.
    public func isInMaintenance(_ serviceID: String) -> Bool {
        self.check(Maintenance.nodeCheckID) != nil || self.check(Maintenance.servicePrefix + serviceID) != nil
    }

    /// The ids of the services that were added, removed or changed between the two states, in order. Some others are among them.
    public func changedServices(since other: LocalState) -> [String] {
        var ids: [String] = []
        self.serviceRows.all.forEachDifference(
            from: other.serviceRows.all, isSame: { _, _ in false }, { id, _, _ in ids.append(id.description) })
        return ids
    }
}

protocol GroupedRow: Sendable {
    var group: String { get }
}

extension LogService: GroupedRow {
    var group: String { self.name }
}

extension LogCheck: GroupedRow {
    var group: String { self.serviceID }
}

/// Rows by their ids and by their groups. A copy costs two references.
struct GroupedRows<Row: GroupedRow>: Sendable {
    private(set) var all = PersistentMap<ByteKey, Row>()
    private(set) var groups = IDGroups()

    /// Nil removes the row.
    mutating func set(_ id: ByteKey, _ row: Row?) {
        self.groups.move(id, from: self.all[id]?.group, to: row?.group)
        self.all[id] = row
    }

    /// The rows of a group, ordered by id.
    func rows(in group: ByteKey) -> [Row] { self.groups.ids(in: group).compactMap { self.all[$0] } }
}

/// Ids in named groups. A copy costs one reference.
struct IDGroups: Sendable {
    private var groups = PersistentMap<ByteKey, PersistentMap<ByteKey, Void>>()

    /// Nil stands for no group.
    mutating func move(_ id: ByteKey, from old: String?, to new: String?) {
        let (old, new) = (old.map { ByteKey($0) }, new.map { ByteKey($0) })
        if old == new { return }
        if let old, var ids = self.groups.remove(old) {
            ids.remove(id)
            if !ids.isEmpty { self.groups.set(old, ids) }
        }
        if let new {
            var ids = self.groups.remove(new) ?? PersistentMap()
            ids.set(id, ())
            self.groups.set(new, ids)
        }
    }

    /// The ids of a group, in order.
    func ids(in group: ByteKey) -> [ByteKey] { self.groups[group]?.map(\.key) ?? [] }
}
