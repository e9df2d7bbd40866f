import FoundationEssentials
import PersistentMap
import Protocol
import Units

// A small command can make each server visit many stored rows, again and again: it reads them, rewrites them, or removes them
// and then fails. A plain deletion can't be repeated, so the writes that made its rows have paid for it.
// The estimate only decides when the leader proposes a command. It is no part of the state.

extension Registry {
    /// About how many stored rows the command visits beside those that it names. 1 KiB that it returns counts as a row.
    /// Counting stops at `limit`.
    public func cost(of command: LogCommand, upTo limit: Int) -> Int {
        switch command.kind {
        case .txn(let txn)?: Self.sum(txn.ops, limit) { self.cost(of: $0, $1) }
        case .batch(let batch)?: Self.sum(batch.commands, limit) { self.cost(of: $0, upTo: $1) }
        case .register(let register)?: self.cost(of: register, limit)
        case .sessionCreate(let create)?: self.cost(of: create, limit)
        case .kvPut?, .kvDelete?, .sessionDestroy?, .deregister?, .stateHash?, .restoreBegin?,
            .restoreChunk?, .restoreCommit?, .setFeatureLevel?, .revokeNode?, .documentPut?, .documentDelete?, .copy?,
            nil:
            0
        }
    }

    private static func sum<Part>(_ parts: [Part], _ limit: Int, _ cost: (Part, _ limit: Int) -> Int) -> Int {
        parts.reduce(0) { $0 < limit ? $0 + cost($1, limit - $0) : $0 }
    }

    private func cost(of register: LogRegister, _ limit: Int) -> Int {
        if register.checks.count > 1024 { return register.checks.count }
        let node: String = register.node.name
        var cost: Int = register.hasService ? self.costOfRetagging(register.service, on: node, limit) : 0
        // A change of the node or of its own check gives each of its services a new index.
        if (!register.skipNodeUpdate && self.changes(register.node))
            || register.checks.contains(where: { $0.serviceID.isEmpty && self.changes($0, on: node) })
        {
            cost += self.rows(on: register.node, limit)
        }
        return cost
    }

    /// A session pays for its end, too. Both change its checks, and so the indexes of the node's services.
    private func cost(of create: LogSessionCreate, _ limit: Int) -> Int {
        let checks: Int = self.checkCount(following: create.name, on: create.node, upTo: limit)
        return checks == 0 ? 0 : 2 * (checks + self.services.rows.count(below: onNodePrefix(create.node), limit))
    }

    private func cost(of operation: LogTxnOp, _ limit: Int) -> Int {
        switch operation.kind {
        case .kv(let kv)?: return self.cost(of: kv, limit)
        case .node(let row)?:
            return row.verb == .rowGet ? Self.costOfCatalogRow : self.rows(on: row.node, limit)
        case .service(let row)?:
            if row.verb == .rowGet { return Self.costOfCatalogRow }
            return self.checksByService.count(in: Self.key(of: row.service, on: row.node), upTo: limit)
        case .check(let row)?:
            if row.verb == .rowGet { return Self.costOfCatalogRow }
            return self.sessionsByCheck.count(below: checkKey(row.check.node, row.check.id), limit)
                + (row.check.serviceID.isEmpty
                    ? self.services.rows.count(below: onNodePrefix(row.check.node), limit) : 0)
        case .session(let session)?: return self.heldKeys.count(below: heldPrefix(session.deleteID), limit)
        case nil: return 0
        }
    }

    /// Such a row is encoded to find its size.
    private static let costOfCatalogRow: Int = 32

    private func cost(of kv: LogTxnKV, _ limit: Int) -> Int {
        switch kv.verb {
        case .kvGet, .kvGetOrEmpty: return (self.kv.get(ByteKey(kv.key.array))?.value.count ?? 0) / 1024
        case .kvDeleteTree: return self.kv.rows.count(below: ByteKey(kv.key.array), limit)
        case .kvGetTree:
            var cost: Int = 0
            self.kv.forEach(prefix: ByteKey(kv.key.array)) { key, entry in
                cost += 1 + (key.count + entry.value.count) / 1024
                return cost < limit
            }
            return cost
        case .kvSet, .kvCas, .kvLock, .kvUnlock, .kvDelete, .kvDeleteCas, .kvCheckIndex, .kvCheckSession,
            .kvCheckNotExists, .UNRECOGNIZED:
            return 0
        }
    }

    private func costOfRetagging(_ service: LogService, on node: String, _ limit: Int) -> Int {
        let key: ByteKey = Self.key(of: service, on: node)
        guard let stored = self.services.get(key),
            stored.name != service.name || stored.tags != service.tags
                || self.moves(stored, to: service.address, service.port)
        else {
            return 0
        }
        let copy: Int = CheckCopies.size(name: service.name, tags: service.tags)
        return self.checksByService.count(in: key, upTo: limit) * (1 + copy / 1024)
    }

    private static func key(of service: LogService, on node: String) -> ByteKey {
        onNodeKey(node, service.id.isEmpty ? service.name : service.id)
    }

    /// With those of the node that has this id under another name.
    private func rows(on node: LogNode, _ limit: Int) -> Int {
        let renamed: String? = node.id.isEmpty ? nil : self.node(withID: node.id).value?.name
        var names: [String] = [node.name]
        if let renamed, !sameFolded(renamed, node.name) { names.append(renamed) }
        return Self.sum(names, limit) { name, limit in
            self.services.rows.count(below: onNodePrefix(name), limit)
                + self.checks.rows.count(below: checksPrefix(name), limit)
                + self.sessionsByNode.count(below: onNodePrefix(name), limit)
        }
    }

    private func changes(_ message: LogNode) -> Bool {
        guard let stored = self.nodes.get(foldedKey(message.name)) else { return !message.id.isEmpty }
        var node = Node(message)
        (node.createIndex, node.modifyIndex) = (stored.createIndex, stored.modifyIndex)
        if node.id.isEmpty { node.id = stored.id }
        return node != stored
    }

    private func changes(_ message: LogCheck, on node: String) -> Bool {
        guard var check = try? HealthCheck(message, at: 0), let stored = self.checks.get(checkKey(node, check.id))
        else {
            return true
        }
        (check.node, check.createIndex, check.modifyIndex) = (stored.node, stored.createIndex, stored.modifyIndex)
        return check != stored
    }
}

extension PersistentMap where Key == ByteKey {
    func count(below prefix: ByteKey, _ limit: Int) -> Int {
        var count: Int = 0
        self.forEach(prefix: prefix) { _, _ in
            count += 1
            return count < limit
        }
        return count
    }
}
