import Units

/// Names the past that a state comes from. Indexes of two states can be compared only if the states have the same history.
/// A new cluster, a restore and `raft recover` each begin another one.
public struct HistoryID: Sendable, Hashable, CustomStringConvertible {
    /// Never 0.
    public let rawValue: UInt64

    /// Nil for 0, which stands for a history without an id.
    public init?(_ rawValue: UInt64) {
        if rawValue == 0 { return nil }
        self.rawValue = rawValue
    }

    public var description: String { String(self.rawValue, radix: 16) }
}

// The id is a document, so servers of all released versions can apply and store it. It has the name of the cluster's id,
// which `raft recover` changes.
extension Registry {
    static let historyKind: String = "history"

    /// The index of the last restore; 0 if there was none.
    public var restoreIndex: UInt64 { self.tableIndexes.restore }

    /// Nil from the beginning of a history until a leader has given it an id.
    public func history(ofCluster cluster: String) -> HistoryID? {
        // A document that is not newer than the last restore has come with the backup.
        guard let document = self.documents.get(documentKey(Self.historyKind, cluster)),
            document.modifyIndex > self.tableIndexes.restore
        else { return nil }
        return HistoryID(document.body.reduce(0) { $0 << 8 | UInt64($1) })
    }

    /// The document that gives this state's history an id. Its modify index is that of the document which it replaces.
    /// Nil if the history has an id, or if the cluster can't store one.
    public func naming(_ id: HistoryID, ofCluster cluster: String) -> Document? {
        guard self.hasDocuments, self.history(ofCluster: cluster) == nil else { return nil }
        return Document(
            kind: Self.historyKind, name: cluster, body: withUnsafeBytes(of: id.rawValue.bigEndian) { Array($0) },
            modifyIndex: self.documents.get(documentKey(Self.historyKind, cluster))?.modifyIndex ?? 0)
    }
}
