import APIClient
import ArgumentParser
import JSON
import Terminal
import Units

struct ACLToken: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "token", abstract: "Manages tokens: the secrets that requests carry, with their permissions",
        subcommands: [
            ACLTokenClone.self, ACLTokenCreate.self, ACLTokenDelete.self, ACLTokenList.self, ACLTokenRead.self,
            ACLTokenUpdate.self,
        ])
}

/// The flag that names a token by its public id.
struct TokenOptions: ParsableArguments {
    @Option(
        name: [.customLong("id"), .customLong("accessor-id")],
        help: "The token's AccessorID, or its beginning; anonymous is the token of requests without one.")
    var id: String?

    func find(_ client: AccessClient, orElse missing: String) async throws -> String {
        guard let id, !id.isEmpty else { throw CommandFailure(missing) }
        return try await client.id(.token, id: id)
    }
}

struct ACLTokenCreate: AsyncParsableCommand {
    static let configuration = CommandConfiguration(commandName: "create", abstract: "Creates a token")
    @OptionGroup(title: "HTTP API") var api: APIOptions
    @Option(name: .customLong("name"), help: "The token's name.") var name: String?
    @Option(name: .customLong("description"), help: "What the token is for.") var description: String?
    @OptionGroup var options: GrantOptions
    @OptionGroup var roles: RoleOptions
    @Flag(name: .customLong("local"), help: "Valid only in this datacenter.") var local = false
    @Option(name: .customLong("expires-ttl"), help: "How long it is valid, from 1m to 24h.") var lifetime: String?
    @Option(name: .customLong("accessor"), help: "Its AccessorID, a UUID; random by default.") var accessor: String?
    @Option(
        name: .customLong("secret"),
        help: "Its SecretID, a UUID, as text, as @file, or - for standard input; random by default.")
    var secret: String?
    @OptionGroup var shown: MetaOption

    func run() async throws {
        if let lifetime, GoDuration.parse(lifetime) == nil {
            throw CommandFailure(
                "invalid value \"\(lifetime)\" for flag -expires-ttl: write a duration such as 90m or 8h")
        }
        let client = try AccessClient(self.api)
        var grants = try await self.options.grants(client)
        grants.add("Roles", try await client.links(.role, ids: self.roles.ids, names: self.roles.names))
        if grants.isEmpty {
            throw CommandFailure(
                "Cannot create a token without specifying -policy-name, -policy-id, -role-name, -role-id, "
                    + "-service-identity, -node-identity, -templated-policy or -templated-policy-file at least once")
        }
        var token = AccessObject(["Local": .bool(self.local)])
        token.set("Name", self.name)
        token.set("Description", self.description)
        token.set("ExpirationTTL", self.lifetime)
        token.set("AccessorID", self.accessor)
        token.set("SecretID", try self.secret.map { try AccessInput.secret($0, failing: "Error reading the secret") })
        grants.apply(to: &token) { _ in false }
        let answer = try await client.ask(
            .PUT, AccessKind.token.path, body: token, failing: "Failed to create new token")
        try client.show(answer) { AccessPage.token($0, meta: self.shown.meta) }
    }
}

/// The flags of `token update` that add rights to those of the token.
struct AppendOptions: ParsableArguments {
    @Option(name: .customLong("append-policy-id"), help: "A policy to add, by its ID; repeatable.")
    var policyIDs: [String] = []
    @Option(name: .customLong("append-policy-name"), help: "A policy to add, by its name; repeatable.")
    var policyNames: [String] = []
    @Option(name: .customLong("append-role-id"), help: "A role to add, by its ID; repeatable.") var roleIDs: [String] =
        []
    @Option(name: .customLong("append-role-name"), help: "A role to add, by its name; repeatable.")
    var roleNames: [String] = []
    @Option(name: .customLong("append-service-identity"), help: "A service to add; repeatable.")
    var services: [String] = []
    @Option(name: .customLong("append-node-identity"), help: "A node to add; repeatable.") var nodes: [String] = []
    @OptionGroup var template: AppendedTemplateOptions
    @Flag(name: .customLong("merge-policies"), help: "Add -policy-id and -policy-name to the token's policies.")
    var mergesPolicies = false
    @Flag(name: .customLong("merge-roles"), help: "Add -role-id and -role-name to the token's roles.")
    var mergesRoles = false
    @Flag(name: .customLong("merge-service-identities"), help: "Add -service-identity to the token's identities.")
    var mergesServices = false
    @Flag(name: .customLong("merge-node-identities"), help: "Add -node-identity to the token's identities.")
    var mergesNodes = false

    /// - Parameter variables: of the template.
    func grants(_ client: AccessClient, variables: [String]) async throws -> GrantLists {
        var grants = GrantLists()
        grants.add("TemplatedPolicies", try self.template.policies(variables))
        grants.add("Policies", try await client.links(.policy, ids: self.policyIDs, names: self.policyNames))
        grants.add("Roles", try await client.links(.role, ids: self.roleIDs, names: self.roleNames))
        grants.add("ServiceIdentities", try self.services.map(GrantLists.serviceIdentity))
        grants.add("NodeIdentities", try self.nodes.map(GrantLists.nodeIdentity))
        return grants
    }

    /// The fields in which flags of `GrantOptions` add to the token's grants instead of replacing them.
    var merged: Set<String> {
        let flags = [
            ("Policies", self.mergesPolicies), ("Roles", self.mergesRoles), ("ServiceIdentities", self.mergesServices),
            ("NodeIdentities", self.mergesNodes),
        ]
        return Set(flags.filter(\.1).map(\.0))
    }
}

/// The flags of `update` that add templates to a token or a role.
struct AppendedTemplateOptions: ParsableArguments {
    @Option(name: .customLong("append-templated-policy"), help: "A template to add, with -var.") var name: String?
    @Option(
        name: .customLong("append-templated-policy-file"),
        help: .init("A file with templates to add.", valueName: "file"))
    var file: String?

    func policies(_ variables: [String]) throws -> [AccessObject] {
        try TemplateFile.policies(self.name, variables, file: self.file)
    }
}

/// The flags of `update` that replace the templates of a token or a role.
struct ReplacedTemplateOptions: ParsableArguments {
    @Option(name: .customLong("replace-templated-policy"), help: "A template in place of the current ones, with -var.")
    var name: String?
    @Option(
        name: .customLong("replace-templated-policy-file"),
        help: .init("A file with templates in place of the current ones.", valueName: "file"))
    var file: String?

    func policies(_ variables: [String]) throws -> [AccessObject] {
        try TemplateFile.policies(self.name, variables, file: self.file)
    }
}

struct ACLTokenUpdate: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "update", abstract: "Updates a token",
        discussion: """
            -policy-name, -role-name and similar flags replace the token's current list; -append-… adds to it. Fields \
            without a flag are unchanged.
            """)
    @OptionGroup(title: "HTTP API") var api: APIOptions
    @OptionGroup var token: TokenOptions
    @Option(name: .customLong("name"), help: "Its new name.") var name: String?
    @Option(name: .customLong("description"), help: "Its new description.") var description: String?
    @OptionGroup var options: GrantOptions
    @OptionGroup var roles: RoleOptions
    @OptionGroup var appended: AppendOptions
    @OptionGroup var replaced: ReplacedTemplateOptions
    @Flag(name: .customLong("no-merge"), help: "Remove all policies, roles and identities that no flag names.")
    var replaces = false
    @OptionGroup var shown: MetaOption

    func run() async throws {
        let client = try AccessClient(self.api)
        let id = try await self.token.find(
            client, orElse: "Cannot update a token without specifying the -id parameter")
        let variables = self.options.template.variables
        var given = try await self.options.grants(
            client, varIsUsed: (self.appended.template.name ?? self.replaced.name) != nil)
        given.add("TemplatedPolicies", try self.replaced.policies(variables))
        given.add("Roles", try await client.links(.role, ids: self.roles.ids, names: self.roles.names))
        let added = try await self.appended.grants(client, variables: variables)
        let path = AccessKind.token.path(of: id)
        var token = try await client.object(path, failing: "Error when retrieving current token")
        token.set("Description", self.description)
        token.set("Name", self.name)
        let merged = self.appended.merged
        given.apply(to: &token) { field in
            !self.replaces && (merged.contains(field) || (given.lists[field] ?? []).isEmpty)
        }
        added.apply(to: &token) { _ in true }
        let answer = try await client.ask(.PUT, path, body: token, failing: "Failed to update token \(id)")
        try client.show(answer) { AccessPage.token($0, meta: self.shown.meta) }
    }
}

struct ACLTokenClone: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "clone", abstract: "Creates a token with the permissions of another")
    @OptionGroup(title: "HTTP API") var api: APIOptions
    @OptionGroup var token: TokenOptions
    @Option(name: .customLong("description"), help: "What the new token is for; the other's by default.")
    var description: String?
    @OptionGroup var shown: MetaOption

    func run() async throws {
        let client = try AccessClient(self.api)
        let id = try await self.token.find(client, orElse: "Cannot clone a token without specifying the -id parameter")
        var body = AccessObject()
        body.set("Description", self.description)
        let answer = try await client.ask(
            .PUT, AccessKind.token.path(of: id) + "/clone", body: body, failing: "Error cloning token")
        try client.show(answer) { AccessPage.token($0, meta: self.shown.meta) }
    }
}

struct ACLTokenRead: AsyncParsableCommand {
    static let configuration = CommandConfiguration(commandName: "read", abstract: "Shows a token")
    @OptionGroup(title: "HTTP API") var api: APIOptions
    @OptionGroup var token: TokenOptions
    @Flag(name: .customLong("self"), help: "The token that this request carries.") var own = false
    @Flag(name: .customLong("expanded"), help: "Show the rules of all its policies and roles too.") var expanded = false
    @OptionGroup var shown: MetaOption

    func run() async throws {
        let client = try AccessClient(self.api)
        let id = self.own ? "self" : try await self.token.find(client, orElse: "Must specify the -id parameter")
        let answer = try await client.ask(
            .GET, AccessKind.token.path(of: id), query: self.expanded ? [("expanded", "true")] : [],
            failing: self.own ? "Error reading token" : "Error reading token \"\(APIClient.shortened(id))\"")
        try client.show(answer) { AccessPage.token($0, meta: self.shown.meta) }
    }
}

struct ACLTokenDelete: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "delete", abstract: "Deletes a token; requests that carry it are refused")
    @OptionGroup(title: "HTTP API") var api: APIOptions
    @OptionGroup var token: TokenOptions

    func run() async throws {
        let client = try AccessClient(self.api, isDeletion: true)
        let id = try await self.token.find(client, orElse: "Must specify the -id parameter")
        try await client.delete(.token, id)
    }
}

struct ACLTokenList: AsyncParsableCommand {
    static let configuration = CommandConfiguration(commandName: "list", abstract: "Lists all tokens")
    @OptionGroup(title: "HTTP API") var api: APIOptions
    @OptionGroup var shown: MetaOption

    func run() async throws {
        let client = try AccessClient(self.api)
        let answer = try await client.ask(.GET, AccessKind.token.listPath, failing: "Failed to retrieve the token list")
        try client.showAll(answer) { AccessPage.tokens($0, meta: self.shown.meta) }
    }
}
