import APIAnswers
import APIClient
import ArgumentParser
import Terminal
import Units

struct InfoCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "info", abstract: "Shows an agent's version and statistics")
    @OptionGroup(title: "HTTP API") var api: APIOptions

    func run() async throws {
        try await self.api.demandOwnDatacenter()
        let answer = try await self.api.client().demand(.GET, "/v1/agent/self", failing: "Error querying agent")
        let stats = try answer.decoded(AgentSelf.self).Stats ?? [:]
        if self.api.format == .json {
            return Output.line(try JSONText.of(stats))
        }
        for (section, values) in stats.sorted(by: { $0.key < $1.key }) {
            Output.line("\(section):")
            for (key, value) in values.sorted(by: { $0.key < $1.key }) { Output.line("\t\(key) = \(value)") }
        }
    }
}

struct LeaveCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "leave", abstract: "Leaves the cluster and stops the agent")
    @OptionGroup(title: "HTTP API") var api: APIOptions

    func run() async throws {
        try await self.api.demandOwnDatacenter()
        _ = try await self.api.client().demand(.PUT, "/v1/agent/leave", failing: "Error leaving")
        self.api.showDone("Graceful leave complete")
    }
}

struct JoinCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "join", abstract: "Connects an agent to another server")
    @OptionGroup(title: "HTTP API") var api: APIOptions
    @Flag(name: .customLong("wan"), help: "Accepted without effect: serai datacenter join links datacenters.") var wan =
        false
    @Argument(help: "Addresses.") var addresses: [String] = []

    func run() async throws {
        if self.addresses.isEmpty { throw CommandFailure("At least one address to join must be specified.") }
        // Such a text may contain secrets, so it is neither sent nor repeated.
        if self.addresses.contains(where: { $0.contains("=") }) {
            throw CommandFailure(
                "Only retry_join in the agent's configuration can ask a cloud provider or a program. Name an address.")
        }
        try await self.api.demandOwnDatacenter()
        let client = try self.api.client()
        if self.wan { Output.error("-wan links no datacenters. Use serai datacenter token and serai datacenter join.") }
        var joined = 0
        for address in self.addresses {
            do {
                _ = try await client.demand(
                    .PUT, "/v1/agent/join/" + PercentEncoding.of(address, keeping: ":"),
                    query: self.wan ? [("wan", "1")] : [], failing: "Error joining address '\(address)'")
                joined += 1
            } catch {
                Output.error("\(error)")
            }
        }
        if joined == 0 { throw CommandFailure("Failed to join any nodes.") }
        self.api.showDone("Successfully joined cluster by contacting \(joined) nodes.")
    }
}

struct ReloadCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "reload", abstract: "Reloads an agent's configuration files")
    @OptionGroup(title: "HTTP API") var api: APIOptions

    func run() async throws {
        try await self.api.demandOwnDatacenter()
        let reply: AgentReply = try await self.api.client().demand(.PUT, "/v1/agent/reload", failing: "Error reloading")
        reply.showWarning()
        let keys: [String] = reply.headers["x-serai-needs-restart"]?.split(separator: ", ").map(String.init) ?? []
        if self.api.format == .json { return Output.line(try JSONText.of(["NeedsRestart": keys])) }
        Output.line("Configuration reload triggered")
        for key in keys { Output.error("Warning: \(key) was changed: restart the agent to apply this") }
    }
}
