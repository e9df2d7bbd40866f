import PersistentMap
import Units

// An assertion in `apply` ends every server, and again at each start. So it may only state what holds for any command on any
// rows. A backup may bring a check without its node, or two nodes with one id, and a view has only some rows: nothing asserts
// how rows relate to each other. The messages have numbers only, because names and ids may be secrets.

// MARK: - Secondary indexes

extension Registry {
    /// Compares the sizes of the tables with those of their secondary indexes. Call it between commands only.
    func assertIndexSizes() {
        let (services, checks, sessions) = (self.services.count, self.checks.count, self.sessions.count)
        let documents = self.documents.count
        invariant(
            self.tombstoneQueue.count == self.tombstones.count,
            "\(self.tombstones.count) tombstones, \(self.tombstoneQueue.count) in the queue")
        invariant(
            self.sessionsByNode.count == sessions && (sessions > 0 || self.sessionsByCheck.isEmpty),
            "\(sessions) sessions, \(self.sessionsByNode.count) by node, \(self.sessionsByCheck.count) by check")
        invariant(self.nodesByID.count <= self.nodes.count, "\(self.nodes.count) nodes, \(self.nodesByID.count) by id")
        invariant(
            self.servicesByName.count == services && self.proxies.count <= services,
            "\(services) services, \(self.servicesByName.count) by name, \(self.proxies.count) proxies")
        invariant(
            self.checksByStatus.count == checks && self.checksByService.count == checks,
            "\(checks) checks, \(self.checksByStatus.count) by status, \(self.checksByService.count) by service")
        invariant(
            self.documentAliases.count <= documents && self.ownedDocuments.count <= documents,
            "\(documents) documents, \(self.documentAliases.count) by alias, \(self.ownedDocuments.count) by owner")
    }
}

extension HashedTable {
    /// The row of a key that comes from a secondary index. It exists.
    func indexed(_ key: Key, file: StaticString = #fileID, line: UInt = #line) -> Row? {
        let row = self.get(key)
        invariant(row != nil, "a secondary index leads to none of \(self.count) rows", file: file, line: line)
        return row
    }
}

// MARK: - One entry

extension Registry {
    /// The hashes of the tables that blocking queries watch.
    struct WatchedHashes: Equatable {
        let kv, sessions, nodes, services, checks, documents: UInt128
    }

    var watchedHashes: WatchedHashes {
        WatchedHashes(
            kv: self.kv.hash, sessions: self.sessions.hash, nodes: self.nodes.hash, services: self.services.hash,
            checks: self.checks.hash, documents: self.documents.hash)
    }

    /// A table that an entry has changed has the entry's index, and wakes its waiters.
    func assertChangesAreNoted(since before: WatchedHashes, _ context: ApplyContext) {
        let (after, indexes, index) = (self.watchedHashes, self.tableIndexes, context.index)
        invariant(indexes.highest <= index, "entry \(index) is behind \(indexes)")
        invariant(
            (after.kv == before.kv || indexes.kv == index)
                && (after.sessions == before.sessions || indexes.sessions == index)
                && (after.nodes == before.nodes || indexes.nodes == index)
                && (after.services == before.services || indexes.services == index)
                && (after.checks == before.checks || indexes.checks == index),
            "entry \(index) has changed \(before) to \(after), but left \(indexes)")
        invariant(after == before || !context.touched.isEmpty, "entry \(index) has changed rows, but wakes nobody")
    }
}

extension TableIndexes {
    var highest: UInt64 {
        max(max(max(self.kv, self.sessions), max(self.nodes, self.services)), max(self.checks, self.prefixFloor))
    }
}

// MARK: - Snapshots

extension Registry {
    /// What contradicts itself in the rows that a server keeps for its own use; nil when nothing does. `apply` causes no flaw,
    /// and its assertions rely on that. So a server must not continue from a snapshot that has one. A restore takes none of
    /// these rows. Takes time in proportion to the number of stored results.
    public var flaw: String? {
        let applied = self.appliedIndex.rawValue
        guard self.indexOffset <= Self.largestIndexFloor else { return "the indexes are \(self.indexOffset) too high" }
        let ofTables = self.tableIndexes.highest - min(self.tableIndexes.highest, self.indexOffset)
        let highest = max(ofTables, self.marks.last?.key ?? 0)
        if highest > applied { return "the state after entry \(applied) names the later entry \(highest)" }
        if let staging = self.staging, staging.received > staging.totalBytes {
            return "a restore has \(staging.received) of \(staging.totalBytes) bytes"
        }
        return self.flawOfResults
    }

    private var flawOfResults: String? {
        var (count, largeBytes) = (0, 0)
        for (client, hashed) in self.clients.rows {
            let window = hashed.row
            var kept: UInt64 = 0
            self.results.rows.forEach(from: ResultKey(client: client, sequence: window.floor)) { key, result in
                guard key.client == client else { return false }
                if key.sequence > window.floor { kept += 1 }
                largeBytes += result.row.largeBytes
                return true
            }
            if kept != window.kept || window.seenIndex > self.shownIndex {
                return "after entry \(self.appliedIndex), a requester has \(kept) results and \(window)"
            }
            count += Int(kept)
        }
        if count == self.results.count, largeBytes == self.largeResultBytes { return nil }
        return "the requesters have \(count) of \(self.results.count) results, "
            + "with \(largeBytes) of \(self.largeResultBytes) bytes in large ones"
    }
}
