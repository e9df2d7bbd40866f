import PersistentMap
import Protocol
import Units

/// The replicated state: what each server holds after it has applied the log up to `appliedIndex`. It is a value. A copy is an
/// immutable snapshot and costs only a few references, whatever the size. Readers take a copy while the writer goes on.
///
/// Applying an entry is deterministic: it depends only on the state and on the entry's envelope, index and term.
public struct Registry: Sendable {
    /// The last entry that was applied. Entries without a command (`applyEmpty`) count, too.
    public internal(set) var appliedIndex = LogIndex.zero
    public internal(set) var appliedTerm = Term.zero
    /// The latest wall time of all applied entries, in nanoseconds since 1970. No later entry may have an earlier time.
    public internal(set) var newestWallTime: UInt64 = 0
    /// The feature level that all servers of the cluster support; 0 until it is first set. It never falls.
    public internal(set) var featureLevel: UInt32 = 0
    /// How far the indexes of rows and answers are above the positions in the log. Only a recovery lowers it.
    public internal(set) var indexOffset: UInt64 = 0

    // Keys. `heldKeys` maps a session to its keys. `tombstoneQueue` orders the tombstones by age.
    var kv = HashedTable<ByteKey, KVEntry>(seed: 1)
    var heldKeys = PersistentMap<ByteKey, ByteKey>()
    var tombstones = HashedTable<ByteKey, Tombstone>(seed: 2)
    var tombstoneQueue = PersistentMap<TombstonePosition, Nothing>()
    var lockDelays = HashedTable<ByteKey, LockDelay>(seed: 3)

    // Sessions by id. The other two tables are indexes that lead to session ids.
    var sessions = HashedTable<ByteKey, Session>(seed: 4)
    var sessionsByNode = PersistentMap<ByteKey, String>()
    var sessionsByCheck = PersistentMap<ByteKey, String>()

    // The catalog. Services and checks have the key (node, id). The other tables are indexes that lead to these keys:
    // by name in ASCII lower case, by IP address, or by status.
    var nodes = HashedTable<ByteKey, Node>(seed: 5)
    var nodesByID = PersistentMap<ByteKey, ByteKey>()
    var nodesByAddress = GroupIndex()
    var services = HashedTable<ByteKey, ServiceInstance>(seed: 6)
    var servicesByName = GroupIndex()
    var servicesByAddress = GroupIndex()
    /// The sidecar proxies of each service.
    var proxies = GroupIndex()
    /// The mesh gateways of each name.
    var meshGatewayIndex = GroupIndex()
    var meshNameIndex: MeshNameIndex = .init()
    /// The keys of this table are made by `checkKey`.
    var checks = HashedTable<ByteKey, HealthCheck>(seed: 7)
    var checksByStatus = GroupIndex()
    /// The groups are the keys of the services. The checks of a node itself have the service id "".
    var checksByService = GroupIndex()
    /// The checks of the type `session`, by node and the name of their session.
    var checksBySession = GroupIndex()
    /// The number of nodes that have the check of an agent.
    var agentCount: Int = 0
    /// The checks that say whether an agent is alive, in one group.
    var memberChecks = GroupIndex()

    var tableIndexes = TableIndexes()
    /// The index of the last change of each service that has instances.
    var serviceIndexes = HashedTable<ByteKey, UInt64>(seed: 8)

    // Deduplication: one row for each requester, and the results that it may still ask for.
    var clients = HashedTable<UInt64, ClientWindow>(seed: 9)
    var results = HashedTable<ResultKey, StoredResult>(seed: 10)
    /// The sum of `largeBytes` over `results`.
    var largeResultBytes = 0

    var revoked = HashedTable<UInt64, RevokedNode>(seed: 11)

    // Documents have the key (kind, name). `documentAliases`, `ownedDocuments` and `mentions` lead to these keys.
    // `documentIndexes` has a row for each kind that ever had a document.
    var documents = HashedTable<ByteKey, Document>(seed: 13)
    var documentAliases = PersistentMap<ByteKey, ByteKey>()
    var ownedDocuments = PersistentMap<ByteKey, ByteKey>()
    var mentions = GroupIndex()
    var documentIndexes = HashedTable<ByteKey, UInt64>(seed: 14)

    /// The number of rows in all tables that a snapshot writes.
    public var rowCount: Int {
        self.kv.count + self.tombstones.count + self.lockDelays.count + self.sessions.count + self.nodes.count
            + self.services.count + self.checks.count + self.serviceIndexes.count + self.clients.count
            + self.results.count + self.revoked.count + self.documents.count
    }
    var staging: RestoreStaging?

    /// The state's hashes at every 1,024th index; the last 64 are kept. They are not part of the hashed state.
    var marks = PersistentMap<UInt64, UInt128>()
    /// Where the next round of tidying continues.
    var sweepClient: UInt64 = 0
    var sweepLockDelay = ByteKey([])

    public init() {}
}

/// The index of the last entry that changed each table.
struct TableIndexes: Sendable, Equatable {
    var kv: UInt64 = 0
    var sessions: UInt64 = 0
    var nodes: UInt64 = 0
    var services: UInt64 = 0
    var checks: UInt64 = 0
    /// The index at which a service last lost its last instance.
    var serviceExtinction: UInt64 = 0
    /// The index of the last restore. A prefix's index is never lower than this.
    var restore: UInt64 = 0
    /// No tombstone that has expired since the last restore was newer than this. It is not hashed, because older versions
    /// lack it. No command reads it.
    var forgotten: UInt64 = 0

    /// The lowest index of a prefix.
    var prefixFloor: UInt64 { max(self.restore, self.forgotten) }
}

// MARK: - Applying

extension Registry {
    static let envelopeFormat: UInt32 = 1

    /// Applies one committed entry. `index` must be larger than `appliedIndex`.
    ///
    /// A command that can't be carried out changes nothing, and its result says why. A thrown error means that this
    /// server does not understand the entry, or that its state differs from the cluster's. The server must then stop,
    /// and this value must not be used again.
    /// - Parameter defersRows: true to leave the rows of a large result to `Applied.deferred`. The state is the same.
    public mutating func apply(
        _ envelope: LogEnvelope, at index: LogIndex, term: Term, defersRows: Bool = false
    ) throws(RegistryError) -> Applied {
        guard envelope.format == Self.envelopeFormat else { throw .unknownFormat(envelope.format, index) }
        guard let kind = envelope.command.kind else { throw .unknownCommand("a command", index) }
        self.advance(to: index, term)
        self.newestWallTime = max(self.newestWallTime, envelope.wallTimeNs)
        self.raiseIndexes(for: kind)
        var context = ApplyContext(index: self.shownIndex, now: envelope.wallTimeNs)
        if defersRows, case .txn = kind { context.skipsLargeResult = true }
        let before = self.watchedHashes
        let asked = RequestIdentity(envelope)
        var result: LogResult
        var wasDuplicate = false
        switch self.recall(asked) {
        case .unheard:
            if envelope.decidedInTerm != 0, envelope.decidedInTerm != term.rawValue {
                result = .failure(.failureStaleTerm, "decided in term \(envelope.decidedInTerm), which has passed")
            } else if self.isShutOut(origin: envelope.originNode) {
                result = .failure(.failureInvalid, "the node was shut out of the cluster")
            } else {
                result = try self.run(kind, &context)
            }
            result.index = context.index
            try self.settle(asked, fresh: result, context)
        case .known(let earlier):
            result = earlier
            wasDuplicate = true
            try self.settle(asked, fresh: nil, context)
        case .forgotten:
            result = .forgotten
            result.index = context.index
            wasDuplicate = true
            try self.settle(asked, fresh: nil, context)
        }
        self.tidy(context)
        self.assertChangesAreNoted(since: before, context)
        self.assertIndexSizes()
        self.markHash(index)
        return Applied(
            result: result, touched: context.touched, everythingTouched: context.everythingTouched,
            wasDuplicate: wasDuplicate, changes: context.changes, deferred: context.deferred)
    }

    /// Applies an entry without a command: a new leader's first entry, or a configuration change.
    public mutating func applyEmpty(at index: LogIndex, term: Term) {
        self.advance(to: index, term)
        self.markHash(index)
    }

    /// Runs commands outside of any log, on a copy that only answers a question. Refused ones change nothing.
    /// - Returns: false if a command is unknown.
    public mutating func tryOut(_ commands: [LogCommand]) -> Bool {
        var context: ApplyContext = .init(index: self.shownIndex + 1, now: self.newestWallTime)
        for command in commands {
            guard let kind = command.kind, (try? self.run(kind, &context)) != nil else { return false }
        }
        return true
    }

    /// The result that a request would get in this state. Nil if it would change a row.
    /// - Parameter isShown: which keys a transaction returns.
    public func resultWithoutChange(of envelope: LogEnvelope, showing isShown: @escaping (ByteKey) -> Bool)
        -> LogResult?
    {
        if case .known(let earlier) = self.recall(RequestIdentity(envelope)) { return earlier }
        var result: LogResult = .forgotten
        let runs: Bool = !self.hasHeard(envelope)
        if runs, case .txn(let txn)? = envelope.command.kind {
            guard let answer = self.queryIgnoringUnknownSessions(txn, showing: isShown) else { return nil }
            result.kind = .txn(answer)
        } else if runs {
            var copy: Registry = self
            var context = ApplyContext(index: self.shownIndex + 1, now: self.newestWallTime)
            guard let kind = envelope.command.kind, let fresh = try? copy.run(kind, &context),
                copy.hashes == self.hashes
            else { return nil }
            result = fresh
        }
        result.index = self.shownIndex
        return result
    }

    /// True if the request's number is used up, so that its command would not run.
    public func hasHeard(_ envelope: LogEnvelope) -> Bool {
        if case .unheard = self.recall(RequestIdentity(envelope)) { false } else { true }
    }

    private mutating func advance(to index: LogIndex, _ term: Term) {
        invariant(
            index > self.appliedIndex && term >= self.appliedTerm,
            "applying entry \(index) of term \(term) to a registry at \(self.appliedIndex) of \(self.appliedTerm)")
        self.appliedIndex = index
        self.appliedTerm = term
    }

    /// Runs one command. A refusal becomes its result.
    private mutating func run(
        _ kind: LogCommand.OneOf_Kind, _ context: inout ApplyContext
    ) throws(RegistryError) -> LogResult {
        let progress = context.progress
        do {
            let result: LogResult = try self.dispatch(kind, &context)
            if !context.sessionEvents.isEmpty { try self.followSessions(&context) }
            return result
        } catch {
            switch error {
            case .refused(let kind, let text):
                invariant(
                    context.progress == progress,
                    "a refused command of entry \(context.index) went from \(progress) to \(context.progress)")
                return .failure(kind, text)
            case .stop(let error): throw error
            }
        }
    }

    private mutating func dispatch(
        _ kind: LogCommand.OneOf_Kind, _ context: inout ApplyContext
    ) throws(CommandFailure) -> LogResult {
        switch kind {
        case .kvPut(let put): return .ok(try self.applyPut(put, &context))
        case .kvDelete(let delete): return .ok(try self.applyDelete(delete, &context))
        case .txn(let txn):
            try self.demandFewCopies(kind, &context)
            return try self.applyTxn(txn, &context)
        case .sessionCreate(let create):
            try self.demandFewCopies(kind, &context)
            return .session(try self.applySessionCreate(create, &context))
        case .sessionDestroy(let destroy):
            for id in destroy.ids { self.destroySession(id, &context) }
            return .ok(true)
        case .register(let register):
            try self.demandFewCopies(kind, &context)
            guard let session = try self.applyRegister(register, &context) else { return .ok(true) }
            return .session(session)
        case .deregister(let deregister):
            try self.applyDeregister(deregister, &context)
            return .ok(true)
        case .stateHash(let hash):
            try self.compareHash(hash)
            return .ok(true)
        case .restoreBegin(let begin):
            try self.applyRestoreBegin(begin, context)
            return .ok(true)
        case .restoreChunk(let chunk):
            try self.applyRestoreChunk(chunk, context)
            return .ok(true)
        case .restoreCommit(let commit):
            try self.applyRestoreCommit(commit, &context)
            return .ok(true)
        case .setFeatureLevel(let level):
            guard level.level <= Self.highestLevel else {
                throw .stop(.unknownCommand("feature level \(level.level)", LogIndex(context.index)))
            }
            self.featureLevel = max(self.featureLevel, level.level)
            return .ok(true)
        case .revokeNode(let node):
            self.revoked.set(node.nodeID, RevokedNode(name: node.name))
            return .ok(true)
        case .documentPut(let put): return .ok(try self.applyDocumentPut(put, &context))
        case .documentDelete(let delete): return .ok(try self.applyDocumentDelete(delete, &context))
        case .batch(let batch): return try self.applyBatch(batch, &context)
        case .copy(let copy): return try self.applyCopy(copy, &context)
        }
    }

    mutating func applyBatch(
        _ batch: LogBatch, _ context: inout ApplyContext
    ) throws(CommandFailure) -> LogResult {
        var results = LogBatchResult()
        results.results.reserveCapacity(batch.commands.count)
        for command in batch.commands {
            guard let kind = command.kind else {
                throw .stop(.unknownCommand("a command within a batch", LogIndex(context.index)))
            }
            var result: LogResult
            if case .batch = kind {
                result = .failure(.failureInvalid, "a batch can't hold a batch")
            } else {
                do {
                    result = try self.run(kind, &context)
                } catch {
                    throw .stop(error)
                }
            }
            result.index = context.index
            results.results.append(result)
        }
        var result = LogResult()
        result.kind = .batch(results)
        return result
    }
}

extension LogResult {
    static var forgotten: LogResult {
        .failure(.failureResultForgotten, "the result of this request is no longer kept")
    }

    static func ok(_ value: Bool) -> LogResult {
        var result = LogResult()
        result.kind = .ok(value)
        return result
    }

    static func session(_ id: String) -> LogResult {
        var result = LogResult()
        result.kind = .sessionID(id)
        return result
    }

    /// The state keeps the results of requests, and servers compare their states. So a text must stay the same in all
    /// versions. Otherwise servers of different versions would find that their states differ, and stop.
    static func failure(_ kind: LogFailureKind, _ text: String) -> LogResult {
        var failure = LogFailure()
        failure.kind = kind
        failure.text = text
        var result = LogResult()
        result.kind = .failure(failure)
        return result
    }
}
