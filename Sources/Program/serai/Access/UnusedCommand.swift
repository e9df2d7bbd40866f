import APIClient
import ArgumentParser
import JSON
import Terminal
import Units

struct ACLUnused: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "unused", abstract: "Lists tokens that nobody uses",
        discussion: "The servers remember the hour in which each token was used for the last time.")
    @OptionGroup(title: "HTTP API") var api: APIOptions
    @Option(name: .customLong("days"), help: .init("Tokens without a use in so many days.", valueName: "number"))
    var days: UInt = 90

    func run() async throws {
        let client = try AccessClient(self.api)
        let answer = try await client.ask(
            .GET, "/v1/internal/acl/unused", query: [("days", "\(self.days)")],
            failing: "Error reading when tokens were used")
        try client.show(answer) { Self.text($0, days: self.days) }
    }

    public static func text(_ answer: AccessObject, days: UInt) -> String {
        let tokens = answer.list("Tokens")
        var text =
            tokens.isEmpty
            ? "Every token was used in the last \(days) days, or is newer."
            : Output.table(
                [["AccessorID", "Last use", "Created", "Description"]]
                    + tokens.map { token in
                        [
                            token["AccessorID"], token["LastUse"].isEmpty ? "never" : token["LastUse"],
                            token["CreateTime"], token["Description"].printable,
                        ]
                    })
        if answer.fields["IsComplete"] == .bool(true) { return text }
        text += "\n\nSome of these tokens may be in use. Uses are known since \(answer["RecordedSince"])"
        let missing = answer.texts("MissingServers") + answer.texts("SilentNodes")
        return text + (missing.isEmpty ? "." : ", but not from \(missing.prefix(10).joined(separator: ", ")).")
    }
}
