import PersistentMap
import Units

/// A catalog that no log writes. Its instances come and go in named groups, and a node lasts as long as it has one.
public struct ImportedCatalog: Sendable {
    public private(set) var registry = Registry()
    private var groups: PersistentMap<ByteKey, [ByteKey]> = PersistentMap()

    public init() {}

    /// Replaces the instances of these groups. Their nodes must have no ids, and no checks of their own.
    /// - Parameter index: higher than in all earlier calls.
    /// - Returns: nil if an instance occurs twice, or a node in two forms. The catalog is then unchanged.
    public mutating func replace(_ groups: [(name: String, rows: [ServiceHealth])], at index: LogIndex) -> [Touch]? {
        var next: ImportedCatalog = self
        var changed: [ServiceInstance] = []
        for group in groups {
            changed += (next.groups.remove(ByteKey(group.name)) ?? []).compactMap { next.remove($0) }
        }
        for group in groups where !group.rows.isEmpty {
            guard group.rows.allSatisfy({ next.add($0) }) else { return nil }
            next.groups.set(ByteKey(group.name), group.rows.map { onNodeKey($0.service.node, $0.service.id) })
            changed += group.rows.map(\.service)
        }
        let names: Set<ByteKey> = Set(changed.map { foldedKey($0.name) })
        next.stamp(names, with: index)
        self = next
        return names.sorted().map { Touch(table: .services, key: $0) }
    }

    private mutating func remove(_ key: ByteKey) -> ServiceInstance? {
        guard let service = self.registry.services.get(key) else { return nil }
        for check in self.registry.serviceChecks(service.id, on: service.node) {
            _ = self.registry.unloadCheck(checkKey(check.node, check.id))
        }
        _ = self.registry.unloadService(key)
        var isUsed: Bool = false
        self.registry.services.rows.forEach(prefix: onNodePrefix(service.node)) { _, _ in
            isUsed = true
            return false
        }
        if !isUsed { _ = self.registry.unloadNode(foldedKey(service.node)) }
        return service
    }

    private mutating func add(_ row: ServiceHealth) -> Bool {
        let node: Node? = self.registry.nodes.get(foldedKey(row.node.name))
        guard node ?? row.node == row.node, !self.registry.services.contains(onNodeKey(row.node.name, row.service.id))
        else { return false }
        if node == nil { self.registry.loadNode(row.node) }
        self.registry.loadService(row.service)
        for check in row.checks { self.registry.loadCheck(check) }
        return true
    }

    private mutating func stamp(_ names: Set<ByteKey>, with index: LogIndex) {
        var indexes: TableIndexes = self.registry.tableIndexes
        (indexes.nodes, indexes.services, indexes.checks) = (index.rawValue, index.rawValue, index.rawValue)
        if indexes.serviceExtinction == 0 { indexes.serviceExtinction = index.rawValue }
        for name in names.sorted() {
            var isThere: Bool = false
            self.registry.servicesByName.forEach(in: name) { _ in isThere = true }
            if isThere {
                self.registry.serviceIndexes.set(name, index.rawValue)
            } else {
                _ = self.registry.serviceIndexes.remove(name)
                indexes.serviceExtinction = index.rawValue
            }
        }
        self.registry.tableIndexes = indexes
        self.registry.appliedIndex = index
    }
}
