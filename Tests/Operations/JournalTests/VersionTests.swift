import Certificates
import Foundation
import Journal
import Logging
import Protocol
import Registry
import Storage
import Testing
import Threads
import Undo
import Units

@Suite struct VersionTests {
    private final class Disk {
        let path = "\(NSTemporaryDirectory())versions-\(UUID().uuidString).db"
        let sealer = Sealer(.generate())

        deinit {
            for suffix in ["", "-wal", "-shm"] { try? FileManager.default.removeItem(atPath: self.path + suffix) }
        }

        /// Runs a journal, as one process does.
        func run<Value>(
            budget: Int = 1 << 20, snapshotAt index: UInt64 = 0, _ body: (Journal) async throws -> Value
        ) async throws -> Value {
            let journal = Journal(
                path: self.path, sealer: self.sealer, retention: .seconds(3600), budget: ByteCount(budget),
                logger: Logger(label: "test") { _ in SwiftLogNoOpLogHandler() })
            let thread = journal.start(from: nil, at: LogIndex(index))
            defer { journal.stop(thread) }
            return try await body(journal)
        }
    }

    private func query(at index: LogIndex? = nil, by author: String? = nil) -> VersionQuery {
        var query = VersionQuery()
        if let index { query.indexes = index...index }
        query.by = author.map { [$0] }
        return query
    }

    private func deleteTree(_ prefix: String, by author: String, in log: inout JournalTests.Log) throws {
        try log.run(by: author) { ($0.kvDelete.key, $0.kvDelete.mode) = (.init(Array(prefix.utf8)), .deleteTree) }
    }

    private func values(_ list: VersionList) -> [String] {
        list.changes.map { change in
            guard case .key(let key, let before, _) = change.subject else { return "" }
            return "\(key)=" + (change.isErased ? "erased" : String(decoding: before?.value ?? [], as: UTF8.self))
        }
    }

    @Test("Each write is whole or reported as missing, whatever the budget and the restarts", arguments: 1...12)
    func honest(seed: Int) async throws {
        var random = SplitMix64(seed: UInt64(seed))
        let (disk, budget) = (Disk(), [0, 6000, 40_000, 1 << 24][seed % 4])
        var (log, model, expected) = (try JournalTests.Log(), [String: String](), [LogIndex: [String]]())
        for _ in 0..<6 {
            for number in 0..<80 {
                let (author, folder) = (["", "anna", "vault"][Int(random.next() % 3)], "f\(random.next() % 3)/")
                let keys = random.next() % 25 == 0 ? model.keys.filter { $0.hasPrefix(folder) }.sorted() : []
                if keys.isEmpty {
                    let key = folder + "\(random.next() % 40)"
                    let value = "\(random.next())" + String(repeating: "v", count: Int(random.next() % 400) + number)
                    try log.put(key, value, by: author)
                    expected[log.registry.appliedIndex] = ["\(key)=\(model.updateValue(value, forKey: key) ?? "")"]
                } else {
                    try self.deleteTree(folder, by: author, in: &log)
                    expected[log.registry.appliedIndex] = keys.map { "\($0)=\(model.removeValue(forKey: $0) ?? "")" }
                }
            }
            // A server applies its log again after a start. Questions end a batch.
            try await disk.run(budget: budget) { journal in
                for start in stride(from: 0, to: log.changes.count, by: 10) {
                    journal.add(Array(log.changes[start..<start + 10]))
                    _ = try await journal.versions(self.query(at: .zero))
                }
            }
        }
        try await disk.run(budget: budget) { journal in
            var kept = 0
            for entry in log.changes {
                let list = try await journal.versions(self.query(at: entry.index))
                #expect(list.loss == nil ? self.values(list) == expected[entry.index] : list.changes.isEmpty)
                kept += self.values(list).joined().utf8.count
                if list.loss == nil { continue }
                let loss = try await journal.versions(self.query(by: entry.by)).loss
                #expect(try #require(loss).index >= entry.index)
            }
            #expect(kept <= budget && (kept > 0) == (budget > 0))
            #expect(try await (journal.versions(self.query()).loss == nil) == (budget == 1 << 24))
        }
    }

    @Test(
        "A busy writer evicts neither a quiet one nor a large deleted tree", arguments: [("anna", "vault"), ("", "")])
    func shares(quiet: String, busy: String) async throws {
        var log = try JournalTests.Log()
        for number in 0..<600 { try log.put("shop/\(number)", String(repeating: "t", count: 1000), by: quiet) }
        try self.deleteTree("shop/", by: quiet, in: &log)
        let tree = log.registry.appliedIndex
        for number in 0..<3000 { try log.put("vault/a", String(repeating: "\(number % 10)", count: 1000), by: busy) }
        try await Disk().run { journal in
            for entry in log.changes {
                journal.add([entry])
                if entry.index.rawValue % 50 == 0 { _ = try await journal.versions(self.query(at: .zero)) }
            }
            var query = self.query()
            query.selectors = [try RecordSelector("key:shop/")]
            let list = try await journal.versions(query)
            #expect(list.loss == nil && list.changes.count == 1200 && list.changes.last?.index == tree)
            #expect(try await journal.versions(self.query(by: busy)).loss?.cause == .evicted)
        }
    }

    @Test("An erasure takes only the chosen values, and holds when the log is applied again")
    func erasure() async throws {
        var log = try JournalTests.Log()
        for key in ["db/password", "db/password2", "db/host"] { try log.put(key, "old") }
        try self.deleteTree("db/", by: "", in: &log)
        let index = log.registry.appliedIndex
        let order = Erasure([try RecordSelector("key:db/password")]).document(id: "a")
        try log.run {
            ($0.documentPut.kind, $0.documentPut.name, $0.documentPut.body) = (order.kind, "a", .init(order.body))
        }
        let disk = Disk()
        for _ in 0..<2 {
            let list = try await disk.run { journal in
                journal.add(log.changes)
                return try await journal.versions(self.query(at: index))
            }
            #expect(self.values(list) == ["db/host=old", "db/password=erased", "db/password2=old"])
        }
    }

    @Test("A server keeps its values after a snapshot of its own, and drops them if it has missed changes")
    func snapshots() async throws {
        var log = try JournalTests.Log()
        for value in ["1", "2"] { try log.put("a", value) }
        let disk = Disk()
        try await disk.run { journal in
            journal.add(log.changes)
            journal.flush(through: LogIndex(50))
        }
        let kept = try await disk.run(snapshotAt: 50) { try await $0.versions(self.query()) }
        #expect(self.values(kept) == ["a=", "a=1"] && kept.loss == nil)
        let dropped = try await disk.run(snapshotAt: 51) { try await $0.versions(self.query()) }
        #expect(dropped.changes.isEmpty && dropped.loss?.cause == .unseen && dropped.loss?.index == LogIndex(51))
    }

    @Test("A caller with too many waiting queries is refused, and another one is not")
    func waiting() async throws {
        var log = try JournalTests.Log()
        try log.put("a", "1")
        let gate = Inbox<Bool>(limit: 1)
        let refused = try await Disk().run { journal in
            journal.add(log.changes)
            return await withTaskGroup(of: String?.self) { group in
                func ask(as owner: String) {
                    var query = VersionQuery()
                    (query.owner, query.admits) = (owner, { _ in gate.take(timeout: .seconds(5)) == nil })
                    group.addTask { [query] in (try? await journal.versions(query)) == nil ? owner : nil }
                }
                for _ in 0..<40 { ask(as: "greedy") }
                // One has the journal's thread, and 16 wait.
                var refused: [String?] = []
                for _ in 0..<23 { refused.append(await group.next() ?? nil) }
                ask(as: "other")
                try? await Task.sleep(for: .milliseconds(100))
                gate.close()
                return await group.reduce(refused) { $0 + [$1] }.compactMap { $0 }
            }
        }
        #expect(refused.count >= 23 && Set(refused) == ["greedy"])
    }

    @Test("An erasure leaves no byte of the old page in the file, also if a reader or a restart comes between")
    func traces() async throws {
        var log = try JournalTests.Log()
        for value in [String(repeating: "s", count: 20_000), "new"] { try log.put("a", value) }
        let (disk, before) = (Disk(), log.changes)
        let order = Erasure([try RecordSelector("key:a")]).document(id: "a")
        try log.run {
            ($0.documentPut.kind, $0.documentPut.name, $0.documentPut.body) = (order.kind, "a", .init(order.body))
        }
        var piece = Data()
        func isInFiles() -> Bool {
            ["", "-wal"].contains { FileManager.default.contents(atPath: disk.path + $0)?.range(of: piece) != nil }
        }
        try await disk.run { journal in
            journal.add(before)
            journal.flush(through: .zero)
            let reader = try SQLiteFile(path: disk.path, vfs: "unix-excl")
            try reader.execute("BEGIN")
            piece = Data(
                try #require(
                    Hex.decode(try reader.text("SELECT lower(hex(substr(body,10000,16))) FROM version_pages") ?? "")))
            journal.add(log.changes)
            journal.flush(through: .zero)
            #expect(piece.count == 16 && isInFiles())
        }
        try await disk.run { $0.flush(through: .zero) }
        #expect(!isInFiles())
    }

    @Test("Values end with the retention")
    func retention() async throws {
        var log = try JournalTests.Log()
        for value in ["1", "2"] { try log.put("a", value) }
        let list = try await Disk().run { journal in
            journal.add(log.changes)
            journal.flush(through: .zero)
            log.time += 3700 * 1_000_000_000
            try log.put("a", "3")
            journal.add(log.changes)
            return try await journal.versions(self.query())
        }
        #expect(self.values(list) == ["a=2"] && list.loss?.cause == .expired)
    }
}
