import Units

/// Names the past that a state comes from. Indexes of two states can be compared only if the states have the same history.
/// A new cluster, a restore and `raft recover` each begin another one.
public struct HistoryID: Sendable, Hashable, CustomStringConvertible {
    /// The value is never 0.
    public let rawValue: UInt64

    /// Nil for 0, which stands for a history without an id.
    public init?(_ rawValue: UInt64) {
        if rawValue == 0 { return nil }
        self.rawValue = rawValue
    }

    public var description: String { String(self.rawValue, radix: 16) }
}

// The id is a document, so servers of all released versions can apply and store it. It has the name of the cluster's id,
// which `raft recover -new-cluster` changes. Its last eight bytes are the id. Eight bytes before them may say when it was given,
// and eight before those may be the founding id.
extension Registry {
    static let historyKind: String = "history"
    /// The kind of the documents that say where a cluster's data come from.
    public static let foundingKind: String = "founding"

    /// The index of the last restore; 0 if there was none.
    public var restoreIndex: UInt64 { self.tableIndexes.restore }

    /// With this document, an operator says that the cluster was founded empty on purpose.
    public static var acceptance: Document { Document(kind: Self.foundingKind, name: "accepted", body: []) }

    public var isAccepted: Bool { self.documents.contains(documentKey(Self.acceptance.kind, Self.acceptance.name)) }

    /// Nil from the beginning of a history until a leader has given it an id.
    public func history(ofCluster cluster: String) -> HistoryID? {
        self.historyBody(ofCluster: cluster).flatMap { HistoryID($0.suffix(8).reduce(0) { $0 << 8 | UInt64($1) }) }
    }

    /// The log's time when the history got its id; 0 if that is unknown.
    public func historyBegan(ofCluster cluster: String) -> UInt64 {
        self.historyBody(ofCluster: cluster)?.dropLast(8).reduce(0) { $0 << 8 | UInt64($1) } ?? 0
    }

    /// The id of the first history that this state descends from. A restore takes it from the backup, and a recovery keeps it.
    /// A history that an older version has named counts as the first.
    public func founding(ofCluster cluster: String) -> HistoryID? {
        guard let body = self.documents.get(documentKey(Self.historyKind, cluster))?.body else { return nil }
        return HistoryID((body.count < 24 ? body.suffix(8) : body.dropLast(16)).reduce(0) { $0 << 8 | UInt64($1) })
    }

    private func historyBody(ofCluster cluster: String) -> [UInt8]? {
        // A document that is not newer than the last restore has come with the backup.
        guard let document = self.documents.get(documentKey(Self.historyKind, cluster)),
            document.modifyIndex > self.tableIndexes.restore
        else { return nil }
        return document.body
    }

    private func historyBody(_ id: UInt64, ofCluster cluster: String) -> [UInt8] {
        let founding: UInt64 = self.founding(ofCluster: cluster)?.rawValue ?? id
        return withUnsafeBytes(of: (founding.bigEndian, self.newestWallTime.bigEndian, id.bigEndian)) { Array($0) }
    }

    /// Continues this state at a later index, in another history, as if it had been restored there. This is no command: the
    /// result reaches other servers as a snapshot.
    /// - Parameters:
    ///   - level: the lowest feature level from now on.
    ///   - now: nanoseconds since 1970.
    public mutating func beginHistory(
        named id: UInt64, ofCluster cluster: String, at index: LogIndex, term: Term, level: UInt32, now: UInt64
    ) {
        let (before, clock): (UInt64, UInt64) = (self.shownIndex, Self.clockIndex(at: now))
        self.applyEmpty(at: index, term: term)
        // Soon after a restore, the jump would pass the clock's index, and the next restore would fall back to that.
        if clock > before + 1, self.shownIndex > clock {
            self.indexOffset -= min(self.indexOffset, self.shownIndex - clock)
        }
        self.featureLevel = max(self.featureLevel, level)
        self.staging = nil
        self.forgetLineage()
        self.noteAllChanged(at: self.shownIndex - 1)
        self.loadDocument(
            Document(
                kind: Self.historyKind, name: cluster, body: self.historyBody(id, ofCluster: cluster),
                createIndex: self.shownIndex,
                modifyIndex: self.shownIndex))
        self.documentIndexes.set(ByteKey(Self.historyKind), self.shownIndex)
    }

    /// The document that gives this state's history an id. Its modify index is that of the document which it replaces.
    /// Nil if the history has an id, or if the cluster can't store one.
    public func naming(_ id: HistoryID, ofCluster cluster: String) -> Document? {
        guard self.hasDocuments, self.history(ofCluster: cluster) == nil else { return nil }
        return Document(
            kind: Self.historyKind, name: cluster, body: self.historyBody(id.rawValue, ofCluster: cluster),
            modifyIndex: self.documents.get(documentKey(Self.historyKind, cluster))?.modifyIndex ?? 0)
    }
}
