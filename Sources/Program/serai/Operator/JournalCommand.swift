import APIClient
import ArgumentParser
import FoundationEssentials
import Terminal
import Units

struct JournalCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "journal", abstract: "Shows what changed, when and by whom",
        usage: "\(Invocation.programName) journal [flags]",
        discussion: """
            The servers keep the changes of a day: health, registrations, nodes, keys, intentions, configuration and \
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
    @Flag(name: .customLong("values"), help: "Show the values that keys had before. They are kept for an hour.")
    var values = false
    @Flag(name: .customLong("follow"), help: "Continue with new changes until you interrupt it.") var follow = false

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
        var (index, last) = (first.headers["x-consul-index"] ?? "1", changes.last?.id ?? 0)
        while Output.failure == nil {
            let parameters: [(String, String?)] = [("after", "\(last)"), ("index", index), ("wait", "30s")]
            let answer = try await client.demand(
                .GET, Self.path, query: query + parameters + (last == 0 ? [("since", self.since)] : []),
                failing: "Error reading the journal")
            index = answer.headers["x-consul-index"] ?? index
            changes = try self.changes(in: answer)
            changes.forEach(self.show)
            last = changes.last?.id ?? last
        }
    }

    /// The oldest first, as in a log.
    private func changes(in answer: AgentReply) throws -> [JournalChange] {
        try answer.decoded([JournalChange].self).reversed()
    }

    private func show(_ change: JournalChange) {
        if self.api.format == .json {
            let encoder = JSONEncoder()
            encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
            return Output.line(String(decoding: (try? encoder.encode(change)) ?? Data(), as: UTF8.self))
        }
        let author = change.byName.isEmpty ? change.by : change.byName
        // A line end in a name would forge a line.
        Output.line(
            Output.harmless("\(change.localTime)  \(change.sentence)" + (author.isEmpty ? "" : "  (by \(author))")))
    }
}

/// A row of `GET /v1/operator/journal`.
struct JournalChange: Codable {
    var id: UInt64
    var index: UInt64
    var time: String
    var kind: String
    var action: String
    var name: String
    var service: String
    /// Nil from older servers.
    var instance: String?
    var node: String
    var before: String
    var after: String
    var fields: [String]
    var text: String
    var by: String
    var byName: String
    var count: UInt64
    var value: Data?

    private enum CodingKeys: String, CodingKey {
        case id = "ID"
        case index = "Index"
        case time = "Time"
        case kind = "Kind"
        case action = "Action"
        case name = "Name"
        case service = "Service"
        case instance = "ServiceID"
        case node = "Node"
        case before = "Before"
        case after = "After"
        case fields = "Fields"
        case text = "Text"
        case by = "By"
        case byName = "ByName"
        case count = "Count"
        case value = "Value"
    }

    /// In this machine's time zone.
    var localTime: String {
        TimeText.of(self.time.prefix(19) + "Z", format: "%Y-%m-%d %H:%M:%S", isLocal: true) ?? self.time
    }

    var sentence: String {
        if self.count > 1, self.name.isEmpty { return "\(self.count) further changes of the kind \(self.kind)" }
        switch self.kind {
        case "node": return self.nodeSentence
        case "service":
            return "service \(self.serviceAndInstance(self.name)) on \(self.node) \(self.verb)\(self.details)"
        case "check":
            let service = self.serviceAndInstance(self.instance ?? "")
            let owner = self.service.isEmpty ? self.node : "\(service) on \(self.node)"
            let now = self.after.isEmpty ? "deregistered" : self.after
            let was = self.before.isEmpty ? "" : " (was \(self.before))"
            return "check \(self.name) of \(owner): \(now)\(was)"
                + (self.firstLine.isEmpty ? "" : ": \(self.firstLine)")
        case "key":
            if self.count > 1 { return "\(self.count) further keys below \(self.name) deleted" }
            let was = self.value.map { ", it was \(Self.quoted($0))" } ?? ""
            return "key \(self.name) \(self.verb)\(was)"
        case "intention":
            let was = self.before.isEmpty ? "" : " (was \(self.before))"
            return "intention \(self.name) → \(self.service): \(self.after.isEmpty ? "deleted" : self.after)\(was)"
        case "config": return "configuration \(self.name) \(self.verb)"
        case "query": return "prepared query \(self.text.isEmpty ? self.name : self.text) \(self.verb)"
        case "token": return "token \(self.name)\(self.text.isEmpty ? "" : " (\(self.text))") \(self.verb)"
        case "policy", "role": return "\(self.kind) \(self.name) \(self.verb)"
        case "authority": return "the mesh's certificate authority changed"
        case "admission": return self.admissionSentence
        case "restore": return "a backup replaced the state"
        default: return "\(self.kind) \(self.name) \(self.verb)"
        }
    }

    private func serviceAndInstance(_ id: String) -> String {
        id.isEmpty || id == self.service ? self.service : "\(self.service) (\(id))"
    }

    private var verb: String { self.kind == "service" && self.action == "created" ? "registered" : self.action }

    private var nodeSentence: String {
        switch self.action {
        case "lost": "node \(self.name) does not answer"
        case "found": "node \(self.name) answers again"
        case "created": "node \(self.name) registered (\(self.after))"
        case "deleted": "node \(self.name) deregistered"
        default: "node \(self.name) changed\(self.details)"
        }
    }

    private var admissionSentence: String {
        switch self.action {
        case "joined": "node \(self.node) joined with \(self.name == "JWT" ? "a JWT" : "the join token \(self.name)")"
        case "shut-out": "node \(self.node) (\(self.name)) shut out"
        case "let-in": "node \(self.node) (\(self.name)) let in again"
        default: "\(self.name == "all" ? "all join tokens" : "join token \(self.name)") \(self.action)"
        }
    }

    private var details: String {
        var details = self.fields.joined(separator: ", ")
        if self.kind == "service", self.before != self.after {
            let versions = [self.before, self.after].filter { !$0.isEmpty }.joined(separator: " → ")
            details += (details.isEmpty ? "" : ", ") + "version \(versions)"
        }
        return details.isEmpty ? "" : ": \(details)"
    }

    private var firstLine: String { String(self.text.prefix { $0 != "\n" }) }

    private static func quoted(_ value: Data) -> String {
        guard let text = String(validating: value, as: UTF8.self) else { return "\(value.count) bytes" }
        return text.debugDescription
    }
}
