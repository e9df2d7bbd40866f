import APIAnswers
import APIClient
import ArgumentParser
import Diagnosis
import Terminal
import Units

struct TopCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "top", abstract: "Shows which tokens, nodes and routes cause the most load on a node")
    @OptionGroup(title: "HTTP API") var api: APIOptions
    @Option(name: .customLong("limit"), help: "Rows of each table, up to 100.") var limit: Int = 10

    func run() async throws {
        guard (1...100).contains(self.limit) else { throw CommandFailure("-limit must be from 1 to 100") }
        try await self.api.demandOwnDatacenter()
        let reply: AgentReply = try await self.api.client().demand(
            .GET, "/v1/agent/top", query: [("limit", "\(self.limit)")], failing: "Error reading the node's load")
        let top: TopAnswer = try reply.decoded(TopAnswer.self)
        if self.api.format == .json { return Output.line(try JSONText.indented(top)) }
        // This request is open, too.
        if top.Routes.isEmpty, top.Tokens.reduce(0, { $0 + ($1.Open ?? 0) + ($1.Memory ?? 0) }) <= 1 {
            return Output.line("\(Output.harmless(top.Node)) had no requests in the last seconds.")
        }
        Output.line("Load on \(Output.harmless(top.Node)) in the last seconds")
        for (title, rows) in [("Token", top.Tokens), ("Node or address", top.Nodes), ("Route", top.Routes)]
        where !rows.isEmpty {
            Output.line("")
            let titles: [String] = [title, "CPU", "Requests/s", "Data/s", "Refused/s", "Open", "Memory", "Slowed by"]
            let cells: [[String]] = rows.map(Self.cells)
            let last: Int = titles.indices.last { column in cells.contains { !$0[column].isEmpty } } ?? 0
            Output.print(table: ([titles] + cells).map { Array($0[...last]) })
        }
    }

    private static func cells(_ row: TopAnswer.Row) -> [String] {
        [
            Output.harmless([row.Name, row.Description].filter { !$0.isEmpty }.joined(separator: " "), atMost: 70),
            "\((row.CPU * 1000).rounded() / 10) %", "\(row.Requests)", Words.size(UInt64(exactly: row.Bytes) ?? 0),
            "\(row.Refused)", row.Open.map { "\($0)" } ?? "", row.Memory.map { Words.size(UInt64(clamping: $0)) } ?? "",
            row.SlowedBy,
        ]
    }
}
