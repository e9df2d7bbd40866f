import APIClient
import ArgumentParser
import JSON
import Terminal
import Units

struct ACLBindingRule: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "binding-rule", abstract: "Manages binding rules: the permissions that logins get",
        subcommands: [
            ACLBindingRuleCreate.self, ACLBindingRuleDelete.self, ACLBindingRuleList.self, ACLBindingRuleRead.self,
            ACLBindingRuleUpdate.self,
        ])
}

struct BindingRuleOptions: ParsableArguments {
    @Option(name: .customLong("description"), help: "What the rule is for.") var description: String?
    @Option(name: .customLong("bind-type"), help: "service, node, role, policy or templated-policy.") var type: String?
    @Option(
        name: .customLong("bind-name"),
        help: "The name of the service, role and so on; ${value.x} is replaced with the login's value x.")
    var name: String?
    @Option(
        name: .customLong("bind-vars"),
        help: .init("The variable of a templated policy: name=value.", valueName: "variable"))
    var variables: [String] = []
    @Option(name: .customLong("selector"), help: "Which logins the rule is for; all by default.") var selector: String?

    func apply(to rule: inout AccessObject) throws {
        rule.set("Description", self.description)
        rule.set("BindType", self.type)
        rule.set("BindName", self.name)
        rule.set("Selector", self.selector)
        for variable in self.variables {
            let parts = variable.split(separator: "=", maxSplits: 1).map(String.init)
            guard parts.count == 2, parts[0].lowercased() == "name" else {
                throw CommandFailure("invalid value \"\(variable)\" for flag -bind-vars: expected name=value")
            }
            rule.fields["BindVars"] = JSONValue(["Name": .string(parts[1])])
        }
    }

    func demandTarget() throws {
        if self.type?.isEmpty ?? true { throw CommandFailure("Missing required '-bind-type' flag") }
        if self.name?.isEmpty ?? true { throw CommandFailure("Missing required '-bind-name' flag") }
    }
}

struct ACLBindingRuleCreate: AsyncParsableCommand {
    static let configuration = CommandConfiguration(commandName: "create", abstract: "Creates a binding rule")
    @OptionGroup(title: "HTTP API") var api: APIOptions
    @Option(name: .customLong("method"), help: "The auth method whose logins the rule is for.") var method: String?
    @OptionGroup var options: BindingRuleOptions
    @OptionGroup var shown: MetaOption

    func run() async throws {
        guard let method, !method.isEmpty else { throw CommandFailure("Missing required '-method' flag") }
        try self.options.demandTarget()
        var rule = AccessObject(["AuthMethod": .string(method)])
        try self.options.apply(to: &rule)
        let client = try AccessClient(self.api)
        let answer = try await client.ask(
            .PUT, AccessKind.bindingRule.path, body: rule, failing: "Failed to create new binding rule")
        try client.show(answer) { AccessPage.bindingRule($0, meta: self.shown.meta) }
    }
}

struct BindingRuleID: ParsableArguments {
    @Option(name: .customLong("id"), help: "The rule's ID, or its beginning.") var id: String?

    func find(_ client: AccessClient, orElse missing: String) async throws -> String {
        guard let id, !id.isEmpty else { throw CommandFailure(missing) }
        return try await client.id(.bindingRule, id: id)
    }
}

struct ACLBindingRuleUpdate: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "update", abstract: "Updates a binding rule", discussion: "Fields without a flag are unchanged.")
    @OptionGroup(title: "HTTP API") var api: APIOptions
    @OptionGroup var rule: BindingRuleID
    @OptionGroup var options: BindingRuleOptions
    @Flag(name: .customLong("no-merge"), help: "Remove what no flag names.") var replaces = false
    @OptionGroup var shown: MetaOption

    func run() async throws {
        let client = try AccessClient(self.api)
        let id = try await self.rule.find(
            client, orElse: "Cannot update a binding rule without specifying the -id parameter")
        let path = AccessKind.bindingRule.path(of: id)
        var rule = try await client.object(path, failing: "Error when retrieving current binding rule")
        if self.replaces {
            try self.options.demandTarget()
            rule = AccessObject(["AuthMethod": .string(rule["AuthMethod"])])
        }
        try self.options.apply(to: &rule)
        let answer = try await client.ask(.PUT, path, body: rule, failing: "Error updating binding rule \"\(id)\"")
        try client.show(answer) { AccessPage.bindingRule($0, meta: self.shown.meta) }
    }
}

struct ACLBindingRuleRead: AsyncParsableCommand {
    static let configuration = CommandConfiguration(commandName: "read", abstract: "Shows a binding rule")
    @OptionGroup(title: "HTTP API") var api: APIOptions
    @OptionGroup var rule: BindingRuleID
    @OptionGroup var shown: MetaOption

    func run() async throws {
        let client = try AccessClient(self.api)
        let id = try await self.rule.find(client, orElse: "Must specify the -id parameter")
        let answer = try await client.ask(
            .GET, AccessKind.bindingRule.path(of: id), failing: "Error reading binding rule \"\(id)\"")
        try client.show(answer) { AccessPage.bindingRule($0, meta: self.shown.meta) }
    }
}

struct ACLBindingRuleDelete: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "delete", abstract: "Deletes a binding rule; existing tokens keep their permissions")
    @OptionGroup(title: "HTTP API") var api: APIOptions
    @OptionGroup var rule: BindingRuleID

    func run() async throws {
        let client = try AccessClient(self.api, isDeletion: true)
        let id = try await self.rule.find(client, orElse: "Must specify the -id parameter")
        try await client.delete(.bindingRule, id)
    }
}

struct ACLBindingRuleList: AsyncParsableCommand {
    static let configuration = CommandConfiguration(commandName: "list", abstract: "Lists binding rules")
    @OptionGroup(title: "HTTP API") var api: APIOptions
    @Option(name: .customLong("method"), help: "Only those of this auth method.") var method: String?
    @OptionGroup var shown: MetaOption

    func run() async throws {
        let client = try AccessClient(self.api)
        let answer = try await client.ask(
            .GET, AccessKind.bindingRule.listPath, query: self.method.map { [("authmethod", $0)] } ?? [],
            failing: "Failed to retrieve the binding rule list")
        try client.showAll(answer) { AccessPage.bindingRules($0, meta: self.shown.meta) }
    }
}
