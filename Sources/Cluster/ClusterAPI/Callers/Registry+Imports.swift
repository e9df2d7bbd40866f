import Registry
import Units

// Tells the rows of Consul's backup from later ones. The import leaves no record but a gap in the indexes.
extension Registry {
    /// After an import, the indexes go on this far above Consul's.
    public static let importGap: UInt64 = 100_000_000

    /// The only document of this kind has `highestImportedIndex` as its name.
    private static let importKind: String = "imported-index"

    /// No row with a higher create index is from Consul's backup. Without a record, this is the middle of the gap.
    var highestImportedIndex: UInt64 {
        if let record = self.documents(Self.importKind).value.first { return UInt64(record.name) ?? 0 }
        return min(self.indexOffset, self.restoreIndex - min(self.restoreIndex, Self.importGap / 2))
    }

    /// The state to restore for this backup. The indexes of the restoring cluster don't show where the backup's gap is. So it
    /// gets a record, but only if a node that was registered by hand could pass for an imported one. The restoring cluster
    /// must support documents.
    public var withImportRecord: Registry {
        // A translation of Consul's backup has applied nothing.
        guard self.appliedIndex > .zero else { return self }
        let highest: UInt64 = self.highestImportedIndex
        let isNeeded: Bool = self.allNodes().value.contains {
            $0.createIndex > highest && $0.meta[Registry.markOfAgents] != nil && NodeID(uuid: $0.id) == nil
        }
        guard isNeeded else { return self }
        var state: Registry = self
        state.load(
            Document(
                kind: Self.importKind, name: String(highest), body: Array("{}".utf8), createIndex: self.shownIndex,
                modifyIndex: self.shownIndex))
        return state
    }
}
