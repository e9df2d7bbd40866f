import APIModel
import PersistentMap
import Protocol
import Units

// The services and checks of this machine by their ids. Each write of a row updates the table's indexes. So a request reads only
// the rows that it concerns, however many others there are.

protocol LocalTable: Sendable, Sequence {
    associatedtype Row
    var all: [ByteKey: Row] { get }
    subscript(id: ByteKey) -> Row? { get set }
}

/// What a dictionary has.
extension LocalTable {
    var count: Int { self.all.count }
    var keys: [ByteKey: Row].Keys { self.all.keys }
    var values: [ByteKey: Row].Values { self.all.values }

    func makeIterator() -> [ByteKey: Row].Iterator { self.all.makeIterator() }

    mutating func removeValue(forKey id: ByteKey) -> Row? {
        defer { self[id] = nil }
        return self[id]
    }
}

struct LocalServices: LocalTable {
    typealias Iterator = [ByteKey: LocalService].Iterator

    private(set) var all: [ByteKey: LocalService] = [:]
    /// The rows in their catalog form.
    private(set) var shown = GroupedRows<LogService>()
    /// The ids of the services that must be written to the catalog.
    private(set) var due: Set<ByteKey> = []
    /// Grouped by the id of the service that they belong to.
    private(set) var sidecars = IDGroups()
    /// The ids of the services that have come or gone. The reader empties it.
    var changed: Set<ByteKey> = []
    /// How many services use each port.
    private var ports: [UInt32: Int] = [:]
    private(set) var proxyPorts = ProxyPortIndex()

    subscript(id: ByteKey) -> LocalService? {
        get { self.all[id] }
        set(new) {
            let old = self.all[id]
            self.all[id] = new
            self.shown.set(id, new?.row)
            if new?.mark.isDue == true { self.due.insert(id) } else { self.due.remove(id) }
            if (old == nil) != (new == nil) { self.changed.insert(id) }
            self.sidecars.move(id, from: old?.owner, to: new?.owner)
            if let port = old?.definition.port { self.ports[port] = self.ports[port].flatMap { $0 > 1 ? $0 - 1 : nil } }
            if let port = new?.definition.port { self.ports[port, default: 0] += 1 }
            if old?.definition != new?.definition {
                self.proxyPorts.replace(old?.definition, with: new?.definition, at: id)
            }
        }
    }

    func uses(port: UInt32) -> Bool { self.ports[port] != nil }
}

struct LocalChecks: LocalTable {
    typealias Iterator = [ByteKey: LocalCheck].Iterator

    struct DueOutput: Sendable, Comparable {
        var dueAt: Instant
        var id: ByteKey

        static func < (left: DueOutput, right: DueOutput) -> Bool { (left.dueAt, left.id) < (right.dueAt, right.id) }
    }

    private(set) var all: [ByteKey: LocalCheck] = [:]
    /// The rows in their catalog form.
    private(set) var shown = GroupedRows<LogCheck>()
    private(set) var targets: GroupedRows<CheckTarget> = .init()
    /// See `LocalState.checksRevision`.
    private(set) var revision: UInt64 = 0
    /// The ids of the checks that must be written to the catalog.
    private(set) var due: Set<ByteKey> = []
    /// The alias checks for services on this machine, grouped by the id of that service.
    private(set) var aliases = IDGroups()
    /// The ids of the services whose checks or aliases have changed; "" stands for the node. The reader empties it.
    var changedTargets: Set<ByteKey> = []
    /// The checks that have an `outputDueAt`.
    private var outputQueue = PersistentMap<DueOutput, Void>()
    /// The ids of the checks that are critical and limit how long their service may be so.
    private var limited = PersistentMap<ByteKey, Void>()

    subscript(id: ByteKey) -> LocalCheck? {
        get { self.all[id] }
        set(new) {
            let old = self.all[id]
            self.all[id] = new
            self.shown.set(id, new?.row)
            if new?.mark.isDue == true { self.due.insert(id) } else { self.due.remove(id) }
            if old?.definition != new?.definition { self.redefine(id, as: new?.definition) }
            if new?.mayBecomeOverdue == true { self.limited.set(id, ()) } else { self.limited.remove(id) }
            if old?.outputDueAt != new?.outputDueAt {
                if let dueAt = old?.outputDueAt { self.outputQueue.remove(DueOutput(dueAt: dueAt, id: id)) }
                if let dueAt = new?.outputDueAt { self.outputQueue.set(DueOutput(dueAt: dueAt, id: id), ()) }
            }
            let (oldTarget, target) = (old?.localTarget, new?.localTarget)
            self.aliases.move(id, from: oldTarget, to: target)
            if old?.row == new?.row, oldTarget == target { return }
            for case let service? in [old?.row.serviceID, new?.row.serviceID, target] {
                self.changedTargets.insert(ByteKey(service))
            }
        }
    }

    private mutating func redefine(_ id: ByteKey, as definition: CheckDefinition?) {
        let target: CheckTarget? = definition.flatMap { CheckTarget($0) }
        guard target != self.targets.all[id] || Maintenance.isMaintenance(checkID: id.description) else { return }
        self.targets.set(id, target)
        self.revision += 1
    }

    /// The output that must be written to the catalog first.
    var nextOutput: DueOutput? { self.outputQueue.first?.key }

    /// The overdue check with the lowest id.
    func firstOverdue(at now: Instant) -> LocalCheck? {
        self.limited.lazy.compactMap { self.all[$0.key] }.first { $0.isOverdue(at: now) }
    }
}

extension LocalCheck {
    /// The service on this machine that an alias check follows. Nil for other checks.
    fileprivate var localTarget: String? { self.definition.isLocalAlias ? self.definition.aliasService : nil }
}

extension LocalService {
    fileprivate var owner: String? { self.parent.isEmpty ? nil : self.parent }
}
