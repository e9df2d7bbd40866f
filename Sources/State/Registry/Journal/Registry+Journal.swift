import PersistentMap
import Units

extension Registry {
    /// The kind of the servers' record of their scheduled backups.
    public static let backupsKind = "backups"
    /// The kind of the pages in the record of calls.
    public static let callsKind: String = "calls"
    /// These documents are no decisions of anybody.
    static let unjournaledKinds: [String] = [
        Self.coordinateKind, Self.leaseKind, Self.historyKind, Self.backupsKind, Self.copyKind, Self.copyPageKind,
        Self.callsKind,
    ]

    /// The index of the last entry that may have added something to the journal.
    public var journalIndex: Answer<LogIndex> {
        let tables = self.tableIndexes
        var newest = max(tables.kv, tables.nodes, tables.services, tables.checks, tables.restore)
        for (kind, hashed) in self.documentIndexes.rows
        where !Self.unjournaledKinds.contains(where: { kind == ByteKey($0) }) {
            newest = max(newest, hashed.row)
        }
        return Answer(
            value: LogIndex(newest), index: newest, watch: [.all(.kv), .all(.nodes), .all(.services), .all(.checks)])
    }
}
