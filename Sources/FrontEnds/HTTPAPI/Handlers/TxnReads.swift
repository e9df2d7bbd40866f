import AccessPolicy
import ClusterAPI
import Protocol
import Registry
import Units

// A `get` of a missing row fails the whole transaction. So leaving hidden rows out of the results is not enough: the status
// would still tell whether they exist.

extension LogTxn {
    /// A `get` of a key that the caller may not read never fails. It only has no result.
    func withHarmlessGets(for caller: Caller) -> LogTxn {
        if caller.isUnlimited { return self }
        var txn = self
        for (position, operation) in self.ops.enumerated() {
            guard case .kv(let kv)? = operation.kind, kv.verb == .kvGet,
                !ByteKey(kv.key.array).isVisible(to: caller)
            else { continue }
            txn.ops[position].kv.verb = .kvGetOrEmpty
        }
        return txn
    }
}

extension HTTPAPI {
    /// The errors of those `get`s whose node, service or check is hidden or missing. Both have the same text, and both end the
    /// transaction before it runs. An id does not say which right its row needs, so these can't be made harmless.
    func unseenRows(of txn: LogTxn, _ request: APIRequest) async throws(APIError) -> [LogTxnError] {
        var written: Set<[String]> = []
        var gets: [(position: Int, txn: LogTxn)] = []
        for (position, operation) in txn.ops.enumerated() {
            guard let (verb, names) = operation.catalogRow else { continue }
            // Who may write a row may know that it exists.
            if verb == .rowSet || verb == .rowCas { written.formUnion(names) }
            guard verb == .rowGet, let name = names.first, !written.contains(name) else { continue }
            var single = LogTxn()
            single.ops = [operation]
            gets.append((position, single))
        }
        if gets.isEmpty || request.caller.seesCatalog { return [] }
        let consistency =
            Registry.isReadOnly(txn) ? try ReadOptions(request.query, self.settings).consistency : .default
        let registry = try await self.view(consistency).registry
        return gets.compactMap { position, single in
            if registry.query(single).rows.first?.isVisibleWithNode(to: request.caller) == true { return nil }
            var error = Registry().query(single).errors.first
            error?.opIndex = UInt32(position)
            return error
        }
    }
}

extension LogTxnOp {
    /// What names the row of an operation on the catalog, in lower case. A `get` uses the first.
    fileprivate var catalogRow: (verb: LogRowVerb, names: [[String]])? {
        let (verb, names): (LogRowVerb, [[String]])
        switch self.kind {
        case .node(let row)?:
            (verb, names) = (row.verb, (row.node.id.isEmpty ? [] : [["id", row.node.id]]) + [["node", row.node.name]])
        case .service(let row)?:
            (verb, names) = (
                row.verb, [["service", row.node, row.service.id.isEmpty ? row.service.name : row.service.id]]
            )
        case .check(let row)?: (verb, names) = (row.verb, [["check", row.check.node, row.check.id]])
        case .kv?, .session?, nil: return nil
        }
        return (verb, names.map { $0.map(\.asciiLowercased) })
    }
}

extension LogTxnRow {
    /// As in the lists of the catalog, services and checks are hidden with their node.
    fileprivate func isVisibleWithNode(to caller: Caller) -> Bool {
        switch self.kind {
        case .service(let row)?: self.isVisible(to: caller) && caller.permits(.read(.node, row.node))
        case .check(let row)?: self.isVisible(to: caller) && caller.permits(.read(.node, row.check.node))
        case .kv?, .node?, nil: self.isVisible(to: caller)
        }
    }
}
