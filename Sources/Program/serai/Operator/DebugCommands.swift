import APIAnswers
import APIClient
import ArgumentParser
import ClusterAPI
import FoundationEssentials
import JSON
import Raft
import Registry
import Server
import Storage
import Terminal
import Units

struct DebugCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "debug",
        abstract: "Collects information about an agent, or checks a server's Raft log and snapshots",
        subcommands: [DebugCapture.self, DebugLog.self, DebugSnapshot.self],
        defaultSubcommand: DebugCapture.self)
}

/// The paths of a server's log and snapshots in its data directory.
enum ServerFolder {
    /// Accepts the data directory or the folder of the log itself.
    static func log(_ directory: String) -> String {
        let inside = directory + "/raft"
        return self.hasLog(inside) ? inside : directory
    }

    /// Each of the two files shows a log, even if the other one is lost.
    static func hasLog(_ folder: String) -> Bool {
        ["raft.db", "promise"].contains { FileManager.default.fileExists(atPath: "\(folder)/\($0)") }
    }

    static func snapshots(_ directory: String) -> String { self.log(directory) + "/snapshots" }

    /// Opens a copy of the log for reading and removes the copy afterwards.
    static func withLog<Result>(_ directory: String, _ body: (LogInspector) throws -> Result) throws -> Result {
        try self.withScratch { try body(try LogInspector(directory: self.log(directory), scratch: $0)) }
    }

    /// `body` gets the path for a folder, which is removed afterwards.
    static func withScratch<Result>(_ body: (String) throws -> Result) throws -> Result {
        let scratch = FileManager.default.temporaryDirectory.appendingPathComponent("serai-debug-" + UUID().uuidString)
        defer { try? FileManager.default.removeItem(at: scratch) }
        return try body(scratch.path)
    }
}

struct DebugLog: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "log", abstract: "Checks a server's Raft log and shows entries",
        discussion: """
            By default, the running server at -http-addr shows entries and checks those. With -data-dir, this command \
            reads the data directory of a stopped server, or a copy, and checks every entry. It changes nothing and \
            shows no values.
            """)

    @OptionGroup(title: "HTTP API") var api: APIOptions
    @Option(
        name: .customLong("data-dir"),
        help: "A stopped server's data directory. By default, the running server is queried.")
    var directory: String?
    @Option(name: .customLong("from"), help: "First entry to show; the last 20 by default.") var from: UInt64?
    @Option(name: .customLong("to"), help: "Last entry to show.") var to: UInt64?
    @Option(name: .customLong("limit"), help: "Maximum number of entries.") var limit = 1000

    func run() async throws {
        guard self.limit > 0 else { throw CommandFailure("Error! -limit must be at least 1") }
        let document =
            if let directory {
                try await RemainingServer.working(in: directory) { try self.read(directory) }
            } else { try await self.ask() }
        switch self.api.format {
        case .pretty: self.show(document)
        case .json: Output.line(try JSONText.of(document))
        }
        if !document.findings.isEmpty { throw CommandFailure("") }
    }

    private func read(_ directory: String) throws -> LogDocument {
        try ServerFolder.withLog(directory) { log in
            let summary = try log.summary()
            let end = self.to ?? summary.lastIndex.rawValue
            let start = self.from ?? (end > 20 ? end - 19 : 1)
            return LogDocument(
                summary, try log.entries(from: LogIndex(start), to: LogIndex(end), limit: self.limit))
        }
    }

    /// Reads the log in pages, because a server limits the number of entries in each response.
    private func ask() async throws -> LogDocument {
        let client = try self.api.client()
        func page(_ from: UInt64?, _ count: Int) async throws -> LogDocument {
            let query: [(String, String?)] = [("count", "\(count)")] + (from.map { [("from", "\($0)")] } ?? [])
            return try await client.demand(
                .GET, "/v1/internal/debug/log", query: query, failing: "Error reading the log"
            ).decoded(LogDocument.self)
        }
        let start = self.from ?? self.to.map { $0 > 20 ? $0 - 19 : 1 }
        var document = try await page(start, min(self.limit, self.from == nil ? 20 : 1000))
        let end = min(self.to ?? .max, document.lastIndex)
        while let last = document.entries.last, last.index < end, document.entries.count < self.limit {
            let more = try await page(last.index + 1, min(self.limit - document.entries.count, 1000))
            if more.entries.isEmpty { break }
            document.entries += more.entries
        }
        document.entries.removeAll { $0.index > end }
        return document
    }

    private func show(_ document: LogDocument) {
        var rows = [
            ["Node", document.node ?? "-"], ["Cluster", document.cluster ?? "-"], ["Format", "\(document.format)"],
            ["Term", "\(document.term)"], ["Voted for", document.votedFor ?? "-"],
            ["Entries", "\(document.entryCount) (\(document.firstIndex) to \(document.lastIndex))"],
        ]
        if let commit = document.commitIndex, let applied = document.appliedIndex {
            rows += [["Committed", "\(commit)"], ["Applied", "\(applied)"]]
        }
        let sound = self.directory == nil ? "none in the entries below" : "none: every checksum is correct"
        rows += [
            ["Promised", document.promisedIndex.map { "\($0)" } ?? "-"],
            ["Quarantine", document.quarantinedUntil.map { "until \($0)" } ?? "no"],
            ["Findings", document.findings.isEmpty ? sound : "\(document.findings.count)"],
        ]
        Output.line(Output.table(rows))
        for finding in document.findings { Output.line("  - \(finding)") }
        if document.entries.isEmpty { return }
        Output.line("")
        Output.print(
            table: [["Index", "Term", "Bytes", "Entry"]]
                + document.entries.map { ["\($0.index)", "\($0.term)", "\($0.bytes)", $0.entry] })
    }
}

extension LogDocument {
    var entryCount: UInt64 { self.lastIndex + 1 - min(self.firstIndex, self.lastIndex + 1) }

    /// The log of a stopped server.
    init(_ summary: LogInspector.Summary, _ entries: [LogInspector.EntryView]) {
        var log = LogSummary()
        (log.format, log.term, log.votedFor) = (summary.format, summary.hardState.term, summary.hardState.vote)
        (log.firstIndex, log.lastIndex) = (summary.firstIndex, summary.lastIndex)
        log.quarantinedUntil = summary.quarantinedUntil
        log.entries = entries.map { entry in
            let text: String = entry.payload.map { EntryText.of($0) } ?? "unknown kind \(entry.kind)"
            return .init(index: entry.index, term: entry.term, bytes: entry.data.count, text: text)
        }
        self.init(log)
        (self.node, self.cluster, self.findings) = (summary.identity?.node, summary.identity?.cluster, summary.findings)
        (self.commitIndex, self.appliedIndex, self.promisedIndex) = (nil, nil, summary.promisedIndex?.rawValue)
    }
}

struct DebugSnapshot: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "snapshot", abstract: "Checks a server's snapshots",
        discussion: """
            By default, the running server at -http-addr checks its snapshots. With -data-dir, this command reads the \
            data directory of a stopped server, or a copy. It changes nothing.
            """)

    @OptionGroup(title: "HTTP API") var api: APIOptions
    @Option(
        name: .customLong("data-dir"),
        help: "A stopped server's data directory. By default, the running server is queried.")
    var directory: String?

    func run() async throws {
        let documents = if let directory { try self.read(directory) } else { try await self.ask() }
        switch self.api.format {
        case .json: Output.line(try JSONText.of(documents))
        case .pretty:
            if documents.isEmpty { return Output.error("No snapshots.") }
            for document in documents { self.show(document) }
        }
        if documents.contains(where: { $0.flaw != nil }) { throw CommandFailure("") }
    }

    private func ask() async throws -> [SnapshotDocument] {
        try await self.api.client().demand(
            .GET, "/v1/internal/debug/snapshot", failing: "Error reading the snapshots"
        ).decoded([SnapshotDocument].self)
    }

    private func read(_ directory: String) throws -> [SnapshotDocument] {
        let path = ServerFolder.snapshots(directory)
        guard FileManager.default.fileExists(atPath: path) else {
            throw CommandFailure("Error! there is no directory \(path)")
        }
        do {
            return try SnapshotInspector.summaries(try SnapshotStore(directory: path)).map {
                SnapshotDocument(SnapshotSummary($0))
            }
        } catch {
            throw CommandFailure("Error! \(error)")
        }
    }

    private func show(_ document: SnapshotDocument) {
        var rows = [["Snapshot", document.name], ["Size", "\(document.bytes)"]]
        if let index = document.index, let term = document.term {
            rows += [["Index", "\(index)"], ["Term", "\(term)"], ["Servers", document.servers ?? "-"]]
        }
        rows.append(["State", document.flaw ?? "whole"])
        Output.line(Output.table(rows))
        for (table, count) in document.rows.dictionary.sorted(by: { $0.key < $1.key }) where count > 0 {
            Output.line("  \(table): \(count)")
        }
        Output.line("")
    }
}
