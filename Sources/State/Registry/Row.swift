import PersistentMap
import Units

/// One row of a registry, for storing it and reading it back.
public enum Row: Sendable, Equatable {
    case kv(KVEntry)
    /// A deleted key or the prefix of a deleted tree; `wallTime` in nanoseconds since 1970.
    case tombstone(key: ByteKey, index: UInt64, wallTime: UInt64)
    /// Nobody may lock the key before `until`, in nanoseconds since 1970.
    case lockDelay(key: ByteKey, until: UInt64)
    case session(Session)
    case node(Node)
    case service(ServiceInstance)
    case check(HealthCheck)
    /// `name` is "kv", "sessions", "nodes", "services", "checks", "service-extinction" or "restore".
    case tableIndex(name: String, index: UInt64)
    /// The service's name is in ASCII lower case.
    case serviceIndex(name: ByteKey, index: UInt64)
    case dedupClient(client: UInt64, floor: UInt64, kept: UInt64, seenWall: UInt64, seenIndex: UInt64)
    /// `result` has Serai's own encoding (`StoredResult`).
    case dedupResult(client: UInt64, sequence: UInt64, result: [UInt8])
    case revokedNode(id: UInt64, name: String)
    /// An unfinished restore. Its chunks follow in order of their offsets.
    case restoreStaging(id: UInt64, totalBytes: UInt64, hash: [UInt8], seenWall: UInt64)
    case restoreChunk(offset: UInt64, bytes: [UInt8])
    /// The state's hash after an earlier index; 16 bytes.
    case hashMark(index: UInt64, hash: [UInt8])
    /// The keys "applied-index", "applied-term", "newest-wall-time", "feature-level", "index-offset" and "sweep-client"
    /// have values of 8 bytes, big-endian. There are also "sweep-lock-delay" and the rows of documents (see `forEachDocumentRow`).
    case meta(key: String, value: [UInt8])
}

/// Selects the rows of a stream.
public enum RowScope: Sendable {
    /// Everything that another server needs to continue from this state.
    case everything
    /// What a backup restores: keys, sessions, nodes, services, checks and documents.
    case restorable
}

extension Registry {
    /// Visits every row, table by table, in order of the keys. Loading the rows in this order into an empty registry
    /// gives an equal one: the same hashes and the same behaviour.
    public func forEachRow(_ scope: RowScope = .everything, _ body: (Row) throws -> Void) rethrows {
        if scope == .everything { try self.forEachMetaRow(body) }
        for (_, hashed) in self.kv.rows { try body(.kv(hashed.row)) }
        for (_, hashed) in self.sessions.rows { try body(.session(hashed.row)) }
        for (_, hashed) in self.nodes.rows { try body(.node(hashed.row)) }
        for (_, hashed) in self.services.rows { try body(.service(hashed.row)) }
        for (_, hashed) in self.checks.rows { try body(.check(hashed.row)) }
        try self.forEachDocumentRow(body)
        if scope == .everything { try self.forEachBackgroundRow(body) }
    }

    private func forEachMetaRow(_ body: (Row) throws -> Void) rethrows {
        try body(.meta(key: "applied-index", value: Self.bigEndian(self.appliedIndex.rawValue)))
        try body(.meta(key: "applied-term", value: Self.bigEndian(self.appliedTerm.rawValue)))
        try body(.meta(key: "newest-wall-time", value: Self.bigEndian(self.newestWallTime)))
        try body(.meta(key: "feature-level", value: Self.bigEndian(UInt64(self.featureLevel))))
        // Older versions refuse this row.
        if self.indexOffset > 0 { try body(.meta(key: "index-offset", value: Self.bigEndian(self.indexOffset))) }
        try body(.meta(key: "sweep-client", value: Self.bigEndian(self.sweepClient)))
        try body(.meta(key: "sweep-lock-delay", value: self.sweepLockDelay.bytes))
        // Older versions refuse unknown names. In them, the real row of this name replaces this one.
        if self.tableIndexes.forgotten > 0 {
            try body(.tableIndex(name: "restore", index: self.tableIndexes.forgotten))
        }
        for (name, index) in self.tableIndexes.named { try body(.tableIndex(name: name, index: index)) }
    }

    private func forEachBackgroundRow(_ body: (Row) throws -> Void) rethrows {
        for (key, hashed) in self.tombstones.rows {
            try body(.tombstone(key: key, index: hashed.row.index, wallTime: hashed.row.wallTime))
        }
        for (key, hashed) in self.lockDelays.rows { try body(.lockDelay(key: key, until: hashed.row.until)) }
        for (name, hashed) in self.serviceIndexes.rows { try body(.serviceIndex(name: name, index: hashed.row)) }
        for (client, hashed) in self.clients.rows {
            let window = hashed.row
            try body(
                .dedupClient(
                    client: client, floor: window.floor, kept: window.kept, seenWall: window.seenWall,
                    seenIndex: window.seenIndex))
        }
        for (key, hashed) in self.results.rows {
            var writer = RowWriter()
            hashed.row.write(to: &writer)
            try body(.dedupResult(client: key.client, sequence: key.sequence, result: writer.output))
        }
        for (id, hashed) in self.revoked.rows { try body(.revokedNode(id: id, name: hashed.row.name)) }
        if let staging = self.staging {
            try body(
                .restoreStaging(
                    id: staging.id, totalBytes: staging.totalBytes, hash: staging.hash, seenWall: staging.seenWall))
            for (offset, hashed) in staging.chunks.rows {
                try body(.restoreChunk(offset: offset, bytes: hashed.row.bytes))
            }
        }
        try self.forEachDocumentIndexRow(body)
        for (index, hash) in self.marks { try body(.hashMark(index: index, hash: Self.hashBytes(hash))) }
    }

    /// Builds a registry from rows in the order of `forEachRow`.
    public init(rows: some Sequence<Row>) throws(RegistryError) {
        self.init()
        for row in rows { try self.load(row) }
    }

    /// Stores one row and its index entries.
    public mutating func load(_ row: Row) throws(RegistryError) {
        switch row {
        case .kv(let entry): self.loadKey(entry)
        case .tombstone(let key, let index, let wallTime):
            self.loadTombstone(key, Tombstone(index: index, wallTime: wallTime))
        case .lockDelay(let key, let until): self.lockDelays.set(key, LockDelay(until: until))
        case .session(let session): self.loadSession(session)
        case .node(let node): self.loadNode(node)
        case .service(let service): self.loadService(service)
        case .check(let check): self.loadCheck(check)
        case .tableIndex(let name, let index):
            // The first of two rows with this name is `forgotten`.
            if name == "restore" { self.tableIndexes.forgotten = self.tableIndexes.restore }
            guard self.tableIndexes.set(name, index) else { throw .badRow("a table named \(quoted(name))") }
        case .serviceIndex(let name, let index): self.serviceIndexes.set(name, index)
        case .dedupClient(let client, let floor, let kept, let seenWall, let seenIndex):
            self.clients.set(
                client, ClientWindow(floor: floor, kept: kept, seenWall: seenWall, seenIndex: seenIndex))
        case .dedupResult(let client, let sequence, let result):
            var reader = RowReader(result)
            self.loadResult(ResultKey(client: client, sequence: sequence), try StoredResult(&reader))
        case .revokedNode(let id, let name): self.revoked.set(id, RevokedNode(name: name))
        case .restoreStaging(let id, let totalBytes, let hash, let seenWall):
            self.staging = RestoreStaging(id: id, totalBytes: totalBytes, hash: hash, seenWall: seenWall)
        case .restoreChunk(let offset, let bytes):
            guard self.staging?.received == offset else {
                throw .badRow("a restore's chunk at \(offset), out of order")
            }
            self.staging?.append(bytes)
        case .hashMark(let index, let hash):
            guard let number = Self.hashNumber(hash) else { throw .badRow("a hash of \(hash.count) bytes") }
            self.marks.set(index, number)
        case .meta(let key, let value): try self.loadMeta(key, value)
        }
    }

    private mutating func loadMeta(_ key: String, _ value: [UInt8]) throws(RegistryError) {
        if key == "sweep-lock-delay" {
            self.sweepLockDelay = ByteKey(value)
            return
        }
        if try self.loadDocumentRow(key, value) { return }
        guard let number = Self.bigEndianNumber(value) else {
            throw .badRow("\(quoted(key)) of \(value.count) bytes")
        }
        switch key {
        case "applied-index": self.appliedIndex = LogIndex(number)
        case "applied-term": self.appliedTerm = Term(number)
        case "newest-wall-time": self.newestWallTime = number
        case "feature-level": self.featureLevel = UInt32(truncatingIfNeeded: number)
        case "index-offset": self.indexOffset = number
        case "sweep-client": self.sweepClient = number
        default: throw .badRow("an unknown value \(quoted(key))")
        }
    }
}

extension Registry {
    static func bigEndian(_ number: UInt64) -> [UInt8] {
        (0..<8).map { UInt8(truncatingIfNeeded: number >> (56 - 8 * UInt64($0))) }
    }

    /// Nil when the array does not have eight bytes.
    static func bigEndianNumber(_ bytes: [UInt8]) -> UInt64? {
        bytes.count == 8 ? bytes.reduce(0) { $0 << 8 | UInt64($1) } : nil
    }
}
