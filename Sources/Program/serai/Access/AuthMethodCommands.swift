import APIClient
import ArgumentParser
import JSON
import Terminal
import Units

struct ACLAuthMethod: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "auth-method", abstract: "Manages auth methods: where people and programs log in from",
        subcommands: [
            ACLAuthMethodCreate.self, ACLAuthMethodDelete.self, ACLAuthMethodList.self, ACLAuthMethodRead.self,
            ACLAuthMethodUpdate.self,
        ])
}

private enum AuthMethodPath {
    static let one = "/v1/acl/auth-method"
    static let all = one + "s"
    static func of(_ name: String) -> String { self.one + "/" + PercentEncoding.of(name) }
}

/// The settings that `create` and `update` have in common.
struct AuthMethodOptions: ParsableArguments {
    @Option(name: .customLong("display-name"), help: "The name that people see.") var displayName: String?
    @Option(name: .customLong("description"), help: "What the method is for.") var description: String?
    @Option(
        name: .customLong("max-token-ttl"),
        help: "How long its tokens live, from 1m to 24h; without it, they don't end.")
    var lifetime: String?
    @Option(name: .customLong("token-locality"), help: "local (the default) or global.") var locality: String?
    @Option(
        name: .customLong("token-name-format"),
        help: "The name of its tokens, such as ${auth_method_name}-${value.user}.")
    var nameFormat: String?
    @Option(name: .customLong("max-tokens"), help: "How many tokens it may have at the same time; 100000 by default.")
    var mostTokens: UInt32?
    @Option(
        name: .customLong("config"),
        help: .init("The settings of the type as JSON: text, @file, or - for standard input.", valueName: "json"))
    var config: String?
    @Option(name: .customLong("kubernetes-host"), help: "The URL of the Kubernetes API.") var host: String?
    @Option(
        name: .customLong("kubernetes-ca-cert"),
        help: "The CA of the Kubernetes API in PEM: text, @file, or - for standard input.")
    var authority: String?
    @Option(
        name: .customLong("kubernetes-service-account-jwt"),
        help: "The token of the service account that may review tokens: text, @file, or - for standard input.")
    var reviewer: String?

    func apply(to method: inout AccessObject) throws {
        method.set("DisplayName", self.displayName)
        method.set("Description", self.description)
        if let lifetime {
            if GoDuration.parse(lifetime) == nil {
                throw CommandFailure(
                    "invalid value \"\(lifetime)\" for flag -max-token-ttl: write a duration such as 90m or 8h")
            }
            method["MaxTokenTTL"] = lifetime
        }
        method.set("TokenLocality", self.locality)
        method.set("TokenNameFormat", self.nameFormat)
        if let mostTokens { method.fields["MaxTokens"] = .number(String(mostTokens)) }
        if let config { method.fields["Config"] = try Self.parsed(config) }
        var settings = AccessObject(method.fields["Config"] ?? .null)
        settings.set("Host", self.host)
        settings.set("CACert", try self.authority.map { try Self.text($0, of: "kubernetes-ca-cert") })
        settings.set(
            "ServiceAccountJWT",
            try self.reviewer.map { try Self.text($0, of: "kubernetes-service-account-jwt").trimmed })
        if !settings.fields.isEmpty { method.fields["Config"] = JSONValue(settings.fields) }
    }

    private static func text(_ argument: String, of flag: String) throws -> String {
        try AccessInput.text(argument, failing: "Invalid '-\(flag)' value")
    }

    private static func parsed(_ argument: String) throws -> JSONValue {
        let text = try AccessInput.text(argument, failing: "Error loading configuration file")
        do throws(JSONError) { return try JSONValue.parse(text) } catch {
            throw CommandFailure("Error parsing JSON for auth method config: \(error.text)")
        }
    }
}

struct ACLAuthMethodCreate: AsyncParsableCommand {
    static let configuration = CommandConfiguration(commandName: "create", abstract: "Creates an auth method")
    @OptionGroup(title: "HTTP API") var api: APIOptions
    @Option(name: .customLong("name"), help: "Its name.") var name: String?
    @Option(name: .customLong("type"), help: "jwt, oidc or kubernetes.") var type: String?
    @OptionGroup var options: AuthMethodOptions
    @OptionGroup var shown: MetaOption

    func run() async throws {
        guard let type, !type.isEmpty else { throw CommandFailure("Missing required '-type' flag") }
        guard let name, !name.isEmpty else { throw CommandFailure("Missing required '-name' flag") }
        if type == "kubernetes", self.options.config == nil {
            for (flag, value) in [
                ("kubernetes-host", self.options.host), ("kubernetes-ca-cert", self.options.authority),
                ("kubernetes-service-account-jwt", self.options.reviewer),
            ] where value?.isEmpty ?? true {
                throw CommandFailure("Missing required '-\(flag)' flag")
            }
        }
        var method = AccessObject(["Name": .string(name), "Type": .string(type)])
        try self.options.apply(to: &method)
        let client = try AccessClient(self.api)
        let answer = try await client.ask(
            .PUT, AuthMethodPath.one, body: method, failing: "Failed to create new auth method")
        try client.show(answer) { AccessPage.authMethod($0, meta: self.shown.meta) }
    }
}

struct ACLAuthMethodUpdate: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "update", abstract: "Updates an auth method",
        discussion: "Fields without a flag are unchanged. -config replaces all settings of the type.")
    @OptionGroup(title: "HTTP API") var api: APIOptions
    @Option(name: .customLong("name"), help: "The method's name.") var name: String?
    @OptionGroup var options: AuthMethodOptions
    @Flag(name: .customLong("no-merge"), help: "Remove what no flag names.") var replaces = false
    @OptionGroup var shown: MetaOption

    func run() async throws {
        guard let name, !name.isEmpty else {
            throw CommandFailure("Cannot update an auth method without specifying the -name parameter")
        }
        let client = try AccessClient(self.api)
        let path = AuthMethodPath.of(name)
        var method = try await client.object(path, failing: "Error when retrieving current auth method")
        if self.replaces { method = AccessObject(["Name": .string(method["Name"]), "Type": .string(method["Type"])]) }
        try self.options.apply(to: &method)
        let answer = try await client.ask(.PUT, path, body: method, failing: "Error updating auth method \"\(name)\"")
        try client.show(answer) { AccessPage.authMethod($0, meta: self.shown.meta) }
    }
}

struct ACLAuthMethodRead: AsyncParsableCommand {
    static let configuration = CommandConfiguration(commandName: "read", abstract: "Shows an auth method")
    @OptionGroup(title: "HTTP API") var api: APIOptions
    @Option(name: .customLong("name"), help: "The method's name.") var name: String?
    @OptionGroup var shown: MetaOption

    func run() async throws {
        guard let name, !name.isEmpty else { throw CommandFailure("Must specify the -name parameter") }
        let client = try AccessClient(self.api)
        let answer = try await client.ask(
            .GET, AuthMethodPath.of(name), failing: "Error reading auth method \"\(name)\"")
        try client.show(answer) { AccessPage.authMethod($0, meta: self.shown.meta) }
    }
}

struct ACLAuthMethodDelete: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "delete", abstract: "Deletes an auth method, its binding rules and all tokens that it issued")
    @OptionGroup(title: "HTTP API") var api: APIOptions
    @Option(name: .customLong("name"), help: "The method's name.") var name: String?
    @Flag(name: .customLong("keep-tokens"), help: "Deletes it although global tokens with its name stay valid.")
    var keepsTokens: Bool = false

    func run() async throws {
        guard let name, !name.isEmpty else { throw CommandFailure("Must specify the -name parameter") }
        let client = try AccessClient(self.api)
        let isMissing: Bool = try await client.lacks(AuthMethodPath.of(name))
        _ = try await client.ask(
            .DELETE, AuthMethodPath.of(name), query: self.keepsTokens ? [("tokens", "keep")] : [],
            failing: "Error deleting auth method \"\(name)\"")
        if isMissing { return client.showNothingDeleted("No auth method has the name \(name)") }
        client.showDone("Auth method \"\(name)\" deleted successfully")
    }
}

struct ACLAuthMethodList: AsyncParsableCommand {
    static let configuration = CommandConfiguration(commandName: "list", abstract: "Lists all auth methods")
    @OptionGroup(title: "HTTP API") var api: APIOptions
    @OptionGroup var shown: MetaOption

    func run() async throws {
        let client = try AccessClient(self.api)
        let answer = try await client.ask(
            .GET, AuthMethodPath.all, failing: "Failed to retrieve the auth method list")
        try client.showAll(answer) { AccessPage.authMethods($0, meta: self.shown.meta) }
    }
}
