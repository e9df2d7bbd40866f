import Raft
import Units

/// Reads a server's data directory for operators, without changing it. It first copies `raft.db`, its write-ahead log
/// and the promise to a scratch directory, so it also works on a read-only copy.
///
/// It repairs and recovers nothing: damage is shown as it is. Use it from one thread.
public final class LogInspector {
    private let file: SQLiteFile
    private let scratchFiles: [String]
    private let fileSystem = PosixFileSystem()
    private let promise: PromiseFile.Content
    private let walVerdict: WALCheck.Verdict

    public struct Summary: Equatable, Sendable {
        public var format: Int
        public var identity: Identity?
        public var hardState: HardState
        /// True when the checksum of the row with term and vote is correct.
        public var hardStateIsSound: Bool
        public var firstIndex: LogIndex
        public var lastIndex: LogIndex
        public var entryCount: UInt64
        /// The highest acknowledged index; nil when the file `promise` is missing or damaged.
        public var promisedIndex: LogIndex?
        public var quarantinedUntil: LogIndex?
        /// One sentence for the first problem in each part; empty when all checksums are correct and the log contains
        /// everything that was promised.
        public var findings: [String]
    }

    public struct EntryView: Equatable, Sendable {
        public var index: LogIndex
        public var term: Term
        /// 0 for a no-op, 1 for a command, 2 for a configuration.
        public var kind: Int64
        public var data: [UInt8]
        /// Nil when the kind is unknown.
        public var payload: Payload?
        public var chain: [UInt8]
    }

    /// - Parameters:
    ///   - directory: the directory that contains `raft.db`.
    ///   - scratch: an empty directory for the copies, which are removed at the end.
    /// - Throws: `.locked` while a server uses the directory, because the copy would then be inconsistent.
    public init(directory: String, scratch: String) throws(StorageError) {
        let files = self.fileSystem
        guard try files.size("\(directory)/raft.db") != nil else {
            throw .invalid("there is no raft.db in \(directory)")
        }
        let copies: [String] = try files.copy(["raft.db", "raft.db-wal"], ofLog: directory, to: scratch)
        self.walVerdict = try WALCheck("\(scratch)/raft.db-wal", files).verdict()
        self.promise = try PromiseFile(path: "\(directory)/promise", fileSystem: files).read()
        do {
            self.file = try SQLiteFile(
                path: "\(scratch)/raft.db", vfs: nil,
                firstStatements: ["PRAGMA locking_mode=EXCLUSIVE", "PRAGMA trusted_schema=OFF"])
        } catch {
            throw .corrupt(error.text)
        }
        self.scratchFiles = copies
    }

    deinit {
        for path in self.scratchFiles { try? self.fileSystem.remove(path) }
    }

    /// Reads the whole log and checks every link of the hash chain.
    public func summary() throws(StorageError) -> Summary {
        do {
            let format = Int(try self.file.integer("PRAGMA user_version") ?? 0)
            if LogStorage.isNewer(format: format) {
                throw StorageError.newerFormat(file: "raft.db", found: format, supported: LogStorage.format)
            }
            var summary = Summary(
                format: format, identity: nil, hardState: HardState(), hardStateIsSound: false, firstIndex: LogIndex(1),
                lastIndex: .zero, entryCount: 0, promisedIndex: nil, quarantinedUntil: nil, findings: [])
            if case .damaged(let finding) = self.walVerdict { summary.findings.append(finding) }
            try self.readSmallRows(&summary)
            let last = try self.readLog(&summary)
            self.comparePromise(&summary, last)
            return summary
        } catch let failure as SQLiteFailure {
            throw .corrupt(failure.text)
        } catch let error as StorageError {
            throw error
        } catch {
            throw .corrupt("\(error)")
        }
    }

    private func readSmallRows(_ summary: inout Summary) throws {
        let who = try self.file.prepare("SELECT node,cluster FROM identity")
        if try who.step() { summary.identity = Identity(node: who.text(0), cluster: who.text(1)) }
        let hard = try self.file.prepare("SELECT term,vote,commit_hint,sum FROM hard")
        if try hard.step() {
            summary.hardState = HardState(
                term: Term(hard.unsigned(0)), vote: hard.isNull(1) ? nil : NodeID(hard.unsigned(1)))
            summary.hardStateIsSound =
                hard.integer(3) == LogStatements.hardSum(summary.hardState, hint: LogIndex(hard.unsigned(2)))
        }
        if !summary.hardStateIsSound { summary.findings.append("the row of term and vote is damaged or missing") }
    }

    /// Returns the link at the promised index, if the log is intact up to there.
    private func readLog(_ summary: inout Summary) throws -> Chain? {
        let base = try self.file.prepare("SELECT first_idx,term_before,chain_before FROM base")
        guard try base.step(), let start = Chain(base.bytes(2)) else {
            summary.findings.append("the row of the log's beginning is damaged or missing")
            return nil
        }
        var promised: LogIndex?
        if case .promise(let promise) = self.promise { promised = promise.index }
        var (previous, term, chain) = (LogIndex(base.unsigned(0)).previous, Term(base.unsigned(1)), start)
        summary.firstIndex = previous.next
        var atPromise: Chain? = promised == previous ? chain : nil
        var isSound = true
        let rows = try self.file.prepare("\(LogStatements.rows) ORDER BY idx")
        while try rows.step() {
            let row = LogRow(rows)
            summary.entryCount += 1
            summary.lastIndex = row.index
            guard isSound else { continue }
            do throws(LogRow.Flaw) {
                let (entry, link) = try row.verified(after: previous, term: term, chain: chain)
                (previous, term, chain) = (entry.index, entry.term, link)
                if promised == previous { atPromise = chain }
            } catch {
                isSound = false
                switch error {
                case .damaged(let text): summary.findings.append(text)
                case .unknownKind(let index, let kind):
                    summary.findings.append("entry \(index) has the unknown kind \(kind)")
                }
            }
        }
        if summary.entryCount == 0 { summary.lastIndex = previous }
        return atPromise
    }

    private func comparePromise(_ summary: inout Summary, _ link: Chain?) {
        switch self.promise {
        case .absent: summary.findings.append("the file promise is missing")
        case .damaged: summary.findings.append("the file promise is damaged")
        case .promise(let promise):
            summary.promisedIndex = promise.index
            summary.quarantinedUntil = promise.quarantinedUntil
            if promise.index > summary.lastIndex {
                summary.findings.append(
                    "the log ends with entry \(summary.lastIndex), "
                        + "but this server has confirmed entries up to \(promise.index)"
                )
            } else if promise.index >= summary.firstIndex.previous, link != promise.chain {
                summary.findings.append("entry \(promise.index) differs from the one that this server has confirmed")
            }
        }
    }

    /// The entries `from ... to` as they are stored, at most `limit`. Damaged entries are included.
    public func entries(from: LogIndex, to: LogIndex, limit: Int) throws(StorageError) -> [EntryView] {
        do {
            let rows = try self.file.prepare("\(LogStatements.rows) WHERE idx BETWEEN ?1 AND ?2 ORDER BY idx")
            rows.bind(1, Int64(clamping: from.rawValue))
            rows.bind(2, Int64(clamping: to.rawValue))
            var entries: [EntryView] = []
            while entries.count < limit, try rows.step() {
                let row = LogRow(rows)
                let payload = UInt8(exactly: row.kind).flatMap { EntryCoding.payload(kind: $0, data: row.data) }
                entries.append(
                    EntryView(
                        index: row.index, term: row.term, kind: row.kind, data: row.data, payload: payload,
                        chain: row.chain))
            }
            return entries
        } catch {
            throw .corrupt(error.text)
        }
    }
}
