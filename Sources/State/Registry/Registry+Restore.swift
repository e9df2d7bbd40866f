import PersistentMap
import Protocol
import Units

/// A backup that is being transferred through the log. It is part of the replicated state, so a snapshot taken during
/// the transfer contains it.
struct RestoreStaging: Sendable {
    let id: UInt64
    let totalBytes: UInt64
    /// The expected `StateHashes.restorable` of the backup's rows.
    let hash: [UInt8]
    var seenWall: UInt64
    private(set) var received: UInt64 = 0
    private(set) var chunks = HashedTable<UInt64, RestoreChunk>(seed: 12)

    init(id: UInt64, totalBytes: UInt64, hash: [UInt8], seenWall: UInt64) {
        self.id = id
        self.totalBytes = totalBytes
        self.hash = hash
        self.seenWall = seenWall
    }

    mutating func append(_ bytes: [UInt8]) {
        self.chunks.set(self.received, RestoreChunk(bytes: bytes))
        self.received += UInt64(bytes.count)
    }
}

struct RestoreChunk: CanonicalRow {
    var bytes: [UInt8]
    func write<Sink: RowSink>(to sink: inout Sink) { sink.bytes(self.bytes) }
}

extension Registry {
    /// The largest backup that can be restored: 1 GiB.
    public static let largestRestore: UInt64 = 1 << 30

    /// The id of the restore whose backup is on its way through the log.
    public var pendingRestore: UInt64? { self.staging?.id }

    /// The index above which a cluster continues after a restore.
    ///
    /// A backup does not know the indexes that clients saw after it, or after an earlier restore. Only the clock orders
    /// those histories. So each restore into other servers jumps to the clock's index, and no recovery jumps past it.
    /// - Parameters:
    ///   - index: the highest index of the backup.
    ///   - now: nanoseconds since 1970.
    public static func restoreFloor(above index: UInt64, now: UInt64) -> UInt64 {
        let clock: UInt64 = Self.clockIndex(at: now)
        return clock > index ? clock : min(index, Self.largestIndexFloor) + Self.gapWithoutClock
    }

    /// Stands in for a clock that is behind the backup.
    private static let gapWithoutClock: UInt64 = 100_000_000

    /// Counts 100,000 a second since 2020. It never reaches `largestIndexFloor`. Until 2051 it has at most 14 digits, which
    /// clients in Lua print exactly.
    static func clockIndex(at now: UInt64) -> UInt64 {
        let start: UInt64 = 1_577_836_800_000_000_000
        return (max(now, start) - start) / 10_000
    }

    /// A new restore replaces an unfinished one.
    mutating func applyRestoreBegin(_ begin: LogRestoreBegin, _ context: ApplyContext) throws(CommandFailure) {
        guard begin.totalBytes <= Self.largestRestore else {
            throw .invalid("a backup of \(begin.totalBytes) bytes is larger than \(Self.largestRestore)")
        }
        guard begin.sha256.count == 16 else { throw .invalid("the hash of a backup has 16 bytes") }
        self.staging = RestoreStaging(
            id: begin.id, totalBytes: begin.totalBytes, hash: begin.sha256.array, seenWall: context.now)
    }

    mutating func applyRestoreChunk(_ chunk: LogRestoreChunk, _ context: ApplyContext) throws(CommandFailure) {
        guard let staging = self.staging, staging.id == chunk.id else {
            throw .refused(.failureNotFound, "no restore \(chunk.id) is under way")
        }
        invariant(staging.received <= staging.totalBytes, "\(staging.received) of \(staging.totalBytes) bytes")
        guard chunk.offset == staging.received else {
            throw .invalid("a piece at \(chunk.offset) where \(staging.received) comes next")
        }
        guard !chunk.data.isEmpty, UInt64(chunk.data.count) <= staging.totalBytes - staging.received else {
            throw .invalid("a piece of \(chunk.data.count) bytes at \(chunk.offset) of \(staging.totalBytes)")
        }
        self.staging?.append(chunk.data.array)
        self.staging?.seenWall = context.now
    }

    /// Replaces keys, sessions and catalog with those of the backup. Dedup windows, revoked nodes, lasting documents
    /// and the feature level stay, because they belong to this cluster's log.
    mutating func applyRestoreCommit(
        _ commit: LogRestoreCommit, _ context: inout ApplyContext
    ) throws(CommandFailure) {
        guard let staging = self.staging, staging.id == commit.id else {
            throw .refused(.failureNotFound, "no restore \(commit.id) is under way")
        }
        guard staging.received == staging.totalBytes else {
            throw .invalid("\(staging.received) of \(staging.totalBytes) bytes have arrived")
        }
        self.staging = nil
        var restored: Registry
        do {
            restored = try self.decodeRestorable(staging)
        } catch {
            throw .invalid(error.description)
        }
        guard restored.hashes.restorable == staging.hash else {
            throw .invalid("the backup's rows do not have the hash that it names")
        }
        restored.assertIndexSizes()
        restored.limitIndexes(to: context.index)
        self.keepLastingDocuments(in: &restored)
        self.keepLinks(in: &restored)
        self.keepCopy(in: &restored)
        self.adopt(restored, context.index)
        invariant(
            self.hashes.restorable == restored.hashes.restorable,
            "entry \(context.index) restores \(restored.hashes), but leaves \(self.hashes)")
        for table in Table.allCases { context.touch(table, ByteKey([]), isPrefix: true) }
        context.everythingTouched = true
        context.changes.append(.restored)
        self.obeyShutOuts(&context)
    }

    /// Below the feature level for documents, document rows are skipped, as older servers skip them. The hash then
    /// differs on all servers alike, and all of them refuse the backup.
    private func decodeRestorable(_ staging: RestoreStaging) throws(RegistryError) -> Registry {
        var restored = Registry()
        var decoder = RowStreamDecoder()
        var end: UInt64 = 0
        for (offset, chunk) in staging.chunks.rows {
            invariant(offset == end, "a restore's chunk at \(offset) follows \(end) bytes")
            end += UInt64(chunk.row.bytes.count)
            decoder.feed(chunk.row.bytes)
            while let row = try decoder.next() {
                switch row {
                case .kv, .session, .node, .service, .check: try restored.load(row)
                case .meta(let key, _) where self.featureLevel >= Self.documentsLevel && Self.isDocumentRow(key):
                    try restored.load(row)
                case .tombstone, .lockDelay, .tableIndex, .serviceIndex, .dedupClient, .dedupResult, .revokedNode,
                    .restoreStaging, .restoreChunk, .hashMark, .meta:
                    break
                }
            }
        }
        try decoder.finish()
        return restored
    }

    /// Limits the rows' indexes to that of the restore; lower ones stay. A backup of another cluster may contain
    /// indexes that this log has not reached yet. A later write could then get the same index as an older state of its
    /// key, and a compare-and-set with the old index would wrongly succeed. A commit with an index floor leaves nothing to limit.
    private mutating func limitIndexes(to limit: UInt64) {
        for (_, hashed) in self.kv.rows { if let row = limited(hashed.row, to: limit) { self.loadKey(row) } }
        for (_, hashed) in self.sessions.rows { if let row = limited(hashed.row, to: limit) { self.loadSession(row) } }
        for (_, hashed) in self.nodes.rows { if let row = limited(hashed.row, to: limit) { self.loadNode(row) } }
        for (_, hashed) in self.services.rows { if let row = limited(hashed.row, to: limit) { self.loadService(row) } }
        for (_, hashed) in self.checks.rows { if let row = limited(hashed.row, to: limit) { self.loadCheck(row) } }
        for (_, hashed) in self.documents.rows {
            if let row = limited(hashed.row, to: limit) { self.loadDocument(row) }
        }
    }

    /// Marks every table and every service as changed at this index. No answer then keeps its old index with new content.
    private mutating func adopt(_ restored: Registry, _ index: UInt64) {
        self.kv = restored.kv
        self.heldKeys = restored.heldKeys
        self.sessions = restored.sessions
        self.sessionsByNode = restored.sessionsByNode
        self.sessionsByCheck = restored.sessionsByCheck
        self.nodes = restored.nodes
        self.nodesByID = restored.nodesByID
        self.nodesByAddress = restored.nodesByAddress
        self.services = restored.services
        self.servicesByAddress = restored.servicesByAddress
        self.servicesByName = restored.servicesByName
        self.proxies = restored.proxies
        self.meshGatewayIndex = restored.meshGatewayIndex
        self.meshNameIndex = restored.meshNameIndex
        self.checks = restored.checks
        self.checksByStatus = restored.checksByStatus
        self.checksByService = restored.checksByService
        self.checksBySession = restored.checksBySession
        self.agentCount = restored.agentCount
        self.memberChecks = restored.memberChecks
        self.documents = restored.documents
        self.mentions = restored.mentions
        self.documentAliases = restored.documentAliases
        self.ownedDocuments = restored.ownedDocuments
        self.tombstones = restored.tombstones
        self.tombstoneQueue = restored.tombstoneQueue
        self.lockDelays = restored.lockDelays
        self.sweepLockDelay = restored.sweepLockDelay
        self.serviceIndexes = restored.serviceIndexes
        self.noteAllChanged(at: index)
    }

    mutating func noteAllChanged(at index: UInt64) {
        for (_, hashed) in self.services.rows { self.serviceIndexes.set(foldedKey(hashed.row.name), index) }
        self.tableIndexes = TableIndexes(
            kv: index, sessions: index, nodes: index, services: index, checks: index, serviceExtinction: index,
            restore: index)
    }
}

private protocol IndexedRow {
    var createIndex: UInt64 { get set }
    var modifyIndex: UInt64 { get set }
}

extension KVEntry: IndexedRow {}
extension Session: IndexedRow {}
extension Node: IndexedRow {}
extension ServiceInstance: IndexedRow {}
extension HealthCheck: IndexedRow {}
extension Document: IndexedRow {}

/// The row with its indexes reduced to `limit`; nil when they do not exceed it.
private func limited<Row: IndexedRow>(_ row: Row, to limit: UInt64) -> Row? {
    guard max(row.createIndex, row.modifyIndex) > limit else { return nil }
    var row = row
    row.createIndex = min(row.createIndex, limit)
    row.modifyIndex = min(row.modifyIndex, limit)
    return row
}
