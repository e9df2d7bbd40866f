import APIAnswers
import APIClient
import ArgumentParser
import Terminal
import Units

struct SessionCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "session", abstract: "Creates, lists, renews and destroys sessions",
        subcommands: [SessionCreate.self, SessionDestroy.self, SessionList.self, SessionRenew.self])
}

struct SessionCreate: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "create", abstract: "Creates a session and prints its id")
    @OptionGroup(title: "HTTP API") var api: APIOptions
    @Option(name: .customLong("name"), help: "A name for the session.") var name = ""
    @Option(name: .customLong("node"), help: "The session's node; the agent's by default.") var node: String?
    @Option(name: .customLong("ttl"), help: "TTL: the session ends if it is not renewed for this time, such as 15s.")
    var ttl: String?
    @Option(name: .customLong("lock-delay"), help: "How long its keys stay locked after its end.")
    var lockDelay: String?
    @Option(name: .customLong("behavior"), help: "What happens to its keys at its end: release or delete.")
    var behavior: String?

    func run() async throws {
        var fields: [String: String] = [:]
        if !self.name.isEmpty { fields["Name"] = self.name }
        fields["Node"] = self.node
        fields["TTL"] = self.ttl
        fields["LockDelay"] = self.lockDelay
        fields["Behavior"] = self.behavior
        let answer = try await self.api.client().demand(
            .PUT, "/v1/session/create", body: try JSONText.body(fields), failing: "Error creating session")
        if self.api.format == .json { return Output.line(answer.text) }
        Output.line(try answer.decoded([String: String].self)["ID"] ?? "")
    }
}

struct SessionList: AsyncParsableCommand {
    static let configuration = CommandConfiguration(commandName: "list", abstract: "Lists sessions")
    @OptionGroup(title: "HTTP API") var api: APIOptions
    @Option(name: .customLong("node"), help: "Only sessions of this node.") var node: String?

    func run() async throws {
        let path =
            self.node.map { "/v1/session/node/" + PercentEncoding.of($0) } ?? "/v1/session/list"
        let answer = try await self.api.client().demand(
            .GET, path, query: Listing.query(self.api, []), failing: "Error listing sessions")
        if self.api.format == .json { return Output.line(answer.text) }
        let rows = try answer.decoded([SessionRow].self).map { row in
            [row.ID, row.Name ?? "", row.Node, row.Behavior ?? "", row.TTL ?? ""]
        }
        if rows.isEmpty { return Output.error("No sessions.") }
        Output.print(table: [["ID", "Name", "Node", "Behavior", "TTL"]] + rows)
    }
}

struct SessionRenew: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "renew", abstract: "Renews a session, so that its TTL starts again")
    @OptionGroup(title: "HTTP API") var api: APIOptions
    @Argument(help: "The session's id.") var id: String

    func run() async throws {
        _ = try await self.api.client().demand(
            .PUT, "/v1/session/renew/" + PercentEncoding.of(self.id),
            failing: "Error renewing session")
        self.api.showDone("Renewed session: \(self.id)")
    }
}

struct SessionDestroy: AsyncParsableCommand {
    static let configuration = CommandConfiguration(commandName: "destroy", abstract: "Destroys a session")
    @OptionGroup(title: "HTTP API") var api: APIOptions
    @Argument(help: "The session's id.") var id: String

    func run() async throws {
        _ = try await self.api.client().demand(
            .PUT, "/v1/session/destroy/" + PercentEncoding.of(self.id),
            failing: "Error destroying session")
        self.api.showDone("Destroyed session: \(self.id)")
    }
}
