/// Computes `StateHashes.restorable` from the rows of a state, without holding the state. The hash of a table is the sum
/// over its rows, so the rows can be loaded in small groups.
public struct RestorableHash {
    private var sum = StateHashes()
    private var group = Registry()
    private var count = 0

    /// With the largest values, a group has 32 MiB.
    private static let groupRows = 64

    public init() {}

    /// The rows must come in the order of `forEachRow`, or table by table.
    public mutating func add(_ row: Row) throws(RegistryError) {
        switch row {
        case .kv, .session, .node, .service, .check: self.endFullGroup()
        case .meta(let key, _) where Registry.isDocumentRow(key):
            // A body stays in the group of its head.
            if key == Registry.headKey { self.endFullGroup() }
        case .tombstone, .lockDelay, .tableIndex, .serviceIndex, .dedupClient, .dedupResult, .revokedNode,
            .restoreStaging, .restoreChunk, .hashMark, .meta:
            return
        }
        try self.group.load(row)
        self.count += 1
    }

    public var value: [UInt8] { self.total.restorable }

    private var total: StateHashes {
        var total = self.sum
        let group = self.group.hashes
        for table in [\StateHashes.kv, \.sessions, \.nodes, \.services, \.checks, \.documents] {
            total[keyPath: table] &+= group[keyPath: table]
        }
        return total
    }

    private mutating func endFullGroup() {
        if self.count >= Self.groupRows { (self.sum, self.group, self.count) = (self.total, Registry(), 0) }
    }
}
