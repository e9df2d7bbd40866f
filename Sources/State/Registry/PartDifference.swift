import PersistentMap
import Units

// The encoded difference between two parts: format version; a flag that says whether the reader must start from an empty
// registry; the applied index; the indexes of tables and services; the keys of removed rows; the new and changed rows.

private let version: UInt64 = 1

private enum PartTable: UInt64 {
    case nodes = 1
    case services, checks, keys, tombstones, documents, documentIndexes
}

extension RegistryPart {
    /// - Parameters:
    ///   - older: the part that the reader has; nil when it has none.
    ///   - bytesMax: the limit for the encoded rows, in bytes.
    /// - Returns: nil when the difference is larger than `bytesMax`.
    public func difference(from older: RegistryPart?, bytesMax: Int) -> [UInt8]? {
        var writer = DifferenceWriter(bytesMax: bytesMax)
        writer.add(.nodes, self.nodes, older?.nodes) { Row.node($0) }
        writer.add(.services, self.services, older?.services) { Row.service($0) }
        writer.add(.checks, self.checks, older?.checks) { Row.check($0) }
        writer.add(.keys, self.keys, older?.keys) { Row.kv($0) }
        writer.addTombstones(self.tombstones, older?.tombstones)
        writer.addDocuments(self, older)
        guard !writer.isTooLarge else { return nil }
        var head = RowWriter()
        head.number(version)
        head.number(older == nil ? 1 : 0)
        head.number(self.appliedIndex.rawValue)
        for (_, index) in self.tableIndexes.named { head.number(index) }
        head.number(UInt64(self.serviceIndexes.count))
        for (name, index) in self.serviceIndexes {
            head.bytes(name.bytes)
            head.number(index)
        }
        head.number(writer.goneCount)
        head.output += writer.gone.output
        head.number(writer.putCount)
        return head.output + writer.puts.output
    }
}

private struct DifferenceWriter {
    let bytesMax: Int
    var gone = RowWriter()
    var goneCount: UInt64 = 0
    var puts = RowWriter()
    var putCount: UInt64 = 0
    private var frame = RowWriter()

    init(bytesMax: Int) { self.bytesMax = bytesMax }

    var isTooLarge: Bool { self.gone.output.count + self.puts.output.count > self.bytesMax }

    /// Both row lists must be in order of their keys.
    mutating func add<Stored>(
        _ table: PartTable, _ rows: RegistryPart.Rows<Stored>, _ older: RegistryPart.Rows<Stored>?,
        _ row: (Stored) -> Row
    ) {
        self.merge(rows.rows, older?.rows ?? [], table) { _, stored in row(stored) }
    }

    mutating func addTombstones(_ rows: RegistryPart.Rows<Tombstone>, _ older: RegistryPart.Rows<Tombstone>?) {
        self.merge(rows.rows, older?.rows ?? [], .tombstones) { key, tombstone in
            .tombstone(key: key, index: tombstone.index, wallTime: tombstone.wallTime)
        }
    }

    mutating func addDocuments(_ part: RegistryPart, _ older: RegistryPart?) {
        let (new, old) = (part.documents.rows, older?.documents.rows ?? [])
        // Remove a changed document first: another document may have taken over its alias.
        self.merge(new, old, .documents, dropsChanged: true) { _, document in Registry.headRow(document) }
        self.merge(new, old, nil) { _, document in Registry.bodyRow(document) }
        self.merge(part.documentIndexes.rows, older?.documentIndexes.rows ?? [], .documentIndexes) { kind, index in
            Registry.documentIndexRow(kind, index)
        }
    }

    /// - Parameter table: the table from which removed rows are deleted; nil when an earlier call has deleted them.
    private mutating func merge<Stored>(
        _ new: [(key: ByteKey, hashed: HashedRow<Stored>)], _ old: [(key: ByteKey, hashed: HashedRow<Stored>)],
        _ table: PartTable?, dropsChanged: Bool = false, _ row: (ByteKey, Stored) -> Row
    ) {
        var position = 0
        for (key, hashed) in new {
            if self.isTooLarge { return }
            while position < old.count, old[position].key < key {
                self.drop(table, old[position])
                position += 1
            }
            if position < old.count, old[position].key == key {
                position += 1
                if old[position - 1].hashed === hashed || old[position - 1].hashed.hash == hashed.hash { continue }
                if dropsChanged { self.drop(table, old[position - 1]) }
            }
            self.put(row(key, hashed.row))
        }
        for gone in old[position...] { self.drop(table, gone) }
    }

    private mutating func drop<Stored>(_ table: PartTable?, _ old: (key: ByteKey, hashed: HashedRow<Stored>)) {
        guard let table, !self.isTooLarge else { return }
        self.gone.number(table.rawValue)
        self.gone.bytes((old.hashed.row.wholeKey ?? old.key).bytes)
        self.goneCount += 1
    }

    private mutating func put(_ row: Row) {
        self.frame.output.removeAll(keepingCapacity: true)
        row.write(to: &self.frame)
        self.puts.bytes(self.frame.output)
        self.putCount += 1
    }
}

// MARK: - Following

/// A registry that holds a single topic and follows it by applying differences. For everything that the topic covers,
/// its queries answer like those of the full registry.
public struct PartialRegistry: Sendable {
    public private(set) var registry = Registry()
    /// The total size of the encoded rows: roughly the memory that they take.
    public private(set) var bytes = 0

    public init() {}

    /// Equals `RegistryPart.digest` of the part that this registry holds.
    public var digest: [UInt8] {
        let hashes = self.registry.hashes
        return RegistryPart.digest(
            [hashes.nodes, hashes.services, hashes.checks, hashes.kv, hashes.tombstones],
            documents: [hashes.documents, self.registry.documentIndexes.hash])
    }

    /// Throws `badRow` when the bytes can't be read; the registry is then unchanged.
    public mutating func apply(_ difference: [UInt8]) throws(RegistryError) {
        var reader = RowReader(difference)
        guard try reader.number() == version else { throw .badRow("a difference of another version") }
        var next = try reader.number() == 1 ? PartialRegistry() : self
        try next.readIndexes(&reader)
        for _ in 0..<(try reader.count()) {
            guard let table = PartTable(rawValue: try reader.number()) else { throw .badRow("an unknown table") }
            next.unload(ByteKey(try reader.bytes()), from: table)
        }
        for _ in 0..<(try reader.count()) {
            let frame = try reader.bytes()
            var row = RowReader(frame)
            try next.load(try Row(&row))
            next.bytes += frame.count
        }
        guard reader.isAtEnd else { throw .badRow("bytes after the end of a difference") }
        next.registry.assertIndexSizes()
        self = next
    }

    private mutating func readIndexes(_ reader: inout RowReader) throws(RegistryError) {
        let applied = try reader.number()
        // Commands are tried out at the next index.
        guard applied < .max else { throw .badRow("a difference of entry \(applied), which no log reaches") }
        self.registry.appliedIndex = LogIndex(applied)
        for (name, _) in self.registry.tableIndexes.named {
            _ = self.registry.tableIndexes.set(name, try reader.number())
        }
        self.registry.serviceIndexes = HashedTable(seed: self.registry.serviceIndexes.seed)
        for _ in 0..<(try reader.count()) {
            self.registry.serviceIndexes.set(ByteKey(try reader.bytes()), try reader.number())
        }
    }

    private mutating func load(_ row: Row) throws(RegistryError) {
        switch row {
        case .node(let node):
            self.unload(foldedKey(node.name), from: .nodes)
            self.registry.loadNode(node)
        case .service(let service):
            self.unload(onNodeKey(service.node, service.id), from: .services)
            self.registry.loadService(service)
        case .check(let check):
            self.unload(onNodeKey(check.node, check.id), from: .checks)
            self.registry.loadCheck(check)
        case .kv(let entry):
            self.unload(entry.key, from: .keys)
            self.registry.loadKey(entry)
        case .tombstone(let key, let index, let wallTime):
            self.unload(key, from: .tombstones)
            self.registry.loadTombstone(key, Tombstone(index: index, wallTime: wallTime))
        case .meta(let key, let value):
            if let kind = Registry.kind(ofIndexRow: key) { self.unload(kind, from: .documentIndexes) }
            guard try self.registry.loadDocumentRow(key, value) else {
                throw .badRow("a value that belongs to no view")
            }
        case .lockDelay, .session, .tableIndex, .serviceIndex, .dedupClient, .dedupResult, .revokedNode,
            .restoreStaging, .restoreChunk, .hashMark:
            throw .badRow("a row that belongs to no view")
        }
    }

    /// Removes one row and its index entries.
    private mutating func unload(_ key: ByteKey, from table: PartTable) {
        let row: Row?
        switch table {
        case .nodes: row = self.registry.unloadNode(key).map { .node($0) }
        case .services: row = self.registry.unloadService(key).map { .service($0) }
        case .checks: row = self.registry.unloadCheck(key.withShortNode).map { .check($0) }
        case .keys: row = self.registry.unloadKey(key).map { .kv($0) }
        case .tombstones:
            row = self.registry.unloadTombstone(key).map {
                .tombstone(key: key, index: $0.index, wallTime: $0.wallTime)
            }
        case .documents:
            let document = self.registry.unloadDocument(key)
            if let document { self.uncount(Registry.bodyRow(document)) }
            row = document.map { Registry.headRow($0) }
        case .documentIndexes:
            row = self.registry.documentIndexes.remove(key).map { Registry.documentIndexRow(key, $0) }
        }
        if let row { self.uncount(row) }
    }

    private mutating func uncount(_ row: Row) {
        var writer = RowWriter()
        row.write(to: &writer)
        self.bytes -= writer.output.count
    }
}

extension Registry {
    mutating func unloadNode(_ key: ByteKey) -> Node? {
        let node = self.nodes.remove(key)
        if let node, !node.id.isEmpty { self.nodesByID.remove(foldedKey(node.id)) }
        self.nodesByAddress.move(key, fromAddress: node?.address, to: nil)
        return node
    }

    mutating func unloadService(_ key: ByteKey) -> ServiceInstance? {
        let service = self.services.remove(key)
        if let service {
            self.servicesByName.removeExisting(key, from: foldedKey(service.name))
            self.servicesByAddress.move(key, fromAddress: service.address, to: nil)
            self.noteProxy(key, service, isThere: false)
        }
        return service
    }

    fileprivate mutating func unloadKey(_ key: ByteKey) -> KVEntry? {
        let entry = self.kv.remove(key)
        if let entry, !entry.session.isEmpty { self.heldKeys.remove(heldKey(entry.session, entry.key)) }
        return entry
    }

    fileprivate mutating func unloadTombstone(_ key: ByteKey) -> Tombstone? {
        let tombstone = self.tombstones.remove(key)
        if let tombstone { self.tombstoneQueue.remove(TombstonePosition(index: tombstone.index, key: key)) }
        return tombstone
    }
}
