import APIClient
import ArgumentParser
import ClusterAPI
import Terminal
import Units

struct DatacenterAccept: AsyncParsableCommand {
    static let configuration: CommandConfiguration = .init(
        commandName: "accept", abstract: "Replaces the shared records here by those of a restored or promoted primary",
        discussion: """
            A secondary holds its copy when the primary has gone back in time, or when another datacenter was promoted. This command \
            shows the tokens, policies, roles and config entries that would come and go, and then lets the copy go on. A former \
            primary becomes a secondary with it. At a terminal, it asks first. It needs operator:write and acl:write.

            Tokens that were revoked here stay so: the primary deletes them first. It also removes the datacenters that were \
            removed here. The command refuses while the primary has a root that was distrusted here.

            Exit status: 0 when the copy is complete, 2 if it is still under way, 1 for an error.
            """)
    @Flag(name: .customLong("dry-run"), help: "Only show the difference.") var isDry: Bool = false
    @Flag(name: .customLong("force"), help: "Don't ask for confirmation.") var isAgreed: Bool = false
    @Flag(name: .customLong("revive-tokens"), help: "Let tokens, roots and datacenters return that were revoked here.")
    var revives: Bool = false
    @OptionGroup(title: "HTTP API") var api: APIOptions

    func run() async throws {
        let client: APIClient = try self.api.client()
        Progress.note("Comparing with the primary.")
        let preview: CopyPreview = try await client.changeLinks(.PUT, "accept", failing: "Error comparing").decoded(
            CopyPreview.self)
        let asks: Bool = !self.isDry && !self.isAgreed && Question.canBeAsked
        if self.api.format != .json || asks {
            self.show(preview)
        } else if self.isDry {
            Output.line(try JSONText.indented(preview))
        }
        if self.isDry { return }
        if asks, !Question.isAgreed("Type yes to accept: ") { throw CommandFailure("Nothing was changed.") }
        let query: String = "?point=" + PercentEncoding.of(preview.point) + (self.revives ? "&revive-tokens" : "")
        let reply: AgentReply = try await client.changeLinks(.PUT, "accept" + query, failing: "Error accepting")
        try reply.decoded([DatacenterStatus].self).showCopy(
            self.api, after: "Accepted", "This datacenter follows \(preview.primary).")
    }

    private func show(_ preview: CopyPreview) {
        let groups: [(title: String, records: CopyPreview.Records)] = [
            ("removed", preview.removed), ("changed", preview.changed), ("added", preview.added),
        ]
        let counts: String = groups.map { "\($0.records.count) \($0.title)" }.joined(separator: ", ")
        Output.line("With the records of \(preview.primary.printable): \(counts).")
        for (title, records) in groups {
            for line in records.lines { Output.line("  \(title): \(line.printable)") }
        }
        guard let revoked = preview.revoked else { return }
        let fate: String = self.revives ? "They work again" : "They are deleted at \(preview.primary.printable), too"
        Output.line("\(revoked.count) of these tokens were revoked here. \(fate).")
        for accessor in revoked.prefix(200) { Output.line("  revoked: token \(accessor.printable)") }
    }
}

struct DatacenterPromote: AsyncParsableCommand {
    static let configuration: CommandConfiguration = .init(
        commandName: "promote", abstract: "Makes this secondary datacenter the primary",
        discussion: """
            Its copy of the tokens and config entries becomes the original, and the mesh gets a new root certificate. Then run \
            serai datacenter accept in each other datacenter. It needs operator:write and acl:write.
            """)
    @Flag(name: .customLong("force"), help: "Promote although the primary is lost, or the copy is held.") var force:
        Bool = false
    @OptionGroup(title: "HTTP API") var api: APIOptions

    func run() async throws {
        Progress.note("Fetching the primary's last changes, and telling it. This takes up to 30 s.")
        let list: [DatacenterStatus] = try await self.api.client().changeLinks(
            .PUT, self.force ? "promote?force" : "promote", failing: "Error promoting"
        ).decoded([DatacenterStatus].self)
        let others: String = list.dropFirst().map(\.name).joined(separator: ", ")
        try list.show(
            self.api,
            after:
                "This datacenter is the primary. Run serai datacenter accept in \(others). For one that is lost, run serai datacenter remove here."
        )
    }
}
