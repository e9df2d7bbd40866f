import APIAnswers
import APIClient
import ArgumentParser
import JSON
import Pattern
import Terminal
import Units

struct MembersCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(commandName: "members", abstract: "Lists the cluster's members")
    @OptionGroup(title: "HTTP API") var api: APIOptions
    @Flag(name: .customLong("detailed"), help: "Show each member's tags.") var detailed = false
    @Flag(name: .customLong("wan"), help: "The servers of all datacenters.") var wan = false
    @Option(name: .customLong("status"), help: "Only members whose status matches this regular expression.")
    var status = ".*"
    @Option(name: .customLong("segment"), help: .hidden) var segment = ""
    @Option(name: .customLong("filter"), help: "Only what matches this expression.") var filter: String?

    func run() async throws {
        guard let pattern = try? Pattern(self.status) else {
            throw CommandFailure("Failed to compile status regexp: \(self.status)")
        }
        var query: [(String, String?)] = self.wan ? [("wan", "1")] : []
        if !self.segment.isEmpty {
            throw CommandFailure("Error retrieving members: network segments belong to Consul's enterprise edition")
        }
        if let filter { query.append(("filter", filter)) }
        try await self.api.demandOwnDatacenter()
        let answer = try await self.api.listingClient().demand(
            .GET, "/v1/agent/members", query: query, failing: "Error retrieving members")
        let members = try answer.decoded([MemberRow].self).filter { pattern.matches(in: $0.statusText) }
        if members.isEmpty, self.api.format == .json { Output.line("[]") }
        // Consul exits with 2 when no member matches.
        if members.isEmpty { throw CommandFailure("", code: 2) }
        if self.api.format == .json { return try self.printJSON(answer, Set(members.map(\.Name))) }
        let sorted = members.sorted { (!$0.isServer ? 1 : 0, $0.Name) < (!$1.isServer ? 1 : 0, $1.Name) }
        if self.detailed {
            let rows = sorted.map { member in
                [
                    member.Name, member.place, member.statusText,
                    Listing.pairs(member.shownTags).replacing(", ", with: ","),
                ]
            }
            return Output.print(table: [["Node", "Address", "Status", "Tags"]] + rows)
        }
        let rows = sorted.map { member in
            [
                member.Name, member.place, member.statusText, member.isServer ? "server" : "client",
                String((member.Tags["build"] ?? "").prefix { $0 != ":" }), "\(member.ProtocolCur ?? 2)",
                member.Tags["dc"] ?? "", member.segment, member.Tags[SeraiVersion.memberTag] ?? "unknown",
            ]
        }
        let table: [[String]] =
            [["Node", "Address", "Status", "Type", "Build", "Protocol", "DC", "Segment", "Serai"]] + rows
        // Scripts that call `consul` get its columns and no more.
        Output.print(table: Version.isConsul ? table.map { $0.dropLast() } : table)
    }

    /// Prints only the selected members, exactly as the API returned them.
    private func printJSON(_ answer: AgentReply, _ names: Set<String>) throws {
        let shown = try answer.decoded([JSONValue].self).filter { names.contains($0.fields["Name"]?.text ?? "") }
        Output.line(try JSONText.indented(shown))
    }
}

extension MemberRow {
    /// The numbers are Serf's.
    fileprivate var statusText: String { [1: "alive", 2: "leaving", 3: "left", 4: "failed"][self.Status] ?? "none" }
    fileprivate var isServer: Bool { self.Tags["role"] == "consul" }
    fileprivate var place: String { (self.Addr.contains(":") ? "[\(self.Addr)]" : self.Addr) + ":\(self.Port)" }
    fileprivate var shownTags: [String: String] { self.Tags.dictionary.merging(["segment": self.segment]) { $1 } }

    fileprivate var segment: String {
        if let segment = self.Tags["segment"], !segment.isEmpty { return segment }
        return self.isServer ? "<all>" : "<default>"
    }
}
