import Raft
import Units

extension LogStorage {
    /// Makes all batches durable, in order and in a single transaction. This needs one fdatasync for any number of batches. If
    /// nothing in the batches needs the disk, the call does not touch it; a commit index alone does not need it.
    ///
    /// For each batch, the order is: truncate, append, write term and vote. If the hard state changed, the promise is written
    /// afterwards, because it has the second copy of term and vote. That costs one more fdatasync for each election.
    ///
    /// - Throws: `.diskFull` when nothing was stored and the object remains usable; `.fatal` otherwise.
    public func commit(_ batches: [PersistBatch]) throws(StorageError) {
        try self.ensureUsable()
        var needed = false
        for batch in batches {
            needed = needed || batch.truncateFrom != nil || !batch.entries.isEmpty || batch.hardState != nil
        }
        guard needed else { return }
        // A truncation takes the log's last term from the entry before it. Reading that entry throws if it is damaged.
        for case let from? in batches.lazy.map(\.truncateFrom) where from <= self.position.last {
            _ = try self.entries(from: from.previous, to: from.previous, maxBytes: 0)
        }
        let lowest = batches.compactMap(\.truncateFrom).min()
        if let lowest, lowest <= self.promise.index { try self.lowerPromise(below: lowest) }

        var position = self.position
        var hardState = self.hardState
        var hint = self.commitHint
        let statements = self.statements
        try self.transaction("writing the log") { () throws(SQLiteFailure) in
            for batch in batches {
                hint = max(hint, batch.commitHint)
                if let from = batch.truncateFrom { try statements.truncate(&position, from: from) }
                try statements.append(batch.entries, at: &position, hint: hint)
                if let state = batch.hardState {
                    invariant(state.term >= hardState.term, "term \(state.term) after \(hardState.term)")
                    try statements.write(state, hint: hint)
                    hardState = state
                }
            }
        }
        self.commits += 1
        let hardStateChanged = hardState != self.hardState
        self.position = position
        self.hardState = hardState
        self.commitHint = hint
        self.assertPosition()
        if hardStateChanged {
            // On a full disk, the promise keeps its older copy. Term and vote themselves are durable.
            do { try self.write(self.currentPromise()) } catch  where error == .diskFull {}
        }
    }

    // MARK: - The promise

    /// Records the end of the log as the highest acknowledged index. This costs one small write and one fdatasync of
    /// the file `promise`, or nothing if the value is unchanged. Call it about once a second.
    public func writePromise() throws(StorageError) {
        try self.ensureUsable()
        var promise = self.currentPromise()
        promise.sequence = self.promise.sequence
        if promise != self.promise { try self.write(promise) }
    }

    /// A batch has the commit index from before its entries. This lets the next promise cover the last ones, too.
    public func noteCommitted(_ index: LogIndex, term: Term) {
        // A log that ends in the entry's term has that very entry.
        guard index <= self.position.last, term == self.position.lastTerm else { return }
        self.commitHint = max(self.commitHint, index)
    }

    /// The promise that matches the present state.
    func currentPromise() -> Promise {
        Promise(
            sequence: self.promise.sequence, index: self.position.last, term: self.position.lastTerm,
            chain: self.position.lastChain, hardTerm: self.hardState.term, vote: self.hardState.vote,
            commitHint: self.commitHint, quarantinedUntil: self.promise.quarantinedUntil,
            node: self.identity?.node ?? "", cluster: self.identity?.cluster ?? "")
    }

    func write(_ promise: Promise) throws(StorageError) {
        var promise = promise
        promise.sequence = self.promise.sequence + 1
        invariant(
            promise.hardTerm >= self.promise.hardTerm,
            "promise of term \(promise.hardTerm) after \(self.promise.hardTerm)")
        do {
            try self.promiseFile.write(promise)
        } catch {
            if error == .diskFull { throw error }
            throw self.end("writing the promise: \(error)")
        }
        self.promise = promise
    }

    /// Lowers the promise before a truncation. A new leader may remove acknowledged entries that were never committed.
    /// A promise above them would then look like lost data. A crash after this call leaves the promise below the end of
    /// the log, which is harmless.
    func lowerPromise(below index: LogIndex) throws(StorageError) {
        let last = index.previous
        guard let link = try self.link(at: last) else {
            throw self.end("the log is to be cut at \(index), but it begins at \(self.position.first)")
        }
        var promise = self.currentPromise()
        promise.index = last
        promise.term = link.term
        promise.chain = link.chain
        try self.write(promise)
    }

    /// The term and the link at an index in the log or just before it.
    func link(at index: LogIndex) throws(StorageError) -> (term: Term, chain: Chain)? {
        let position = self.position
        if index == position.last { return (position.lastTerm, position.lastChain) }
        if index == position.first.previous { return (position.termBefore, position.chainBefore) }
        if index < position.first || index > position.last { return nil }
        let statements = self.statements
        let found = try self.guarded("reading entry \(index)") { () throws(SQLiteFailure) in
            try statements.link(at: index)
        }
        guard let found else { throw self.end("entry \(index) can't be read back") }
        return found
    }

    // MARK: - Bootstrapper

    /// Starts the log of a new cluster. Entry 1 is `configuration`, in term 1 or in the stored term if that is later.
    /// (This server may have voted in an earlier cluster whose other members have lost their disks.) Returns false and
    /// changes nothing if the log is not empty or this server is in quarantine.
    public func found(_ configuration: Configuration) throws(StorageError) -> Bool {
        try self.ensureUsable()
        guard self.position == LogPosition(), self.quarantinedUntil == nil else { return false }
        let term = max(Term(1), self.hardState.term)
        let entry = Entry(term: term, index: LogIndex(1), payload: .configuration(configuration))
        let vote = self.hardState.term == term ? self.hardState.vote : nil
        try self.commit([
            PersistBatch(
                id: 0, truncateFrom: nil, entries: [entry], hardState: HardState(term: term, vote: vote),
                commitHint: .zero)
        ])
        try self.writePromise()
        return true
    }
}

extension LogStatements {
    func truncate(_ position: inout LogPosition, from index: LogIndex) throws(SQLiteFailure) {
        invariant(index >= position.first, "truncation from \(index) of a log that begins at \(position.first)")
        if index > position.last { return }
        if index == position.first {
            position = .empty(after: position.first.previous, term: position.termBefore, chain: position.chainBefore)
        } else {
            guard let link = try self.link(at: index.previous) else {
                throw SQLiteFailure(code: 11, message: "entry \(index.previous) can't be read back")
            }
            position.last = index.previous
            position.lastTerm = link.term
            position.lastChain = link.chain
        }
        self.truncate.bind(1, index.rawValue)
        try self.truncate.run()
    }

    func append(_ entries: [Entry], at position: inout LogPosition, hint: LogIndex) throws(SQLiteFailure) {
        for (offset, entry) in entries.enumerated() {
            invariant(
                entry.index == position.last.next && entry.term >= position.lastTerm,
                "entry \(entry.index) of term \(entry.term) after \(position.last) of term \(position.lastTerm)")
            let isLast = offset == entries.count - 1
            position.lastChain = try self.append(entry, after: position.lastChain, hint: isLast ? hint : nil)
            position.last = entry.index
            position.lastTerm = entry.term
        }
    }
}
