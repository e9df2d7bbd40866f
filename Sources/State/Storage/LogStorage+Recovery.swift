import Raft
import Registry
import Units

/// The result of `LogStorage.recover`.
public struct Recovery: Sendable {
    public var restored: RestoredState
    /// The state machine loaded from `restored.snapshot`; nil when there is no snapshot.
    public var registry: Registry?
    /// One sentence for each problem, for the operator's log; empty when everything was intact.
    public var findings: [String]
    /// True if entries were lost only now, because the snapshot before them is missing or damaged.
    public var lacksSnapshot: Bool = false
    /// Says where the log from before this healing is, or why there is no copy. Nil if no healing has begun now.
    public var aboutOldLog: String?
}

extension LogStorage {
    /// Returns what a start on `directory` would find and keep. It works on a copy of the log, so it changes nothing.
    /// - Parameter scratch: an empty directory. The caller removes it afterwards.
    /// - Throws: `.locked` while a server uses the directory.
    public static func rehearseStart(
        in directory: String, scratch: String
    ) throws(StorageError) -> (found: Recovery, identity: Identity?) {
        let files: PosixFileSystem = .init()
        _ = try files.copy(["raft.db", "raft.db-wal", "promise"], ofLog: directory, to: scratch)
        var settings: StorageSettings = .init()
        settings.reserveBytes = ByteCount(0)
        let log: LogStorage = try LogStorage(directory: scratch, settings: settings)
        let folder: String = try files.size("\(directory)/snapshots") == nil ? scratch : directory
        return (try log.recover(snapshots: SnapshotStore(directory: "\(folder)/snapshots")), log.identity)
    }

    /// Recovers from the log and the newest snapshot that can be loaded (see `recover(snapshot:)`). The findings name
    /// each unusable snapshot; the one before it is used instead.
    public func recover(snapshots: SnapshotStore) throws(StorageError) -> Recovery {
        let newest = try snapshots.newest()
        var recovery = try self.recover(snapshot: newest.meta)
        let (snapshot, position) = (newest.meta?.index ?? .zero, self.position)
        invariant(
            position.first.previous <= snapshot && snapshot <= position.last,
            "log from \(position.first) to \(position.last) after a snapshot of \(snapshot)")
        let tail = recovery.restored.tail
        invariant(
            tail.first?.index ?? position.last.next <= snapshot.next
                && tail.last?.index ?? position.last == position.last,
            "\(tail.count) entries to apply between the snapshot of \(snapshot) and \(position.last)")
        recovery.registry = newest.registry
        recovery.findings = newest.findings + recovery.findings
        return recovery
    }

    /// Reads the whole log, checks every link of its chain, and compares it with the snapshot and the promise.
    ///
    /// Damage is never ignored. Data that can't be trusted is discarded, and `RestoredState.quarantinedUntil` is set to the
    /// highest index that this server may have acknowledged. The quarantine is durable before anything is discarded, so it
    /// survives restarts until `liftQuarantine`. During the quarantine, the commit hint is the snapshot's index.
    ///
    /// - Parameter snapshot: the newest snapshot that can be loaded (`SnapshotStore.newest`).
    /// - Returns: `tail` contains all entries after the snapshot, and at least `settings.tailBytes` of entries if the
    ///   log has as many.
    /// - Throws: `.newerFormat` for an entry of an unknown kind, because such an entry must not be skipped.
    public func recover(snapshot: SnapshotMeta?) throws(StorageError) -> Recovery {
        if let broken = self.broken { throw .fatal("the log is not used any more after this error: \(broken)") }
        if self.isRecovered { throw .invalid("recover() was called twice") }
        var scan = LogScan(
            findings: self.openingFindings, mustQuarantine: self.mustQuarantine,
            watched: [snapshot?.index ?? .zero, self.promise.index])
        try self.scanLog(&scan, snapshot: snapshot?.index ?? .zero)
        self.reconcile(&scan, with: snapshot)
        self.compareWithPromise(&scan)
        if !scan.pagesDamaged, let finding = try self.lastingPageDamage(&scan) {
            scan.damagePages(finding)
            self.reconcile(&scan, with: snapshot)
            self.compareWithPromise(&scan)
        }
        let aboutOldLog: String? = try self.keepOldLog(scan)
        try self.settle(scan)
        if self.mustQuarantine, !scan.pagesDamaged { try self.emptyWriteAheadLog() }
        self.isRecovered = true
        return Recovery(
            restored: self.restoredState(scan, snapshot: snapshot), registry: nil, findings: scan.findings,
            lacksSnapshot: scan.lacksSnapshot, aboutOldLog: aboutOldLog)
    }

    /// Ends the quarantine, so this server may vote again. The server must first have every entry that was committed
    /// with its help (`docs/internals/raft-contract.md`).
    public func liftQuarantine() throws(StorageError) {
        try self.ensureUsable()
        guard self.promise.quarantinedUntil != nil else { return }
        var promise = self.currentPromise()
        promise.quarantinedUntil = nil
        try self.write(promise)
    }

    // MARK: - Steps of recovery

    private func scanLog(_ scan: inout LogScan, snapshot: LogIndex) throws(StorageError) {
        do {
            try self.readHard(&scan)
            try self.readBase(&scan)
            let rows = try self.file.prepare("\(LogStatements.rows) ORDER BY idx")
            while scan.isSound, try rows.step() {
                try scan.add(LogRow(rows), snapshot: snapshot, tailBytes: self.settings.tailBytes.rawValue)
            }
            rows.reset()
            if !scan.isSound {
                let last = try self.file.integer("SELECT max(idx) FROM log") ?? 0
                scan.highestSeen = max(scan.highestSeen, LogIndex(UInt64(max(0, last))))
            }
        } catch let failure as SQLiteFailure {
            guard failure.isDamage else { throw self.fail(failure, "reading the log") }
            scan.damagePages("raft.db has damaged pages: \(failure.text)")
        } catch let error as StorageError {
            throw error
        } catch {
            throw self.end("reading the log: \(error)")
        }
    }

    private func readHard(_ scan: inout LogScan) throws(SQLiteFailure) {
        let row = try self.file.prepare("SELECT term,vote,commit_hint,sum FROM hard WHERE id=1")
        guard try row.step() else { return scan.loseHardState("the row of term and vote is missing", self.promise) }
        let state = HardState(term: Term(row.unsigned(0)), vote: row.isNull(1) ? nil : NodeID(row.unsigned(1)))
        let hint = LogIndex(row.unsigned(2))
        if row.integer(3) != LogStatements.hardSum(state, hint: hint) {
            return scan.loseHardState("the row of term and vote is damaged", self.promise)
        }
        scan.hardState = state
        scan.hint = max(scan.hint, hint)
    }

    private func readBase(_ scan: inout LogScan) throws(SQLiteFailure) {
        let row = try self.file.prepare("SELECT first_idx,term_before,chain_before,sum FROM base WHERE id=1")
        guard try row.step() else { return scan.loseBase("the row of the log's beginning is missing") }
        let first = LogIndex(row.unsigned(0))
        let term = Term(row.unsigned(1))
        guard let chain = Chain(row.bytes(2)), first > .zero,
            row.integer(3) == LogStatements.baseSum(first: first, term: term, chain: chain)
        else { return scan.loseBase("the row of the log's beginning is damaged") }
        scan.begin(.empty(after: first.previous, term: term, chain: chain))
    }

    /// Aligns the log with the snapshot, as Raft does after an installation (dissertation §5.1, figure 5.3). If the log
    /// contains the snapshot's last entry, it stays. Otherwise it starts again after the snapshot.
    private func reconcile(_ scan: inout LogScan, with snapshot: SnapshotMeta?) {
        let before = scan.position.first.previous
        if before > snapshot?.index ?? .zero { scan.lacksSnapshot = true }
        guard let snapshot, let chain = Chain(snapshot.chain) else {
            if before > .zero {
                scan.begin(LogPosition())
                scan.damage("the log begins after \(before), but no snapshot up to there can be read")
            }
            return
        }
        if before > snapshot.index {
            scan.restart(after: snapshot, chain)
            return scan.damage("the log begins after \(before), but the newest snapshot ends at \(snapshot.index)")
        }
        // The log is shorter than the snapshot or has another term there: the installation was interrupted between snapshot and
        // log. (Or the log has lost its end; the promise will show that.) The snapshot contains only committed entries.
        if scan.term(at: snapshot.index) != snapshot.term { return scan.restart(after: snapshot, chain) }
        if scan.link(at: snapshot.index) != chain {
            scan.restart(after: snapshot, chain)
            scan.damage("log and snapshot have different entries \(snapshot.index) of the same term")
        }
    }

    private func compareWithPromise(_ scan: inout LogScan) {
        let promise = self.promise
        scan.highestSeen = max(scan.highestSeen, max(promise.index, scan.position.last))
        if scan.position.last < promise.index {
            scan.damage(
                "the log ends with entry \(scan.position.last), "
                    + "but this server has confirmed entries up to \(promise.index)"
            )
        } else if promise.index >= scan.position.first.previous, scan.link(at: promise.index) != promise.chain {
            // Keep the entry. The leader will determine which of the two is correct.
            scan.damage("entry \(promise.index) differs from the one that this server has confirmed")
        }
        if promise.hardTerm > scan.hardState.term {
            scan.loseHardState(
                "raft.db has term \(scan.hardState.term), but the file promise has the later term \(promise.hardTerm)",
                promise)
        } else if promise.hardTerm == scan.hardState.term, let vote = promise.vote, scan.hardState.vote != vote {
            scan.loseHardState(
                "raft.db and the file promise have different votes for term \(promise.hardTerm)", promise)
        }
        if scan.position.lastTerm > scan.hardState.term {
            let lost = scan.hardState.term
            scan.raiseTerm(to: scan.position.lastTerm)
            // The term of a snapshot is not written in one transaction with the hard state; the term of an entry is.
            if !scan.position.isEmpty {
                scan.damage("the log's last term is \(scan.position.lastTerm), but the stored term is \(lost)")
            }
        }
    }

    /// Makes the decisions durable. The quarantine comes first, then untrusted data is discarded.
    private func settle(_ scan: LogScan) throws(StorageError) {
        self.position = scan.position
        self.hardState = scan.hardState
        invariant(
            scan.hardState.term >= max(scan.position.lastTerm, self.promise.hardTerm),
            "term \(scan.hardState.term) with a log of \(scan.position.lastTerm) and a promise of \(self.promise.hardTerm)"
        )
        let hint = scan.isQuarantined ? LogIndex.zero : max(scan.hint, self.promise.commitHint)
        self.commitHint = min(hint, scan.position.last)
        if scan.isQuarantined {
            var promise = self.currentPromise()
            promise.quarantinedUntil = max(promise.quarantinedUntil ?? .zero, max(scan.highestSeen, LogIndex(1)))
            try self.write(promise)
        }
        self.assertPosition()
        if scan.pagesDamaged { try self.replaceDatabase() }
        guard scan.mustRewrite else { return }
        let position = self.position
        let hardState = self.hardState
        let identity = self.identity
        let statements = self.statements
        try self.transaction("discarding what can't be trusted") { () throws(SQLiteFailure) in
            statements.truncate.bind(1, position.last.next.rawValue)
            try statements.truncate.run()
            statements.deleteThrough.bind(1, position.first.previous.rawValue)
            try statements.deleteThrough.run()
            try statements.writeBase(position)
            try statements.write(hardState, hint: .zero)
            if let identity { try statements.write(identity) }
        }
    }

    /// Empties the write-ahead log. SQLite would continue after the last intact frame and leave the frames behind the
    /// damaged one. The next start would find them and start another quarantine, although nothing is lost any more.
    private func emptyWriteAheadLog() throws(StorageError) {
        do throws(StorageError) {
            try self.checkpoint()
            let path = "\(self.directory)/raft.db-wal"
            if try self.fileSystem.size(path) != nil { try self.fileSystem.sync(path) }
        } catch .diskFull {
            // The next start finds the damage again and causes one unnecessary quarantine.
        }
    }

    private func restoredState(_ scan: LogScan, snapshot: SnapshotMeta?) -> RestoredState {
        var restored = RestoredState()
        restored.hardState = self.hardState
        restored.snapshot = snapshot
        restored.firstIndex = self.position.first
        restored.lastIndex = self.position.last
        restored.termRuns = scan.termRuns
        restored.termBeforeFirst = self.position.termBefore
        restored.configurations = scan.configurations.filter { $0.index > snapshot?.index ?? .zero }
        restored.tail = scan.tail
        restored.commitHint = max(self.commitHint, snapshot?.index ?? .zero)
        restored.quarantinedUntil = self.promise.quarantinedUntil
        return restored
    }
}
