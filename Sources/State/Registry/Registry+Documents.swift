import PersistentMap
import Protocol
import Units

extension Registry {
    /// The feature level from which the log may contain documents.
    public static let documentsLevel: UInt32 = 2
    /// The feature level from which clients are tidied as fast as they can arrive, and from which leases in a restored
    /// backup are recognised.
    static let steadyLevel: UInt32 = 3
    /// The feature level from which the results of a log entry are bounded, and the tokens of prepared queries are sealed.
    public static let boundedLevel: UInt32 = 4

    /// True once every server of the cluster knows documents.
    public var hasDocuments: Bool { self.featureLevel >= Self.documentsLevel }

    mutating func applyDocumentPut(
        _ put: LogDocumentPut, _ context: inout ApplyContext
    ) throws(CommandFailure) -> Bool {
        guard Document.isKind(put.kind), !put.name.isEmpty else { throw .invalid("a document without kind or name") }
        if let text = Document.refusal(ofSize: put.body.count) { throw .invalid(text) }
        let key = documentKey(put.kind, put.name)
        let existing = self.documents.get(key)
        if put.onlyIfUnchanged, (existing?.modifyIndex ?? 0) != put.casIndex { return false }
        var document = Document(kind: put.kind, name: put.name, alias: put.alias, body: put.body.array)
        try self.demandOwn(existing, context)
        try self.demandOwn(document, context)
        if !put.session.isEmpty {
            guard self.sessions.contains(ByteKey(put.session)) else { throw .invalid("invalid session") }
            document.owner = .session(put.session)
        } else if !put.node.isEmpty {
            guard self.nodes.contains(foldedKey(put.node)) else { throw .invalid("Missing node registration") }
            document.owner = .node(put.node)
        }
        if !put.alias.isEmpty, let other = self.documentAliases.get(documentKey(put.kind, put.alias)), other != key {
            throw .invalid("name '\(put.alias)' aliases an existing \(put.kind) name")
        }
        document.createIndex = existing?.createIndex ?? context.index
        document.modifyIndex = existing?.modifyIndex ?? context.index
        if document == existing { return true }
        document.modifyIndex = context.index
        self.loadDocument(document)
        if self.isJournaled(put.kind) { context.noteDocument(before: existing, after: document) }
        self.noteDocument(key, of: put.kind, &context)
        self.extendLineage(by: document, &context)
        self.obeyShutOut(in: document, &context)
        self.obeyErasure(in: document)
        if put.newestKept > 0 { self.dropOldest(of: put.kind, keeping: Int(put.newestKept), &context) }
        return true
    }

    mutating func applyDocumentDelete(
        _ delete: LogDocumentDelete, _ context: inout ApplyContext
    ) throws(CommandFailure) -> Bool {
        let key = documentKey(delete.kind, delete.name)
        guard let existing = self.documents.get(key) else { return !delete.onlyIfUnchanged }
        if delete.onlyIfUnchanged, existing.modifyIndex != delete.casIndex { return false }
        try self.demandOwn(existing, context)
        self.dropDocument(key, &context)
        return true
    }

    mutating func dropDocuments(of owner: Document.Owner, _ context: inout ApplyContext) {
        guard !self.ownedDocuments.isEmpty, let prefix = owner.prefix else { return }
        var keys: [ByteKey] = []
        self.ownedDocuments.forEach(prefix: prefix) { _, key in
            keys.append(key)
            return true
        }
        for key in keys {
            guard let dropped = self.dropDocument(key, &context) else { continue }
            if dropped.kind == Self.leaseKind { self.leaseEnded(dropped, &context) }
        }
        invariant(
            keys.isEmpty || !self.ownedDocuments.containsPrefix(prefix),
            "entry \(context.index) leaves some of the \(keys.count) documents of an owner")
    }

    private mutating func dropOldest(of kind: String, keeping kept: Int, _ context: inout ApplyContext) {
        var all: [(index: UInt64, key: ByteKey)] = []
        self.documents.forEach(prefix: documentPrefix(kind)) { key, document in
            all.append((document.modifyIndex, key))
            return true
        }
        guard all.count > kept else { return }
        all.sort { $0.index != $1.index ? $0.index < $1.index : $0.key < $1.key }
        for (_, key) in all.prefix(all.count - kept) { self.dropDocument(key, &context) }
    }

    @discardableResult
    mutating func dropDocument(_ key: ByteKey, _ context: inout ApplyContext) -> Document? {
        guard let dropped = self.unloadDocument(key) else { return nil }
        context.noteDocument(before: dropped, after: nil)
        self.noteDocument(key, of: dropped.kind, &context)
        self.extendLineage(by: dropped, &context)
        return dropped
    }

    mutating func noteDocument(_ key: ByteKey, of kind: String, _ context: inout ApplyContext) {
        self.documentIndexes.set(ByteKey(kind), context.index)
        context.touch(.documents, key)
    }

    mutating func unloadDocument(_ key: ByteKey) -> Document? {
        guard let document = self.documents.remove(key) else { return nil }
        if !document.alias.isEmpty { self.documentAliases.remove(documentKey(document.kind, document.alias)) }
        if let owner = document.owner.prefix {
            let indexed = self.ownedDocuments.remove(ByteKey(owner.bytes + key.bytes))
            invariant(indexed != nil, "the document of entry \(document.modifyIndex) is not among those of its owner")
        }
        self.noteMentions(key, document, isThere: false)
        return document
    }

    mutating func loadDocument(_ document: Document) {
        let key = documentKey(document.kind, document.name)
        _ = self.unloadDocument(key)
        self.documents.set(key, document)
        if !document.alias.isEmpty { self.documentAliases.set(documentKey(document.kind, document.alias), key) }
        if let owner = document.owner.prefix { self.ownedDocuments.set(ByteKey(owner.bytes + key.bytes), key) }
        self.noteMentions(key, document, isThere: true)
    }
}

// MARK: - Queries

extension Registry {
    /// Finds the document by its name, then by its alias.
    public func document(_ kind: String, _ name: String) -> Answer<Document?> {
        let key = documentKey(kind, name)
        let found = self.documents.get(key) ?? self.documentAliases.get(key).flatMap { self.documents.indexed($0) }
        return Answer(
            value: found, index: self.index(of: found, kind),
            // Watch all documents of the kind: another document that takes over the alias touches only its own key.
            watch: [WatchKey(table: .documents, key: documentPrefix(kind), isPrefix: true)])
    }

    /// Finds the document by its name only, for kinds without aliases. Only a change of this document wakes a waiter.
    public func document(_ kind: String, namedExactly name: String) -> Answer<Document?> {
        let key = documentKey(kind, name)
        let found = self.documents.get(key)
        return Answer(
            value: found, index: self.index(of: found, kind),
            watch: [WatchKey(table: .documents, key: key)])
    }

    /// Consul answers with the index of its table. Its clients must not see a lower one after they have moved.
    private func index(of document: Document?, _ kind: String) -> UInt64 {
        document.map { max($0.modifyIndex, self.indexOffset) } ?? self.documentIndex(kind)
    }

    /// The documents of a kind, in order of the names.
    public func documents(_ kind: String) -> Answer<[Document]> {
        self.changes(ofDocuments: kind).map { self.documents(kind, withPrefix: "") }
    }

    /// The documents whose names begin with `prefix`, in order of the names.
    public func documents(_ kind: String, withPrefix prefix: String) -> [Document] {
        var all: [Document] = []
        self.documents.forEach(prefix: documentKey(kind, prefix)) { _, document in
            all.append(document)
            return true
        }
        return all
    }

    /// The index of the last entry that changed a document of this kind.
    public func documentIndex(_ kind: String) -> UInt64 {
        max(self.documentIndexes.get(ByteKey(kind)) ?? 0, self.tableIndexes.restore)
    }
}

// MARK: - Rows

extension Registry {
    static let headKey = "document-head"
    private static let bodyPrefix = "document/"
    private static let indexPrefix = "document-index/"

    /// Writes two rows for each document. The first holds its names, owner and indexes. The second holds the body as
    /// plain text, so that one can read it in a snapshot:
    /// `SELECT key, CAST(value AS TEXT) FROM registry_meta WHERE key LIKE 'document/%'`.
    func forEachDocumentRow(_ body: (Row) throws -> Void) rethrows {
        for (_, hashed) in self.documents.rows {
            let document = hashed.row
            try body(Self.headRow(document))
            try body(Self.bodyRow(document))
        }
    }

    static func headRow(_ document: Document) -> Row { .meta(key: self.headKey, value: document.head) }

    static func bodyRow(_ document: Document) -> Row {
        .meta(key: "\(self.bodyPrefix)\(document.kind)/\(document.name)", value: document.body)
    }

    static func documentIndexRow(_ kind: ByteKey, _ index: UInt64) -> Row {
        .meta(key: self.indexPrefix + String(decoding: kind.bytes, as: UTF8.self), value: self.bigEndian(index))
    }

    /// Nil for rows of other kinds.
    static func kind(ofIndexRow key: String) -> ByteKey? {
        key.hasPrefix(self.indexPrefix) ? ByteKey(String(key.dropFirst(self.indexPrefix.count))) : nil
    }

    func forEachDocumentIndexRow(_ body: (Row) throws -> Void) rethrows {
        for (kind, hashed) in self.documentIndexes.rows { try body(Self.documentIndexRow(kind, hashed.row)) }
    }

    static func isDocumentRow(_ key: String) -> Bool { key == Self.headKey || key.hasPrefix(Self.bodyPrefix) }

    /// Returns false when the row does not belong to a document.
    mutating func loadDocumentRow(_ key: String, _ value: [UInt8]) throws(RegistryError) -> Bool {
        if key == Self.headKey {
            self.loadDocument(try Document(head: value))
        } else if key.hasPrefix(Self.bodyPrefix) {
            let path = key.dropFirst(Self.bodyPrefix.count)
            guard let slash = path.utf8.firstIndex(of: 0x2F) else { throw .badRow("a document named \(quoted(key))") }
            let (kind, name) = (String(path[..<slash]), String(path[path.index(after: slash)...]))
            let place: ByteKey = documentKey(kind, name)
            guard var document = self.documents.get(place) else {
                throw .badRow("the body of a document that is not there: \(quoted(key))")
            }
            // Of the indexes, only the mentions depend on the body.
            self.noteMentions(place, document, isThere: false)
            document.body = value
            self.documents.set(place, document)
            self.noteMentions(place, document, isThere: true)
        } else if let kind = Self.kind(ofIndexRow: key), let index = Self.bigEndianNumber(value) {
            self.documentIndexes.set(kind, index)
        } else {
            return false
        }
        return true
    }
}
