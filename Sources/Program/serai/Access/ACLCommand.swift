import APIClient
import ArgumentParser
import JSON
import Terminal
import Units

struct ACLCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "acl", abstract: "Manages ACLs: tokens, policies, roles and auth methods",
        subcommands: [
            ACLAuthMethod.self, ACLBindingRule.self, ACLBootstrap.self, ACLDryRun.self, ACLExplain.self,
            ACLPolicy.self, ACLRole.self, ACLSetAgentToken.self, ACLStatus.self, ACLTemplatedPolicy.self, ACLToken.self,
            ACLUnused.self,
        ])
}

/// The flag of all commands that show tokens, policies or roles.
struct MetaOption: ParsableArguments {
    @Flag(name: .customLong("meta"), help: "Show the hash and the indexes too.") var meta = false
}

struct ACLBootstrap: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "bootstrap", abstract: "Bootstraps the ACL system and creates the initial management token",
        discussion:
            "Works once. Keep the SecretID in a safe place, and create a token with fewer permissions for each use.")
    @OptionGroup(title: "HTTP API") var api: APIOptions
    @Argument(help: .init("File with the secret that the token gets, a UUID; - is standard input.", valueName: "file"))
    var files: [String] = []

    func run() async throws {
        if self.files.count > 1 {
            throw CommandFailure("Too many arguments (expected 0 or 1, got \(self.files.count))")
        }
        var body: AccessObject?
        if let file = self.files.first {
            let secret = try AccessInput.secret(file == "-" ? "-" : "@" + file, failing: "Error reading the secret")
            body = AccessObject(["BootstrapSecret": .string(secret)])
        }
        let client = try AccessClient(self.api)
        let answer = try await client.ask(
            .PUT, "/v1/acl/bootstrap", body: body, failing: "Failed ACL bootstrapping")
        try client.show(answer) { AccessPage.token($0, meta: false) }
    }
}

struct ACLSetAgentToken: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "set-agent-token", abstract: "Sets one of the agent's ACL tokens",
        discussion: """
            TYPE is default, agent, recovery, replication, config_file_service_registration or dns. The agent keeps the \
            token until it stops, or permanently with acl { enable_token_persistence = true }.
            """)
    @OptionGroup(title: "HTTP API") var api: APIOptions
    @Argument(
        help: .init("The type, then the secret: text, @file, or - for standard input.", valueName: "type and token"))
    var arguments: [String] = []

    /// The words of the command line, with the names that the agent has for them. The second name is that of agents
    /// before Consul 1.11.
    private static let slots: [String: [String]] = [
        "default": ["default"], "agent": ["agent"], "replication": ["replication"], "dns": ["dns"],
        "recovery": ["agent_recovery", "agent_master"], "agent_recovery": ["agent_recovery", "agent_master"],
        "master": ["agent_master"], "agent_master": ["agent_master"],
        "config_file_service_registration": ["config_file_service_registration"],
    ]

    func run() async throws {
        guard let type = self.arguments.first else { throw CommandFailure("Error! Missing TYPE and TOKEN arguments") }
        guard self.arguments.count > 1 else { throw CommandFailure("Error! Missing TOKEN argument") }
        guard self.arguments.count == 2 else {
            throw CommandFailure("Error! Too many arguments: expected TYPE and TOKEN")
        }
        guard let slots = Self.slots[type] else {
            throw CommandFailure(
                "Unknown token type \(type): expected default, agent, recovery, replication, "
                    + "config_file_service_registration or dns")
        }
        try await self.api.demandOwnDatacenter()
        let failing = "Failed to set ACL token \"\(type)\""
        let body = AccessObject(["Token": .string(try AccessInput.secret(self.arguments[1], failing: failing))])
        let client = try AccessClient(self.api)
        var answer = try await client.send(.PUT, Self.path(slots[0]), body: body)
        if answer.status == 404, slots.count > 1 {
            answer = try await client.send(.PUT, Self.path(slots[1]), body: body)
        }
        _ = try client.demand(answer, failing: failing)
        client.showDone("ACL token \"\(type)\" set successfully")
    }

    private static func path(_ slot: String) -> String { "/v1/agent/token/" + slot }
}
