import APIAnswers
import APIClient
import ArgumentParser
import Diagnosis
import Terminal
import Units

struct TopCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "top", abstract: "Shows which tokens, nodes and routes cost a node most right now")
    @OptionGroup(title: "HTTP API") var api: APIOptions
    @Option(name: .customLong("limit"), help: "Rows of each table, up to 100.") var limit: Int = 10

    func run() async throws {
        guard (1...100).contains(self.limit) else { throw CommandFailure("-limit must be from 1 to 100") }
        let reply: AgentReply = try await self.api.client().demand(
            .GET, "/v1/agent/top", query: [("limit", "\(self.limit)")], failing: "Error reading the node's load")
        let top: TopAnswer = try reply.decoded(TopAnswer.self)
        if self.api.format == .json { return Output.line(try JSONText.indented(top)) }
        if top.Routes.isEmpty {
            return Output.line("\(Output.harmless(top.Node)) had no requests in the last seconds.")
        }
        Output.line("Load on \(Output.harmless(top.Node)) in the last seconds")
        for (title, rows) in [("Token", top.Tokens), ("Node or address", top.Nodes), ("Route", top.Routes)] {
            Output.line("")
            let table: [[String]] =
                [[title, "CPU", "Requests/s", "Data/s", "Refused/s", "Slowed by"]] + rows.map(Self.cells)
            Output.print(table: rows.allSatisfy(\.SlowedBy.isEmpty) ? table.map { $0.dropLast() } : table)
        }
    }

    private static func cells(_ row: TopAnswer.Row) -> [String] {
        [
            Output.harmless([row.Name, row.Description].filter { !$0.isEmpty }.joined(separator: " "), atMost: 70),
            "\((row.CPU * 1000).rounded() / 10) %", "\(row.Requests)", Words.size(UInt64(exactly: row.Bytes) ?? 0),
            "\(row.Refused)", row.SlowedBy,
        ]
    }
}
