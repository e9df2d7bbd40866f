import PersistentMap
import Protocol
import Units

// Rows that come from another system. Its clients hold its indexes: they wait for higher ones, and compare-and-set with
// them. So the rows keep their indexes, and this cluster goes on above them. The log can't skip positions. The state adds
// an offset to them instead.
extension Registry {
    /// The feature level from which the log may contain copies and index floors.
    public static let copiesLevel: UInt32 = 6
    /// JavaScript's numbers are exact up to twice as much.
    public static let largestIndexFloor: UInt64 = 1 << 52

    /// The index that clients see for the last applied entry.
    public var shownIndex: UInt64 { self.appliedIndex.rawValue &+ self.indexOffset }

    /// The index above which a cluster must go on after a restore of this state, so that the state's indexes can stay.
    /// 0 without an offset.
    public var indexFloor: UInt64 { self.indexOffset > 0 ? self.shownIndex : 0 }

    /// The position in the log of an index since the last restore.
    public func position(ofIndex index: UInt64) -> LogIndex { LogIndex(index - min(index, self.indexOffset)) }

    /// Call it before the entry gets its index. A gap does no harm if the command is refused afterwards.
    mutating func raiseIndexes(for kind: LogCommand.OneOf_Kind) {
        var floor: UInt64 = 0
        if case .copy(let copy) = kind { floor = copy.indexFloor }
        if case .restoreCommit(let commit) = kind { floor = commit.indexFloor }
        guard floor >= self.shownIndex, self.featureLevel >= Self.copiesLevel else { return }
        self.indexOffset += max(min(floor, Self.largestIndexFloor) + 1, self.shownIndex) - self.shownIndex
    }

    /// - Returns: the results of the commands, or false if a condition does not hold.
    mutating func applyCopy(_ copy: LogCopy, _ context: inout ApplyContext) throws(CommandFailure) -> LogResult {
        if copy.commands.contains(where: { if case .copy? = $0.kind { true } else { false } }) {
            throw .invalid("a copy can't hold a copy")
        }
        guard copy.conditions.allSatisfy({ self.holds($0) }) else { return .ok(false) }
        let isShared: Bool = copy.isShared && self.featureLevel >= Self.linksLevel
        let (rows, pages): (Registry, [Registry])
        do {
            rows = copy.rows.isEmpty ? Registry() : try Registry(encodedRows: copy.rows.array)
            pages = isShared ? try self.pages(of: copy) : []
        } catch {
            throw .invalid(error.description)
        }
        context.isShared = isShared
        defer { context.isShared = false }
        for (_, hashed) in rows.documents.rows { try self.demandOwn(hashed.row, context) }
        // An earlier command of a batch has given its tables this entry's index already.
        if copy.indexFloor > 0, context.touched.isEmpty {
            self.noteAllChanged(at: context.index - 1)
            for table in Table.allCases { context.touch(table, ByteKey([]), isPrefix: true) }
            context.everythingTouched = true
            context.changes.append(.restored)
            if self.featureLevel >= Self.linksLevel { self.forgetLineage() }
        }
        var batch: LogBatch = .init()
        batch.commands = copy.commands
        let result: LogResult = try self.applyBatch(batch, &context)
        self.copySessions(of: rows, &context)
        self.copyKeys(of: rows, &context)
        for page in pages + [rows] { self.copyDocuments(of: page, &context) }
        if isShared { self.dropPages(&context) }
        return result
    }

    private func holds(_ condition: LogUnchanged) -> Bool {
        let index: UInt64? =
            condition.kind.isEmpty
            ? self.nodes.get(foldedKey(condition.name))?.modifyIndex
            : self.documents.get(documentKey(condition.kind, condition.name))?.modifyIndex
        return index ?? 0 == condition.index
    }

    private mutating func copySessions(of rows: Registry, _ context: inout ApplyContext) {
        for (key, hashed) in rows.sessions.rows {
            self.loadSession(hashed.row)
            self.tableIndexes.sessions = context.index
            context.touch(.sessions, key)
        }
    }

    private mutating func copyKeys(of rows: Registry, _ context: inout ApplyContext) {
        for (key, hashed) in rows.kv.rows {
            var entry: KVEntry = hashed.row
            entry.createIndex = min(entry.createIndex, context.index)
            entry.modifyIndex = min(entry.modifyIndex, context.index)
            self.loadKey(entry)
            self.tableIndexes.kv = context.index
            context.touch(.kv, key)
        }
    }

    /// Documents keep only their create index. Those who cache them rely on a modify index that rises with each change.
    private mutating func copyDocuments(of rows: Registry, _ context: inout ApplyContext) {
        for (key, hashed) in rows.documents.rows {
            var document: Document = hashed.row
            if context.isShared, document.body.isEmpty {
                self.dropDocument(key, &context)
                continue
            }
            document.createIndex = min(document.createIndex, context.index)
            document.modifyIndex = context.index
            // The alias has passed to this document. Its former owner is gone, or comes again with another one.
            if let other = self.documentAliases.get(documentKey(document.kind, document.alias)), other != key {
                self.dropDocument(other, &context)
            }
            context.noteDocument(before: self.documents.get(key), after: document)
            self.loadDocument(document)
            self.noteDocument(key, of: document.kind, &context)
            self.extendLineage(by: document, &context)
        }
    }

    /// Stores a document with its indexes, outside of any log.
    public mutating func load(_ document: Document) { self.loadDocument(document) }

    /// Replaces all documents of a kind, outside of any log.
    public mutating func replaceDocuments(of kind: String, by documents: [Document]) {
        for old in self.documents(kind).value { _ = self.unloadDocument(documentKey(kind, old.name)) }
        for document in documents { self.loadDocument(document) }
    }
}
