import APIAnswers
import APIClient
import ArgumentParser
import Terminal
import Units

struct ConnectCalls: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "calls", abstract: "Shows who calls whom, and which calls are denied or fail",
        discussion: """
            A call is a request, or a connection to a tcp service. The record has the last 35 days of one datacenter. \
            The lines below the table say what it lacks.
            """)
    @OptionGroup(title: "HTTP API") var api: APIOptions
    @Option(name: .customLong("to"), help: .init("Only the calls to this service.", valueName: "service"))
    var destination: String?
    @Option(name: .customLong("from"), help: .init("Only the calls of this service.", valueName: "service"))
    var source: String?
    @OptionGroup var since: SinceOption
    @Flag(name: .customLong("subsets"), help: "One row for each subset of a destination.") var showsSubsets: Bool =
        false

    func run() async throws {
        let names: [(String, String?)] = [("source", self.source), ("destination", self.destination)].filter {
            $0.1 != nil
        }
        let answer: AgentReply = try await self.api.client().demand(
            .GET, "/v1/connect/calls",
            query: names + [("since", self.since.text)] + (self.showsSubsets ? [("subsets", nil)] : []),
            failing: "Error reading the record of calls")
        if self.api.format == .json { return Output.line(answer.text) }
        let list: CallList = try answer.decoded(CallList.self)
        if list.Pairs.isEmpty {
            Output.line(list.Record.Complete ? "There was no such call." : "No such call is known.")
        } else {
            let head: [String] = ["Source", "Destination", "Open", "Calls", "Denied", "Failed", "Last seen"]
            Output.print(table: [head] + list.Pairs.map(Self.cells))
        }
        for one in list.Failing { Output.line("Failing now: \(one.sentence.printable)") }
        for note in list.Record.Notes { Output.line(note.printable) }
    }

    private static func cells(_ row: CallRow) -> [String] {
        let causes: [String] = row.Failures.sorted { ($1.value, $0.key) < ($0.value, $1.key) }.map {
            row.Failures.count == 1 ? $0.key : "\($0.value) \($0.key)"
        }
        let failed: String = "\(row.Failed)" + (causes.isEmpty ? "" : " (\(causes.joined(separator: ", ")))")
        return [
            row.sourceText, row.destinationText, "\(row.Open)", "\(row.Calls)", "\(row.Denied)", failed,
            row.lastSeenText,
        ]
    }
}
