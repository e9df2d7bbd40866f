import CSQLite
import Raft
import Units

extension LogStorage {
    /// The entries `from ... to`, as many as fit into `maxBytes`, but at least one if there is one. Empty when `from` is no
    /// longer or not yet in the log. Every link is checked. Damage is fatal, and the next start puts the server in quarantine.
    public func entries(from: LogIndex, to: LogIndex, maxBytes: Int) throws(StorageError) -> [Entry] {
        try self.ensureUsable()
        guard from >= self.position.first, from <= self.position.last, from <= to,
            var before = try self.link(at: from.previous)
        else { return [] }
        var entries: [Entry] = []
        var bytes = 0
        var previous = from.previous
        let rows = self.statements.range
        rows.bind(1, from.rawValue)
        rows.bind(2, min(to, self.position.last).rawValue)
        defer { rows.reset() }
        while try self.guarded("reading the log", { () throws(SQLiteFailure) in try rows.step() }) {
            let entry = try self.verify(LogRow(rows), after: previous, &before)
            bytes += entry.payload.byteCount
            if bytes > maxBytes && !entries.isEmpty { break }
            entries.append(entry)
            previous = entry.index
        }
        if entries.isEmpty { throw self.end("entry \(from) can't be read back") }
        return entries
    }

    private func verify(
        _ row: LogRow, after previous: LogIndex, _ link: inout (term: Term, chain: Chain)
    ) throws(StorageError) -> Entry {
        do {
            let (entry, chain) = try row.verified(after: previous, term: link.term, chain: link.chain)
            link = (entry.term, chain)
            return entry
        } catch {
            throw self.end("reading the log: \(error)")
        }
    }

    /// The link of the hash chain at `index`, 16 bytes; nil when the index is neither in the log nor just before it.
    public func chain(at index: LogIndex) throws(StorageError) -> [UInt8]? {
        try self.ensureUsable()
        return try self.link(at: index)?.chain.bytes
    }

    /// The term at `index`; nil when the index is neither in the log nor just before it.
    public func term(at index: LogIndex) throws(StorageError) -> Term? {
        try self.ensureUsable()
        return try self.link(at: index)?.term
    }

    // MARK: - Scrubbing

    public enum ScrubDamage: Equatable, Sendable {
        /// The content of an entry. A compaction removes it.
        case entry(String)
        /// The structure of the file, or the disk can't read it. Only the next start can replace the file.
        case pages(String)
    }

    public struct ScrubResult: Equatable, Sendable {
        /// The number of entries that were read and found intact.
        public var verified: Int
        /// The end of the log was reached. The next call starts again at its beginning.
        public var finished: Bool
        /// Damage ends the round, too.
        public var damage: ScrubDamage?

        public init(verified: Int, finished: Bool) {
            self.verified = verified
            self.finished = finished
        }
    }

    /// Reads the next `entries` entries from the file and checks their links. It stops early after `maxBytes`.
    ///
    /// The log stays usable after a finding, because the server's memory may have the last sound copy.
    public func scrub(entries count: Int, maxBytes: Int = .max) throws(StorageError) -> ScrubResult {
        try self.ensureUsable()
        if self.position.isEmpty || count < 1 { return ScrubResult(verified: 0, finished: self.position.isEmpty) }
        if self.scrubbed < self.position.first || self.scrubbed >= self.position.last {
            self.scrubbed = self.position.first.previous
            // SQLite's cache would hide what the file has.
            sqlite3_db_release_memory(self.file.connection)
        }
        let start: LogIndex = self.scrubbed
        var result = ScrubResult(verified: 0, finished: false)
        do throws(SQLiteFailure) {
            result.damage = try self.scrub(through: min(start.advanced(by: count), self.position.last), maxBytes)
        } catch {
            result.damage = .pages(error.text)
        }
        result.verified = self.scrubbed.distance(from: start)
        result.finished = result.damage != nil || self.scrubbed == self.position.last
        if result.finished { self.scrubbed = .zero }
        return result
    }

    private func scrub(through end: LogIndex, _ maxBytes: Int) throws(SQLiteFailure) -> ScrubDamage? {
        var before: (term: Term, chain: Chain) = (self.position.termBefore, self.position.chainBefore)
        if self.scrubbed >= self.position.first {
            guard let link = try self.statements.link(at: self.scrubbed) else {
                return .pages("entry \(self.scrubbed) is missing")
            }
            before = link
        }
        let rows: SQLiteStatement = self.statements.range
        rows.bind(1, self.scrubbed.next.rawValue)
        rows.bind(2, end.rawValue)
        defer { rows.reset() }
        var bytes: Int = 0
        while self.scrubbed < end, bytes < maxBytes {
            let index: LogIndex = self.scrubbed.next
            guard try rows.step(), rows.unsigned(0) == index.rawValue else {
                return .pages("entry \(index) is missing")
            }
            let row = LogRow(rows)
            guard let sound = try? row.verified(after: self.scrubbed, term: before.term, chain: before.chain) else {
                return .entry("the checksum of entry \(index) is wrong")
            }
            (before, self.scrubbed) = ((row.term, sound.link), index)
            bytes += row.data.count
        }
        return nil
    }
}

extension LogStorage {
    /// SQLite's current values of the important pragmas by name, for operators and tests.
    public func pragmas() throws(StorageError) -> [String: String] {
        let file = self.file
        return try self.guarded("reading pragmas") { () throws(SQLiteFailure) in
            var answers: [String: String] = [:]
            for name in [
                "locking_mode", "journal_mode", "synchronous", "wal_autocheckpoint", "secure_delete", "page_size",
                "cache_size",
                "temp_store", "mmap_size", "journal_size_limit", "trusted_schema",
            ] {
                answers[name] = try file.text("PRAGMA \(name)") ?? "0"
            }
            return answers
        }
    }
}
