import APIClient
import ArgumentParser
import Terminal
import Undo
import Units

struct HistoryCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "history", abstract: "Shows or erases the earlier versions of records",
        usage: "\(Invocation.programName) history [flags] KIND:NAME...",
        discussion: "For example: \(Invocation.programName) history intention:api config:service-defaults/web")
    @OptionGroup(title: "HTTP API") var api: APIOptions
    @OptionGroup var options: HistoryOptions
    @Argument(help: .init("The records. \(UndoText.selectorHelp)", valueName: "kind:name")) var selectors: [String] = []

    func run() async throws {
        if self.selectors.isEmpty { throw CommandFailure("Error! Missing KIND:NAME argument, such as intention:api") }
        try await self.options.run(self.selectors.map { ("of", $0) }, self.api)
    }
}

struct KVHistory: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "history", abstract: "Shows the versions of a key: when, by whom, and what changed")
    @OptionGroup(title: "HTTP API") var api: APIOptions
    @OptionGroup var options: HistoryOptions
    @Flag(name: .customLong("recurse"), help: "All keys with this prefix.") var recurse: Bool = false
    @Argument(help: .init("Key or prefix.", valueName: "key")) var arguments: [String] = []

    func run() async throws {
        let written: String = try KVPath.one(self.arguments, what: "KEY", emptyAllowed: false)
        let key: String = KVPath.name(of: written)
        if key.isEmpty, !self.recurse { throw CommandFailure("Error! Missing KEY argument") }
        try await self.options.run([self.recurse ? ("of", "key:\(key)*") : ("key", key)], self.api)
    }
}

struct HistoryOptions: ParsableArguments {
    @Option(
        name: .customLong("limit"),
        help: .init("At most the newest so many changes; 20 by default.", valueName: "count"))
    var limit: UInt?
    @Option(name: .customLong("before"), help: .init("Only changes before this index.", valueName: "index"))
    var before: UInt64?
    @Flag(name: .customLong("erase"), help: "Erase the old values on all servers. They can't be undone afterwards.")
    var erases: Bool = false
    @Flag(name: .customLong("force"), help: "With -erase, don't ask for confirmation.") var isForced: Bool = false

    static let path: String = "/v1/operator/journal/history"

    func run(_ records: [(String, String?)], _ api: APIOptions) async throws {
        if self.erases { return try await self.erase(records, api) }
        var query: [(String, String?)] = records + [("limit", "\(self.limit ?? 20)")]
        if let before { query.append(("before", "\(before)")) }
        let reply: AgentReply = try await api.client().send(.GET, Self.path, query: query)
        try reply.demandOldValues(failing: "Error reading the history")
        let history: RecordHistory = try reply.decoded(RecordHistory.self)
        if api.format == .json { return Output.line(try JSONText.of(history)) }
        if history.Changes.isEmpty { Output.error("The journal has no changes of this that your token may read.") }
        for change in history.Changes.reversed() { Output.line(Self.text(change)) }
        if history.More, let oldest = history.Changes.last {
            Output.error("There are more. Raise -limit, or go on with the earlier writes: -before \(oldest.Index).")
        } else if let missing = history.Missing {
            Output.error(
                "Changes until \(UndoText.localTime(missing.Until)) may be missing: \(Output.harmless(missing.Reason))."
            )
        }
    }

    private func erase(_ records: [(String, String?)], _ api: APIOptions) async throws {
        guard self.limit == nil, self.before == nil else {
            throw CommandFailure("Error! -erase takes all old values of a record: leave -limit and -before out")
        }
        let names: String = Output.harmless(records.compactMap(\.1).joined(separator: ", "))
        if Question.isTyped, !self.isForced,
            !Question.isAgreed("Erase the old values of \(names) for good? Only \"yes\" goes on: ")
        {
            throw CommandFailure("Nothing was erased. -force erases without confirmation.")
        }
        let client = try api.client()
        var reply: AgentReply = try await client.send(.DELETE, Self.path, query: records)
        let (hasMatched, isOrdered): (Bool, Bool) = (reply.text == "true", reply.status == 200)
        // Each request waits for 4 s.
        for _ in 0..<150 where reply.headers["x-serai-unfinished"] == "working" {
            reply = try await client.send(.DELETE, Self.path, query: records + [("confirm", nil)])
        }
        try reply.demandOldValues(
            failing: isOrdered ? "Error! The erasure is not confirmed" : "Error! Nothing was erased")
        if let state = reply.headers["x-serai-unfinished"] {
            let next: String = state == "repeat" ? "Repeat it later" : "The servers go on with it by themselves"
            throw CommandFailure("Error! The erasure is not complete. \(next)")
        }
        guard hasMatched else {
            throw CommandFailure(
                "Error! The journal has no old values of \(names). For all keys with a prefix, use kv history -recurse")
        }
        api.showDone(
            "Erased the old values of \(names). The present values stay. Backups that you have saved are unchanged.")
    }

    private static func text(_ change: RecordHistory.Change) -> String {
        let author: String = change.ByName.isEmpty ? change.By : change.ByName
        let head: String =
            "\(UndoText.localTime(change.Time))  \(change.Index)  \(change.Kind.rawValue) \(change.Name) \(change.Action)"
            + (author.isEmpty ? "" : "  (by \(author))")
        var lines: [String] =
            change.Erased ? ["(erased)"] : UndoText.difference(self.text(change.Before), self.text(change.After))
        let flags: [UInt64] = [change.Before?.Flags ?? 0, change.After?.Flags ?? 0]
        if flags != [0, 0] {
            let isChanged: Bool = change.Action == "changed" && flags[0] != flags[1]
            lines.append(isChanged ? "flags \(flags[0]) → \(flags[1])" : "flags \(flags.max() ?? 0)")
        }
        return ([head] + lines.map { "  " + $0 }).map { Output.harmless($0) }.joined(separator: "\n")
    }

    private static func text(_ version: RecordHistory.Version?) -> String? {
        guard let version else { return nil }
        if let text = version.Text { return text }
        guard let bytes = version.Value.flatMap({ try? Base64.decode($0) }) else {
            return "(\(version.Size ?? 0) bytes that are not at hand)"
        }
        return String(validating: bytes, as: UTF8.self) ?? "(\(bytes.count) bytes that are no text)"
    }
}
