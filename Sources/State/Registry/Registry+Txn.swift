import PersistentMap
import Protocol
import Units

extension Registry {
    /// Applies all operations or none. After a failure, the remaining operations still run, so that the answer lists
    /// every error. Then all changes are undone.
    mutating func applyTxn(_ txn: LogTxn, _ context: inout ApplyContext) throws(CommandFailure) -> LogResult {
        var answer = self.lockDelayErrors(txn, at: context.now)
        if answer.errors.isEmpty, self.deletesLargeTree(txn) {
            answer.errors = try self.foreseenErrors(txn, index: context.index, now: context.now)
            if !answer.errors.isEmpty { context.revert(to: context.progress) }
        }
        if answer.errors.isEmpty {
            let before = self
            let progress = context.progress
            let results = try self.runTxn(txn, into: TxnResults(), &context)
            if results.isTooLarge, self.featureLevel < Self.boundedLevel {
                // Older servers carry it out and keep no result. This server must reach the same state.
                context.isResultLost = true
                return .failure(.failureInvalid, "the transaction was carried out, but " + LogTxnResult.tooLargeText)
            }
            let isDeferred: Bool = context.skipsLargeResult && results.isTooLargeToKeep
            if isDeferred {
                (context.isResultLost, context.deferred) = (true, DeferredResult(results, index: context.index))
            }
            answer = results.answer(withRows: !isDeferred)
            if !answer.errors.isEmpty {
                self = before
                context.revert(to: progress)
            }
        }
        var result = LogResult()
        result.kind = .txn(answer)
        return result
    }

    /// True when no operation writes. Such a transaction needs no log entry: `query` answers it.
    public static func isReadOnly(_ txn: LogTxn) -> Bool {
        txn.ops.allSatisfy { operation in
            switch operation.kind {
            case .kv(let kv):
                switch kv.verb {
                case .kvGet, .kvGetOrEmpty, .kvGetTree, .kvCheckIndex, .kvCheckSession, .kvCheckNotExists: true
                case .kvSet, .kvCas, .kvLock, .kvUnlock, .kvDelete, .kvDeleteTree, .kvDeleteCas, .UNRECOGNIZED: false
                }
            case .node(let node): node.verb == .rowGet
            case .service(let service): service.verb == .rowGet
            case .check(let check): check.verb == .rowGet
            case .session, nil: false
            }
        }
    }

    /// Answers a read-only transaction from this state, without the log.
    /// - Parameter isShown: which keys it returns. The others don't count towards the limit.
    public func query(_ txn: LogTxn, showing isShown: @escaping (ByteKey) -> Bool = { _ in true }) -> LogTxnResult {
        guard Self.isReadOnly(txn) else {
            var answer = LogTxnResult()
            answer.errors = [LogTxnError(0, "a transaction that writes must go through the log")]
            return answer
        }
        return self.answerOnCopy(txn, into: TxnResults(reading: txn, showing: isShown), withRows: true)
    }

    /// Like `query`, but the transaction may also delete sessions that don't exist. Nil if it does anything else.
    func queryIgnoringUnknownSessions(_ txn: LogTxn, showing isShown: @escaping (ByteKey) -> Bool) -> LogTxnResult? {
        var rest: LogTxn = txn
        rest.ops.removeAll { operation in
            guard case .session(let session)? = operation.kind else { return false }
            return !self.sessions.contains(ByteKey(session.deleteID))
        }
        guard Self.isReadOnly(rest) else { return nil }
        return self.answerOnCopy(txn, into: TxnResults(reading: txn, showing: isShown), withRows: true)
    }

    /// The errors of a transaction that writes, in this state. Nil if it returns no stored rows: its results are then
    /// not larger than itself.
    public func trial(of txn: LogTxn) -> LogTxnResult? {
        let returnsRows = txn.ops.contains { operation in
            switch operation.kind {
            case .kv(let kv): kv.verb == .kvGet || kv.verb == .kvGetOrEmpty || kv.verb == .kvGetTree
            case .node(let node): node.verb == .rowGet
            case .service(let service): service.verb == .rowGet
            case .check(let check): check.verb == .rowGet
            case .session, nil: false
            }
        }
        return returnsRows ? self.answerOnCopy(txn, into: TxnResults(), withRows: false) : nil
    }

    /// Uses the same code as the log. The copy costs nothing.
    private func answerOnCopy(_ txn: LogTxn, into results: TxnResults, withRows: Bool) -> LogTxnResult {
        var copy = self
        var context = ApplyContext(index: self.shownIndex + 1, now: 0)
        do {
            let results = try copy.runTxn(txn, into: results, &context)
            return results.answer(withRows: withRows)
        } catch {
            var answer = LogTxnResult()
            switch error {
            case .refused(_, let text): answer.errors = [LogTxnError(0, text)]
            case .stop(let error): answer.errors = [LogTxnError(0, error.description)]
            }
            return answer
        }
    }

    /// Checked before any operation runs, so that the answer contains these errors only.
    private func lockDelayErrors(_ txn: LogTxn, at now: UInt64) -> LogTxnResult {
        var answer = LogTxnResult()
        for (position, operation) in txn.ops.enumerated() {
            guard case .kv(let kv) = operation.kind, kv.verb == .kvLock else { continue }
            let key = ByteKey(kv.key.array)
            if self.isLockDelayed(key, at: now) {
                answer.errors.append(LogTxnError(position, "failed to lock key \(quoted(key)) due to lock delay"))
            }
        }
        return answer
    }

    /// A smaller tree costs no more than a full transaction of plain writes.
    private static let keysOfLargeTree: Int = 128

    private func deletesLargeTree(_ txn: LogTxn) -> Bool {
        txn.ops.contains { operation in
            guard case .kv(let kv)? = operation.kind, kv.verb == .kvDeleteTree else { return false }
            return self.kv.rows.count(below: ByteKey(kv.key.array), Self.keysOfLargeTree) == Self.keysOfLargeTree
        }
    }

    /// The errors that `runTxn` would find, without a walk over any tree. No operation fails because of a key that it does not
    /// name. So `delete-tree` removes only the named keys here.
    private func foreseenErrors(_ txn: LogTxn, index: UInt64, now: UInt64) throws(CommandFailure) -> [LogTxnError] {
        let named: [ByteKey] = txn.ops.map { ByteKey($0.kv.key.array) }
        var copy: Registry = self
        var context = ApplyContext(index: index, now: now)
        var results = TxnResults()
        for (position, operation) in txn.ops.enumerated() {
            if case .kv(let kv)? = operation.kind, kv.verb == .kvDeleteTree {
                for key in named where key.hasPrefix(named[position]) { copy.deleteKey(key, &context) }
                continue
            }
            do {
                _ = try copy.runOperation(operation, &context)
            } catch {
                guard case .refused(_, let text) = error else { throw error }
                results.fail(position, text)
            }
        }
        return results.errors
    }

    private mutating func runTxn(
        _ txn: LogTxn, into results: TxnResults, _ context: inout ApplyContext
    ) throws(CommandFailure) -> TxnResults {
        var results = results
        for (position, operation) in txn.ops.enumerated() {
            if case .kv(let kv) = operation.kind, kv.verb == .kvGetTree {
                results.addTree(ByteKey(kv.key.array), of: self)
                continue
            }
            do {
                results.add(try self.runOperation(operation, &context))
            } catch {
                switch error {
                case .refused(_, let text): results.fail(position, text)
                case .stop: throw error
                }
            }
        }
        return results
    }

    private mutating func runOperation(
        _ operation: LogTxnOp, _ context: inout ApplyContext
    ) throws(CommandFailure) -> [TxnRow] {
        switch operation.kind {
        case .kv(let kv): return try self.runKV(kv, &context)
        case .node(let node): return try self.runNode(node, &context)
        case .service(let service): return try self.runService(service, &context)
        case .check(let check): return try self.runCheck(check, &context)
        case .session(let session):
            self.destroySession(session.deleteID, &context)
            return []
        case nil: throw .stop(.unknownCommand("an operation within a transaction", LogIndex(context.index)))
        }
    }
}

extension LogTxnError {
    init(_ position: Int, _ what: String) {
        self.init()
        self.opIndex = UInt32(position)
        self.what = what
    }
}

// MARK: - Keys

extension Registry {
    private mutating func runKV(_ kv: LogTxnKV, _ context: inout ApplyContext) throws(CommandFailure) -> [TxnRow] {
        let key = ByteKey(kv.key.array)
        switch kv.verb {
        case .kvGet, .kvGetOrEmpty, .kvCheckIndex, .kvCheckSession, .kvCheckNotExists:
            return try self.readKV(kv, key)
        // `runTxn` adds a tree row by row.
        case .kvGetTree: return []
        case .kvDelete:
            self.deleteKey(key, &context)
            return []
        case .kvDeleteTree:
            self.deleteTree(key, &context)
            return []
        case .kvDeleteCas:
            guard self.deleteKey(key, ifModifiedAt: kv.index, &context) else {
                throw .invalid("failed to delete key \(quoted(key)), index is stale")
            }
            return []
        case .kvSet, .kvCas, .kvLock, .kvUnlock:
            return [.key(try self.writeKV(kv, key, &context), withValue: false)]
        case .UNRECOGNIZED(let verb): throw .stop(.unknownCommand("KV verb \(verb)", LogIndex(context.index)))
        }
    }

    private mutating func writeKV(
        _ kv: LogTxnKV, _ key: ByteKey, _ context: inout ApplyContext
    ) throws(CommandFailure) -> KVEntry {
        guard !key.isEmpty else { throw .invalid("Must provide key") }
        let write = KVWrite(key: key, value: kv.value.array, flags: kv.flags)
        if kv.verb == .kvCas {
            guard let entry = self.casKey(write, kv.index, &context) else {
                throw .invalid("failed to set key \(quoted(key)), index is stale")
            }
            return entry
        }
        if kv.verb == .kvLock {
            guard let entry = try self.lockKey(write, kv.session, &context) else {
                throw .invalid("failed to lock key \(quoted(key)), lock is already held")
            }
            return entry
        }
        if kv.verb == .kvUnlock {
            guard let entry = try self.unlockKey(write, kv.session, &context) else {
                throw .invalid("failed to unlock key \(quoted(key)), lock isn't held, or is held by another session")
            }
            return entry
        }
        return self.setKey(write, &context)
    }

    private func readKV(_ kv: LogTxnKV, _ key: ByteKey) throws(CommandFailure) -> [TxnRow] {
        let entry = self.kv.get(key)
        if kv.verb == .kvCheckNotExists {
            if entry != nil { throw .invalid("key \(quoted(key)) exists") }
            return []
        }
        if kv.verb == .kvGetOrEmpty {
            let shown = entry ?? KVEntry(key: key, value: [], flags: kv.flags, session: kv.session)
            return [.key(shown, withValue: true)]
        }
        guard let entry else {
            if kv.verb == .kvCheckIndex { throw .invalid("failed to check index, key \(quoted(key)) doesn't exist") }
            if kv.verb == .kvCheckSession {
                throw .invalid("failed to check session, key \(quoted(key)) doesn't exist")
            }
            throw .invalid("key \(quoted(key)) doesn't exist")
        }
        if kv.verb == .kvCheckIndex, entry.modifyIndex != kv.index {
            throw .invalid(
                "failed index check for key \(quoted(key)), current modify index \(entry.modifyIndex) != \(kv.index)")
        }
        if kv.verb == .kvCheckSession, entry.session != kv.session {
            throw .invalid(
                "failed session check for key \(quoted(key)), current session "
                    + "\(quoted(entry.session)) != \(quoted(kv.session))")
        }
        return [.key(entry, withValue: kv.verb == .kvGet)]
    }
}

// MARK: - Catalog rows

extension Registry {
    private mutating func runNode(
        _ operation: LogTxnNode, _ context: inout ApplyContext
    ) throws(CommandFailure) -> [TxnRow] {
        var node = Node(operation.node)
        let name = quoted(node.name)
        let byID = self.nodesByID.get(foldedKey(node.id)).flatMap { self.nodes.get($0) }
        let byName = self.nodes.get(foldedKey(node.name))
        switch operation.verb {
        case .rowGet:
            guard let found = node.id.isEmpty ? byName : byID else { throw .invalid("node \(name) doesn't exist") }
            return [.node(found)]
        case .rowSet, .rowCas:
            guard !node.name.isEmpty else { throw .invalid("Must provide node and address") }
            if operation.verb == .rowCas, (byName?.modifyIndex ?? 0) != operation.index {
                throw .invalid("failed to set node \(name), index is stale")
            }
            try self.ensureNode(&node, &context)
            return [.node(node)]
        case .rowDelete:
            self.removeNode(node.name, &context)
            return []
        case .rowDeleteCas:
            guard let byName, byName.modifyIndex == operation.index else {
                throw .invalid("failed to delete node \(name), index is stale")
            }
            self.removeNode(node.name, &context)
            return []
        case .UNRECOGNIZED(let verb): throw .stop(.unknownCommand("node verb \(verb)", LogIndex(context.index)))
        }
    }

    private mutating func runService(
        _ operation: LogTxnService, _ context: inout ApplyContext
    ) throws(CommandFailure) -> [TxnRow] {
        var service = ServiceInstance(operation.service, node: operation.node)
        if service.id.isEmpty { service.id = service.name }
        let key = onNodeKey(operation.node, service.id)
        let existing = self.services.get(key)
        let place = "service \(quoted(service.id)) on node \(quoted(operation.node))"
        switch operation.verb {
        case .rowGet:
            guard let existing else { throw .invalid("\(place) doesn't exist") }
            return [.service(existing)]
        case .rowSet, .rowCas:
            guard !service.name.isEmpty else { throw .invalid("Must provide service name with ID") }
            if operation.verb == .rowCas, (existing?.modifyIndex ?? 0) != operation.index {
                throw .invalid("failed to set \(place), index is stale")
            }
            try self.ensureService(service, &context)
            return self.services.get(key).map { [.service($0)] } ?? []
        case .rowDelete:
            self.removeService(service.id, on: operation.node, &context)
            return []
        case .rowDeleteCas:
            guard let existing, existing.modifyIndex == operation.index else {
                throw .invalid("failed to delete \(place), index is stale")
            }
            self.removeService(service.id, on: operation.node, &context)
            return []
        case .UNRECOGNIZED(let verb): throw .stop(.unknownCommand("service verb \(verb)", LogIndex(context.index)))
        }
    }

    private mutating func runCheck(
        _ operation: LogTxnCheck, _ context: inout ApplyContext
    ) throws(CommandFailure) -> [TxnRow] {
        let check = try HealthCheck(operation.check, at: context.index)
        let key = checkKey(check.node, check.id)
        let existing = self.checks.get(key)
        let place = "check \(quoted(check.id)) on node \(quoted(check.node))"
        switch operation.verb {
        case .rowGet:
            guard let existing else { throw .invalid("\(place) doesn't exist") }
            return [.check(existing)]
        case .rowSet, .rowCas:
            if operation.verb == .rowCas, (existing?.modifyIndex ?? 0) != operation.index {
                throw .invalid("failed to set \(place), index is stale")
            }
            try self.ensureCheck(check, &context)
            return self.checks.get(key).map { [.check($0)] } ?? []
        case .rowDelete:
            self.removeCheck(check.id, on: check.node, &context)
            return []
        case .rowDeleteCas:
            guard let existing, existing.modifyIndex == operation.index else {
                throw .invalid("failed to delete \(place), index is stale")
            }
            self.removeCheck(check.id, on: check.node, &context)
            return []
        case .UNRECOGNIZED(let verb): throw .stop(.unknownCommand("check verb \(verb)", LogIndex(context.index)))
        }
    }
}
