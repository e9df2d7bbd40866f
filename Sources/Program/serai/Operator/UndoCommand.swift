import APIClient
import ArgumentParser
import NIOCore
import Terminal
import Undo

struct UndoCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "undo", abstract: "Takes back writes to keys, config entries, intentions, policies and more",
        usage: """
            \(Invocation.programName) undo [flags] INDEX
            \(Invocation.programName) undo [flags] -by TOKEN -since TIME
            \(Invocation.programName) undo [flags] -only KIND:NAME -since TIME
            """,
        discussion: """
            It shows the difference first, and asks at a terminal. A record that was changed later keeps that change. The \
            commands journal, history and kv history show the index of a write. It exits with 2 if a record did not go back.
            """)
    @OptionGroup(title: "HTTP API") var api: APIOptions
    @Option(
        name: .customLong("by"),
        help: .init("The writes of this token: its accessor ID or description.", valueName: "name"))
    var by: String?
    @Option(
        name: .customLong("since"),
        help: .init("The writes since this time: a duration such as 10m, or 2026-01-31T14:00:00Z.", valueName: "time"))
    var since: String?
    @Option(name: .customLong("until"), help: .init("The writes before this time.", valueName: "time")) var until:
        String?
    @Option(
        name: .customLong("only"), help: .init("Only these records. \(UndoText.selectorHelp)", valueName: "kind:name"))
    var selectors: [String] = []
    @Flag(name: .customLong("dry-run"), help: "Show the difference, and change nothing.") var isDryRun: Bool = false
    @Flag(name: .customLong("force"), help: "Don't ask for confirmation.") var isForced: Bool = false
    @Flag(name: .customLong("overwrite"), help: "Also replace later changes of these records.")
    var overwrites: Bool = false
    @Flag(
        name: .customLong("values"),
        help: "Show the values of keys in the difference. This is the default at a terminal.")
    var showsValues: Bool = false
    @Argument(help: .init("The index of one write.", valueName: "index")) var indexes: [String] = []

    func run() async throws {
        let isByTime: Bool = self.since != nil && (self.by != nil || !self.selectors.isEmpty)
        let isByIndex: Bool = self.since == nil && self.by == nil && self.until == nil
        guard self.indexes.count == 1 ? isByIndex : self.indexes.isEmpty && isByTime else {
            throw CommandFailure("Error! Name one INDEX, or -since together with -by or -only")
        }
        let texts: [(String, String?)] = [
            ("at", self.indexes.first), ("by", self.by), ("since", self.since), ("until", self.until),
        ]
        var query: [(String, String?)] = texts.filter { $0.1 != nil } + self.selectors.map { ("only", $0) }
        if self.overwrites { query.append(("overwrite", nil)) }
        if self.showsValues || Question.isTyped && self.api.format != .json { query.append(("values", nil)) }
        let client: APIClient = try self.api.client()
        Progress.show("The server compares the old values")
        let reply: AgentReply = try await client.respond(
            .GET, "/v1/operator/journal/undo", query: query, body: nil, timeout: .minutes(5))
        Progress.show("")
        try reply.demandOldValues(failing: "Error! Nothing was undone")
        let run = UndoRun(
            plan: try reply.decoded(UndoPlan.self), client: client, isJSON: self.api.format == .json,
            verb: "Undid the changes of")
        try await run.carryOut(isDry: self.isDryRun, asks: Question.isTyped && !self.isForced)
    }
}

extension AgentReply {
    func demandOldValues(failing: String) throws {
        try self.demandSuccess(failing: failing)
        self.showWarning()
    }
}
