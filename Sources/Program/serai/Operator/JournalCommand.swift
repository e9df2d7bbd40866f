import APIAnswers
import APIClient
import ArgumentParser
import Terminal
import Units

struct JournalCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "journal", abstract: "Shows what changed, when and by whom",
        usage: "\(Invocation.programName) journal [flags]",
        discussion: """
            The servers keep the changes of a day: health, registrations, nodes, KV entries, intentions, configuration and \
            tokens. You see what your token may read.
            """)
    @OptionGroup(title: "HTTP API") var api: APIOptions
    @Option(
        name: .customLong("since"),
        help: .init("Changes since this time: a duration such as 30m, or 2026-01-31T14:00:00Z.", valueName: "time"))
    var since = "1h"
    @Option(name: .customLong("until"), help: .init("Changes before this time.", valueName: "time")) var until = ""
    @Option(
        name: .customLong("kind"),
        help: .init(
            "Only these kinds, separated by commas: node, service, check, key, intention, config, query, token, policy, role, authority, restore, admission.",
            valueName: "kinds"))
    var kind = ""
    @Option(name: .customLong("service"), help: .init("Only changes of this service.", valueName: "name"))
    var service = ""
    @Option(name: .customLong("node"), help: .init("Only changes on this node.", valueName: "name")) var node = ""
    @Option(name: .customLong("key"), help: .init("Only keys with this prefix.", valueName: "prefix")) var key = ""
    @Option(
        name: .customLong("by"),
        help: .init("Only changes by this token (accessor ID or description) or node.", valueName: "name"))
    var by = ""
    @Option(name: .customLong("limit"), help: .init("At most the newest so many changes.", valueName: "count"))
    var limit: UInt = 1000
    @Flag(name: .customLong("values"), help: "Show the values that keys had before, up to 8 KiB each.")
    var values = false
    @Flag(name: .customLong("follow"), help: "Continue with new changes until you interrupt it.") var follow = false

    @Flag(
        name: .customLong("indexes"), help: "Show the index of each write, for undo. This is the default at a terminal."
    )
    var showsIndexes: Bool = false

    /// Programs may read the lines of earlier versions.
    private var indexes: Bool { self.showsIndexes || Output.isTerminal }

    private static let path = "/v1/operator/journal"

    func run() async throws {
        let client = try self.api.client()
        var query: [(String, String?)] = [("limit", "\(self.limit)")]
        let texts = [
            ("until", self.until), ("kind", self.kind), ("service", self.service), ("node", self.node),
            ("key", self.key), ("by", self.by),
        ]
        query += texts.filter { !$0.1.isEmpty }.map { ($0.0, $0.1) }
        if self.values { query.append(("values", nil)) }
        let first = try await client.demand(
            .GET, Self.path, query: query + [("since", self.since)], failing: "Error reading the journal")
        var changes = try self.changes(in: first)
        if self.api.format == .json, !self.follow {
            return Output.line(first.text)
        }
        if changes.isEmpty, !self.follow {
            let time = GoDuration.parse(self.since) == nil ? "since \(self.since)" : "in the last \(self.since)"
            return Output.error("Nothing has changed \(time).")
        }
        changes.forEach(self.show)
        guard self.follow else { return }
        var (index, last) = (first.headers["x-consul-index"] ?? "1", changes.last?.ID ?? 0)
        while Output.failure == nil {
            let parameters: [(String, String?)] = [("after", "\(last)"), ("index", index), ("wait", "30s")]
            let answer = try await client.demand(
                .GET, Self.path, query: query + parameters + (last == 0 ? [("since", self.since)] : []),
                failing: "Error reading the journal")
            index = answer.headers["x-consul-index"] ?? index
            changes = try self.changes(in: answer)
            changes.forEach(self.show)
            last = changes.last?.ID ?? last
        }
    }

    /// The oldest first, as in a log.
    private func changes(in answer: AgentReply) throws -> [JournalChange] {
        try answer.decoded([JournalChange].self).reversed()
    }

    private func show(_ change: JournalChange) {
        if self.api.format == .json { return Output.line((try? JSONText.line(change)) ?? "") }
        let author = change.ByName.isEmpty ? change.By : change.ByName
        // A line end in a name would forge a line.
        Output.line(
            Output.harmless(
                "\(change.localTime)  \(self.indexes ? "\(change.Index)  " : "")\(change.sentence)"
                    + (author.isEmpty ? "" : "  (by \(author))")))
    }
}

extension JournalChange {
    /// In this machine's time zone.
    var localTime: String { UndoText.localTime(self.Time) }

    var sentence: String {
        if self.Count > 1, self.name.isEmpty { return "\(self.Count) further changes of the kind \(self.Kind)" }
        switch self.Kind {
        case "node": return self.nodeSentence
        case "service":
            return "service \(self.serviceAndInstance(self.name)) on \(self.Node) \(self.verb)\(self.details)"
        case "check":
            let service = self.serviceAndInstance(self.ServiceID)
            let owner = self.Service.isEmpty ? self.Node : "\(service) on \(self.Node)"
            let now = self.After.isEmpty ? "deregistered" : self.After
            let was = self.Before.isEmpty ? "" : " (was \(self.Before))"
            return "check \(self.name) of \(owner): \(now)\(was)"
                + (self.firstLine.isEmpty ? "" : ": \(self.firstLine)")
        case "key":
            if self.Count > 1 { return "\(self.Count) further keys below \(self.name) deleted" }
            let was = self.value.map { ", it was \(Self.quoted($0))" } ?? ""
            return "key \(self.name) \(self.verb)\(was)"
        case "intention":
            let was = self.Before.isEmpty ? "" : " (was \(self.Before))"
            return "intention \(self.name) → \(self.Service): \(self.After.isEmpty ? "deleted" : self.After)\(was)"
        case "config": return "configuration \(self.name) \(self.verb)"
        case "query": return "prepared query \(self.Text.isEmpty ? self.name : self.Text) \(self.verb)"
        case "token": return "token \(self.name)\(self.Text.isEmpty ? "" : " (\(self.Text))") \(self.verb)"
        case "policy", "role": return "\(self.Kind) \(self.name) \(self.verb)"
        case "authority": return "the mesh's certificate authority changed"
        case "admission": return self.admissionSentence
        case "restore": return "a backup replaced the state"
        default: return "\(self.Kind) \(self.name) \(self.verb)"
        }
    }

    private func serviceAndInstance(_ id: String) -> String {
        id.isEmpty || id == self.Service ? self.Service : "\(self.Service) (\(id))"
    }

    private var verb: String { self.Kind == "service" && self.Action == "created" ? "registered" : self.Action }

    private var nodeSentence: String {
        switch self.Action {
        case "lost": "node \(self.name) does not respond"
        case "found": "node \(self.name) responds again"
        case "created": "node \(self.name) registered (\(self.After))"
        case "deleted": "node \(self.name) deregistered"
        default: "node \(self.name) changed\(self.details)"
        }
    }

    private var admissionSentence: String {
        switch self.Action {
        case "joined": "node \(self.Node) joined with \(self.name == "JWT" ? "a JWT" : "the join token \(self.name)")"
        case "shut-out": "node \(self.Node) (\(self.name)) shut out"
        case "let-in": "node \(self.Node) (\(self.name)) let in again"
        default: "\(self.name == "all" ? "all join tokens" : "join token \(self.name)") \(self.Action)"
        }
    }

    private var details: String {
        var details = self.Fields.joined(separator: ", ")
        if self.Kind == "service", self.Before != self.After {
            let versions = [self.Before, self.After].filter { !$0.isEmpty }.joined(separator: " → ")
            details += (details.isEmpty ? "" : ", ") + "version \(versions)"
        }
        return details.isEmpty ? "" : ": \(details)"
    }

    private var firstLine: String { String(self.Text.prefix { $0 != "\n" }) }

    private static func quoted(_ value: [UInt8]) -> String {
        guard let text = String(validating: value, as: UTF8.self) else { return "\(value.count) bytes" }
        return text.debugDescription
    }
}
