import APIClient
import ArgumentParser
import JSON
import Terminal
import Units

struct ACLRole: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "role", abstract: "Manages roles: policies that several tokens share",
        subcommands: [ACLRoleCreate.self, ACLRoleDelete.self, ACLRoleList.self, ACLRoleRead.self, ACLRoleUpdate.self])
}

struct ACLRoleCreate: AsyncParsableCommand {
    static let configuration = CommandConfiguration(commandName: "create", abstract: "Creates a role")
    @OptionGroup(title: "HTTP API") var api: APIOptions
    @Option(name: .customLong("name"), help: "The role's name.") var name: String?
    @Option(name: .customLong("description"), help: "What the role is for.") var description: String?
    @OptionGroup var options: GrantOptions
    @OptionGroup var shown: MetaOption

    func run() async throws {
        guard let name, !name.isEmpty else { throw CommandFailure("Missing required '-name' flag") }
        let client = try AccessClient(self.api)
        let grants = try await self.options.grants(client)
        if grants.isEmpty {
            throw CommandFailure(
                "Cannot create a role without specifying -policy-name, -policy-id, -service-identity, -node-identity, "
                    + "-templated-policy or -templated-policy-file at least once")
        }
        var role = AccessObject(["Name": .string(name)])
        role.set("Description", self.description)
        grants.apply(to: &role) { _ in false }
        let answer = try await client.ask(.PUT, AccessKind.role.path, body: role, failing: "Failed to create new role")
        try client.show(answer) { AccessPage.role($0, meta: self.shown.meta) }
    }
}

struct ACLRoleUpdate: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "update", abstract: "Updates a role",
        discussion: "Adds the given policies and identities to the role.")
    @OptionGroup(title: "HTTP API") var api: APIOptions
    @Option(name: .customLong("id"), help: "The role's ID, or its beginning.") var id: String?
    @Option(name: .customLong("name"), help: "Its new name.") var name: String?
    @Option(name: .customLong("description"), help: "Its new description.") var description: String?
    @OptionGroup var options: GrantOptions
    @OptionGroup var appended: AppendedTemplateOptions
    @OptionGroup var replaced: ReplacedTemplateOptions
    @Flag(name: .customLong("no-merge"), help: "Remove what no flag names.") var replaces = false
    @OptionGroup var shown: MetaOption

    func run() async throws {
        guard let given = self.id, !given.isEmpty else {
            throw CommandFailure("Cannot update a role without specifying the -id parameter")
        }
        let client = try AccessClient(self.api)
        let id = try await client.id(.role, id: given)
        let path = AccessKind.role.path(of: id)
        var grants: GrantLists = try await self.options.grants(
            client, varIsUsed: (self.appended.name ?? self.replaced.name) != nil)
        let variables: [String] = self.options.template.variables
        let replacing: [AccessObject] = try self.replaced.policies(variables)
        grants.add("TemplatedPolicies", try replacing + self.appended.policies(variables))
        var role = AccessObject(["ID": .string(id)])
        if !self.replaces { role = try await client.object(path, failing: "Error when retrieving current role") }
        role.set("Name", self.name)
        role.set("Description", self.description)
        grants.apply(to: &role) { !self.replaces && ($0 != "TemplatedPolicies" || replacing.isEmpty) }
        let answer = try await client.ask(.PUT, path, body: role, failing: "Error updating role \"\(id)\"")
        try client.show(answer) { AccessPage.role($0, meta: self.shown.meta) }
    }
}

struct ACLRoleRead: AsyncParsableCommand {
    static let configuration = CommandConfiguration(commandName: "read", abstract: "Shows a role")
    @OptionGroup(title: "HTTP API") var api: APIOptions
    @OptionGroup var object: ObjectOptions
    @OptionGroup var shown: MetaOption

    func run() async throws {
        let client = try AccessClient(self.api)
        let id = try await client.id(.role, self.object)
        let answer = try await client.ask(.GET, AccessKind.role.path(of: id), failing: "Error reading role \"\(id)\"")
        try client.show(answer) { AccessPage.role($0, meta: self.shown.meta) }
    }
}

struct ACLRoleDelete: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "delete", abstract: "Deletes a role; tokens lose its permissions")
    @OptionGroup(title: "HTTP API") var api: APIOptions
    @OptionGroup var object: ObjectOptions

    func run() async throws {
        let client = try AccessClient(self.api, isDeletion: true)
        try await client.delete(.role, try await client.id(.role, self.object))
    }
}

struct ACLRoleList: AsyncParsableCommand {
    static let configuration = CommandConfiguration(commandName: "list", abstract: "Lists all roles")
    @OptionGroup(title: "HTTP API") var api: APIOptions
    @OptionGroup var shown: MetaOption

    func run() async throws {
        let client = try AccessClient(self.api)
        let answer = try await client.ask(.GET, AccessKind.role.listPath, failing: "Failed to retrieve the role list")
        try client.showAll(answer) { AccessPage.roles($0, meta: self.shown.meta) }
    }
}
