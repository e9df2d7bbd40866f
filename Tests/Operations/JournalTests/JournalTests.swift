import Certificates
import Foundation
import Journal
import Logging
import Protocol
import Raft
import Registry
import Storage
import TestSupport
import Testing
import Units

@Suite struct JournalTests {
    /// A state machine that keeps what a server passes to its journal.
    struct Log {
        var registry = Registry()
        var changes: [LoggedChanges] = []
        /// Nanoseconds since 1970.
        var time: UInt64 = 1_800_000_000_000_000_000

        init() throws {
            try self.run { $0.setFeatureLevel.level = Registry.documentsLevel }
        }

        @discardableResult
        mutating func run(by identity: String = "", _ fill: (inout LogCommand) -> Void) throws -> LogResult {
            var envelope = LogEnvelope()
            envelope.format = 1
            envelope.identity = identity
            envelope.wallTimeNs = self.time
            fill(&envelope.command)
            let index = self.registry.appliedIndex.next
            let applied = try self.registry.apply(envelope, at: index, term: Term(1))
            if !applied.changes.isEmpty {
                self.changes.append(
                    LoggedChanges(index: index, wallTime: self.time, by: identity, changes: applied.changes))
            }
            return applied.result
        }

        mutating func put(_ key: String, _ value: String, by identity: String = "") throws {
            try self.run(by: identity) {
                $0.kvPut.key = .init(Array(key.utf8))
                $0.kvPut.value = .init(Array(value.utf8))
            }
        }

        mutating func register(_ service: String, version: String = "", port: UInt32 = 80, status: String = "") throws {
            try self.run(by: "n1") { command in
                command.register.node.name = "n1"
                command.register.node.address = "10.0.0.1"
                command.register.service.name = service
                command.register.service.port = port
                if !version.isEmpty { command.register.service.meta["version"] = version }
                if !status.isEmpty {
                    var check = LogCheck()
                    (check.id, check.name, check.serviceID, check.status) = ("http", "http", service, status)
                    check.output = "said \(status)"
                    command.register.checks = [check]
                }
            }
        }
    }

    private let sealer = Sealer(.generate())

    /// The rows in their order, after the journal has got the changes in these portions.
    private func rows(
        _ portions: [[LoggedChanges]], _ query: JournalQuery = JournalQuery(), from snapshot: String? = nil
    ) async throws -> [JournalRow] {
        let path = "\(NSTemporaryDirectory())journal-\(UUID().uuidString).db"
        defer { for suffix in ["", "-wal", "-shm"] { try? FileManager.default.removeItem(atPath: path + suffix) } }
        var query = query
        query.limit = 100_000
        var rows: [JournalRow] = []
        for (position, portion) in portions.enumerated() {
            // Each portion is written by another process.
            let journal = Journal(
                path: path, sealer: self.sealer, retention: .seconds(86400),
                logger: Logger(label: "test") { _ in SwiftLogNoOpLogHandler() })
            let thread = journal.start(from: position == 0 ? snapshot : nil)
            journal.add(portion)
            rows = try await journal.rows(query)
            journal.stop(thread)
        }
        return rows.reversed()
    }

    private static func line(_ row: JournalRow) -> String {
        let parts = [
            row.kind.rawValue, row.action.rawValue, String(decoding: row.name.bytes, as: UTF8.self), row.service,
            row.node,
            row.before, row.after, row.fields.joined(separator: "+"), row.text, row.by,
            row.count == 1 ? "" : "\(row.count)",
        ]
        return parts.joined(separator: "|")
    }

    @Test("Rows that copy a huge name use up their second sooner")
    func hugeNames() async throws {
        var log = try Log()
        let name = String(repeating: "s", count: 99 * 4096)
        for number in 0..<8 { try log.register(name, status: number % 2 == 0 ? "critical" : "passing") }
        let checks = try await self.rows([log.changes]).filter { $0.kind == .check }
        #expect(checks.map(\.count) == [1, 1, 1, 1, 1, 3])
    }

    @Test("A row says what changed, how, and who did it")
    func content() async throws {
        var log = try Log()
        try log.register("web", version: "1.4", status: "passing")
        try log.register("web", version: "1.5", port: 81, status: "critical")
        try log.register("web", version: "1.5", port: 81, status: "critical")
        try log.put("a", "1", by: "deployer")
        try log.put("a", "2", by: "deployer")
        try log.put("a", "2", by: "deployer")
        try log.run { $0.kvDelete.key = .init(Array("a".utf8)) }
        try log.run { command in
            command.documentPut.kind = "service-intentions"
            command.documentPut.name = "api"
            command.documentPut.body = .init(
                Array(#"{"Kind":"service-intentions","Name":"api","Sources":[{"Name":"web","Action":"allow"}]}"#.utf8))
        }
        try log.run { $0.deregister.node = "n1" }
        // A refused command changes nothing.
        try log.run { command in
            command.register.node.name = "n2"
            command.register.node.address = "10.0.0.2"
            var check = LogCheck()
            (check.id, check.serviceID, check.status) = ("x", "missing", "critical")
            command.register.checks = [check]
        }
        let rows = try await self.rows([log.changes])
        #expect(
            rows.map(Self.line) == [
                "node|created|n1||n1||10.0.0.1|||n1|", "service|created|web|web|n1||1.4|||n1|",
                "service|changed|web|web|n1|1.4|1.5|Port+Meta||n1|",
                "check|changed|http|web|n1|passing|critical||said critical|n1|", "key|created|a|||||||deployer|",
                "key|changed|a|||||||deployer|", "key|deleted|a||||||||", "intention|created|web|api|||allow||||",
                "check|deleted|http|web|n1|critical|||||", "service|deleted|web|web|n1|1.5|||||",
                "node|deleted|n1||n1|10.0.0.1|||||",
            ])
        #expect(rows.map(\.id) == Array(1...UInt64(rows.count)))
    }

    @Test(
        "The journal depends only on the log, not on when it is written or on restarts",
        arguments: scaled(seeds: UInt64(1)...20))
    func isTheSameEverywhere(seed: UInt64) async throws {
        var random = SplitMix64(seed: seed)
        var log = try Log()
        for step in 0..<600 {
            if Int.random(in: 0..<200, using: &random) == 0 {
                log.time += UInt64.random(in: 1...2_000_000_000, using: &random)
            }
            switch Int.random(in: 0..<10, using: &random) {
            case 0:
                try log.register("s\(step % 7)", status: ["passing", "critical"].randomElement(using: &random) ?? "")
            case 1: try log.run { $0.kvDelete.key = .init(Array("k\(step % 13)".utf8)) }
            default: try log.put("k\(Int.random(in: 0..<40, using: &random))", "\(step)")
            }
        }
        let whole = try await self.rows([log.changes])
        var portions: [[LoggedChanges]] = []
        var rest = log.changes[...]
        while !rest.isEmpty {
            let count = Int.random(in: 1...200, using: &random)
            // A server that starts again applies entries that it had applied before.
            let again = Int.random(in: 0...3, using: &random)
            portions.append(
                Array(log.changes[max(0, rest.startIndex - again)..<min(rest.startIndex + count, rest.endIndex)]))
            rest = rest.dropFirst(count)
        }
        let other = try await self.rows(portions)
        #expect(whole == other)
        #expect(whole.contains { $0.count > 1 })
    }

    @Test("After many changes within a second, one row counts the others")
    func manyChanges() async throws {
        var log = try Log()
        for number in 0..<1000 { try log.put("k\(number)", "1") }
        log.time += 1_000_000_000
        try log.put("last", "1")
        let rows = try await self.rows([log.changes])
        #expect(rows.count == 102)
        #expect(rows[100].count == 900 && rows[100].name.isEmpty)
        #expect(rows[101].name == ByteKey("last") && rows[101].count == 1)
    }

    @Test("A question finds only what it asks for")
    func filters() async throws {
        var log = try Log()
        try log.register("web", status: "critical")
        try log.put("app/a", "1", by: "x")
        log.time += 5_000_000_000
        try log.register("api")
        try log.put("b", "1", by: "y")
        let changes = log.changes
        func names(_ fill: (inout JournalQuery) -> Void) async throws -> [String] {
            var query = JournalQuery()
            fill(&query)
            return try await self.rows([changes], query).map { String(decoding: $0.name.bytes, as: UTF8.self) }
        }
        #expect(try await names { $0.service = "WEB" } == ["web", "http"])
        #expect(try await names { $0.keyPrefix = ByteKey("app/") } == ["app/a"])
        #expect(try await names { $0.by = ["y", "z"] } == ["b"])
        #expect(try await names { $0.kinds = [.node, .check] } == ["n1", "http"])
        #expect(try await names { $0.since = log.time } == ["api", "b"])
        #expect(try await names { $0.until = log.time } == ["n1", "web", "http", "app/a"])
        #expect(try await names { ($0.after, $0.before) = (1, 4) } == ["web", "http"])
    }

    @Test("A journal that is locked at the start stays, and gets the waiting changes when it is free")
    func lockedFile() async throws {
        let path = "\(NSTemporaryDirectory())journal-\(UUID().uuidString).db"
        defer { for suffix in ["", "-wal", "-shm"] { try? FileManager.default.removeItem(atPath: path + suffix) } }
        func journal() -> Journal {
            Journal(
                path: path, sealer: self.sealer, retention: .seconds(86400),
                logger: Logger(label: "test") { _ in SwiftLogNoOpLogHandler() })
        }
        var log = try Log()
        try log.put("before", "1")
        let (first, second) = (journal(), journal())
        let firstThread = first.start(from: nil)
        first.add(log.changes)
        first.stop(firstThread)

        var other: SQLiteFile? = try SQLiteFile(path: path, firstStatements: ["PRAGMA locking_mode=EXCLUSIVE"])
        try other?.execute("BEGIN EXCLUSIVE")
        let thread = second.start(from: nil)
        defer { second.stop(thread) }
        log.changes = []
        try log.put("meanwhile", "1")
        second.add(log.changes)
        let error = await #expect(throws: (any Error).self) { try await second.rows(JournalQuery()) }
        #expect(String(describing: error).contains("in use by another process"))
        try other?.execute("ROLLBACK")
        other = nil
        #expect(try await second.rows(JournalQuery()).map(\.name.description) == ["meanwhile", "before"])
    }

    @Test("A server that starts from a snapshot continues the journal of the server that wrote it")
    func snapshots() async throws {
        let directory = "\(NSTemporaryDirectory())journal-\(UUID().uuidString)"
        defer { try? FileManager.default.removeItem(atPath: directory) }
        var log = try Log()
        for number in 0..<150 { try log.put("k\(number)", "1") }
        let store = try SnapshotStore(directory: directory)
        let journal = Journal(
            path: "\(directory)/journal.db", sealer: self.sealer, retention: .seconds(86400),
            logger: Logger(label: "test") { _ in SwiftLogNoOpLogHandler() })
        let thread = journal.start(from: nil)
        journal.add(log.changes)
        journal.flush(through: .zero)
        let meta = try store.write(
            log.registry, index: log.registry.appliedIndex, term: Term(1), configuration: .empty,
            configurationIndex: LogIndex(1), chain: [UInt8](repeating: 0, count: 16), journal: journal.path)
        #expect(try store.load(meta).appliedIndex == log.registry.appliedIndex)
        for number in 0..<20 { try log.put("more\(number)", "1") }
        journal.add(log.changes)
        let rows = try await journal.rows(JournalQuery())
        journal.stop(thread)
        let found = try await self.rows([log.changes], from: store.path(of: meta))
        #expect(found == rows.reversed())
        #expect(found.count == 101)
    }
}
