import APIClient
import ArgumentParser
import JSON
import Terminal
import Units

struct ACLPolicy: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "policy", abstract: "Manages policies: named lists of rules",
        subcommands: [
            ACLPolicyCreate.self, ACLPolicyDelete.self, ACLPolicyList.self, ACLPolicyRead.self, ACLPolicyUpdate.self,
        ])
}

/// The flags that describe a policy. Nil is a flag that was not given.
struct PolicyOptions: ParsableArguments {
    @Option(name: .customLong("description"), help: "What the policy is for.") var description: String?
    @Option(
        name: .customLong("rules"),
        help: "The rules, as text, as @file, or - for standard input: key_prefix \"app/\" { policy = \"read\" }.")
    var rules: String?
    @Option(name: .customLong("valid-datacenter"), help: "A datacenter where it holds; repeatable. All by default.")
    var datacenters: [String] = []

    func apply(to policy: inout AccessObject) throws {
        policy.set("Description", self.description)
        policy.set("Rules", try self.rules.map { try AccessInput.text($0, failing: "Error loading rules") })
        if !self.datacenters.isEmpty {
            policy.fields["Datacenters"] = .array(self.datacenters.map(JSONValue.string))
        }
    }
}

/// The flags that name a policy or a role.
struct ObjectOptions: ParsableArguments {
    @Option(name: .customLong("id"), help: "The ID, or its beginning.") var id: String?
    @Option(name: .customLong("name"), help: "The name.") var name: String?

    var isEmpty: Bool { (self.id ?? "").isEmpty && (self.name ?? "").isEmpty }
}

struct ACLPolicyCreate: AsyncParsableCommand {
    static let configuration = CommandConfiguration(commandName: "create", abstract: "Creates a policy")
    @OptionGroup(title: "HTTP API") var api: APIOptions
    @Option(name: .customLong("name"), help: "The policy's name.") var name: String?
    @OptionGroup var options: PolicyOptions
    @OptionGroup var shown: MetaOption

    func run() async throws {
        guard let name, !name.isEmpty else { throw CommandFailure("Missing required '-name' flag") }
        var policy = AccessObject(["Name": .string(name)])
        try self.options.apply(to: &policy)
        let client = try AccessClient(self.api)
        let answer = try await client.ask(
            .PUT, AccessKind.policy.path, body: policy, failing: "Failed to create new policy")
        try client.show(answer) { AccessPage.policy($0, meta: self.shown.meta) }
    }
}

struct ACLPolicyUpdate: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "update", abstract: "Updates a policy", discussion: "Fields without a flag are unchanged.")
    @OptionGroup(title: "HTTP API") var api: APIOptions
    @OptionGroup var object: ObjectOptions
    @OptionGroup var options: PolicyOptions
    @Flag(name: .customLong("no-merge"), help: "Remove what no flag names.") var replaces = false
    @OptionGroup var shown: MetaOption

    func run() async throws {
        let client = try AccessClient(self.api)
        let id = try await client.id(.policy, self.object, renames: true)
        let path = AccessKind.policy.path(of: id)
        var policy = AccessObject(["ID": .string(id)])
        if !self.replaces { policy = try await client.object(path, failing: "Error reading policy \"\(id)\"") }
        policy.set("Name", self.object.name)
        try self.options.apply(to: &policy)
        let answer = try await client.ask(.PUT, path, body: policy, failing: "Error updating policy \"\(id)\"")
        try client.show(answer) { AccessPage.policy($0, meta: self.shown.meta) }
    }
}

struct ACLPolicyRead: AsyncParsableCommand {
    static let configuration = CommandConfiguration(commandName: "read", abstract: "Shows a policy with its rules")
    @OptionGroup(title: "HTTP API") var api: APIOptions
    @OptionGroup var object: ObjectOptions
    @OptionGroup var shown: MetaOption

    func run() async throws {
        let client = try AccessClient(self.api)
        let id = try await client.id(.policy, self.object)
        let answer = try await client.ask(
            .GET, AccessKind.policy.path(of: id), failing: "Error reading policy \"\(id)\"")
        try client.show(answer) { AccessPage.policy($0, meta: self.shown.meta) }
    }
}

struct ACLPolicyDelete: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "delete", abstract: "Deletes a policy; tokens and roles lose its permissions")
    @OptionGroup(title: "HTTP API") var api: APIOptions
    @OptionGroup var object: ObjectOptions

    func run() async throws {
        let client = try AccessClient(self.api, isDeletion: true)
        try await client.delete(.policy, try await client.id(.policy, self.object))
    }
}

struct ACLPolicyList: AsyncParsableCommand {
    static let configuration = CommandConfiguration(commandName: "list", abstract: "Lists all policies")
    @OptionGroup(title: "HTTP API") var api: APIOptions
    @OptionGroup var shown: MetaOption

    func run() async throws {
        let client = try AccessClient(self.api)
        let answer = try await client.ask(
            .GET, AccessKind.policy.listPath, failing: "Failed to retrieve the policy list")
        try client.showAll(answer) { AccessPage.policies($0, meta: self.shown.meta) }
    }
}
