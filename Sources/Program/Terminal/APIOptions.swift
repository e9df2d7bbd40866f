import APIClient
import ArgumentParser
import Files
import FoundationEssentials
import Glibc
import JSON

public enum OutputFormat: String, ExpressibleByArgument, Sendable {
    case pretty
    case json
}

/// The options of every command that connects to an agent. For each variable `CONSUL_…` there is also a `SERAI_…` with
/// the same suffix, which takes precedence.
public struct APIOptions: ParsableArguments, Sendable {
    public init() {}

    @Option(
        name: .customLong("http-addr"),
        help: .init(
            "The agent's HTTP API: host:port, http://…, https://… or unix://… (CONSUL_HTTP_ADDR).", valueName: "address"
        ))
    public var address: String?

    @Option(name: .customLong("token"), help: .init("The request's token (CONSUL_HTTP_TOKEN).", valueName: "token"))
    public var token: String?

    @Option(
        name: .customLong("token-file"),
        help: .init("File that holds the token (CONSUL_HTTP_TOKEN_FILE).", valueName: "file"))
    var tokenFile: String?

    @Option(
        name: .customLong("ca-file"),
        help: .init(
            """
            PEM file with the CA of the agent's certificate, for https (CONSUL_CACERT). The default is the cluster's own CA, if \
            an agent runs on this machine, and the system's CAs.
            """, valueName: "file"))
    public var caFile: String?

    @Option(
        name: .customLong("ca-path"),
        help: .init("Directory with such files (CONSUL_CAPATH).", valueName: "directory"))
    public var caPath: String?

    @Option(
        name: .customLong("client-cert"),
        help: .init("PEM file with the client certificate (CONSUL_CLIENT_CERT).", valueName: "file"))
    var clientCertificate: String?

    @Option(
        name: .customLong("client-key"),
        help: .init("PEM file with the key of the client certificate (CONSUL_CLIENT_KEY).", valueName: "file"))
    var clientKey: String?

    @Option(
        name: .customLong("tls-server-name"),
        help: .init("Expected name in the agent's certificate (CONSUL_TLS_SERVER_NAME).", valueName: "name"))
    var serverName: String?

    @Option(
        name: .customLong("datacenter"),
        help: .init("Datacenter to query; the agent's own by default.", valueName: "name"))
    public var datacenter: String?

    @Option(
        name: .customLong("namespace"), help: .init("Only default exists (CONSUL_NAMESPACE).", valueName: "name"))
    public var namespace: String?

    @Option(
        name: .customLong("partition"), help: .init("Only default exists (CONSUL_PARTITION).", valueName: "name"))
    public var partition: String?

    @Flag(name: .customLong("stale"), help: "Let any server respond, possibly with stale data.")
    public var stale = false

    @Option(name: .customLong("format"), help: .init("pretty or json.", valueName: "form"))
    public var format: OutputFormat = .pretty

    /// Consul prefers the file. Released versions prefer `-token`, so a change would give scripts other permissions.
    public mutating func validate() throws {
        if self.token?.isEmpty == false, self.tokenFile?.isEmpty == false {
            Output.error("Warning: -token-file has no effect beside -token")
        }
    }

    /// A client for the agent that these options and the environment specify.
    public func client(sendsToken: Bool = true) throws -> APIClient {
        let environment = CommandEnvironment.process
        try Self.demandDefault(environment.value(self.namespace, or: "NAMESPACE"), "namespace")
        try Self.demandDefault(environment.value(self.partition, or: "PARTITION"), "partition")
        let secure = try environment.truth("HTTP_SSL") ?? false
        let address = environment.value(self.address, or: "HTTP_ADDR") ?? "127.0.0.1:8500"
        let base = try Endpoint.base(of: address, secure: secure)
        let token = sendsToken ? try self.requestToken(environment) : nil
        let tls = try self.tls()
        var client = APIClient(base: base, serverName: tls.serverName, tls: { try tls.configuration() })
        client.token = token
        client.credentials = environment["HTTP_AUTH"]
        client.datacenter = self.datacenter
        client.stale = self.stale
        client.adviceWithoutAgent =
            "\nIs an agent running there? Start it with sudo systemctl start serai, "
            + "or with \(Invocation.programName) agent -dev on a development machine.\n"
            + "Use -http-addr or CONSUL_HTTP_ADDR for another address."
        client.adviceWithoutTrust = "\nName the certificate of its CA with -ca-file or CONSUL_CACERT."
        client.observe = { LeaderWarning.show(for: $0) }
        return client
    }

    /// A client for a list that ACLs filter. It tells the user when the list may be empty only for lack of a token.
    public func listingClient() throws -> APIClient {
        var client: APIClient = try self.client()
        guard client.token?.isEmpty ?? true else { return client }
        client.observe = { [observe = client.observe] reply in
            observe(reply)
            let isEmpty: Bool = reply.status == 404 || ["[]", "{}", "null"].contains(reply.text.trimmed)
            guard isEmpty, reply.headers["x-consul-default-acl-policy"] == "deny" else { return }
            Output.error("No token was sent, so ACLs may hide results. Use -token-file or CONSUL_HTTP_TOKEN_FILE.")
        }
        return client
    }

    /// For commands that the agent itself carries out. Consul and agents of 0.6.0 ignore `?dc` on their routes.
    public func demandOwnDatacenter() async throws {
        guard let wanted = self.datacenter?.lowercased(), !wanted.isEmpty else { return }
        let names: [String] = try await self.datacenterNames()
        guard let own = names.first, own != wanted else { return }
        let reason: String = "this command works only in the agent's own datacenter, \(own)"
        throw CommandFailure("Error! -datacenter \(wanted): \(reason). Name an agent of \(wanted) with -http-addr")
    }

    /// The agent's own datacenter, then the linked ones.
    public func datacenterNames() async throws -> [String] {
        var client: APIClient = try self.client()
        client.datacenter = nil
        return try await client.demand(.GET, "/v1/catalog/datacenters", failing: "Error listing datacenters")
            .decoded([String].self)
    }

    /// For a command that changes its working directory.
    public mutating func makePathsAbsolute() {
        let (environment, here) = (CommandEnvironment.process, FileManager.default.currentDirectoryPath)
        let paths: [(WritableKeyPath<APIOptions, String?>, String)] = [
            (\.caFile, "CACERT"), (\.caPath, "CAPATH"), (\.clientCertificate, "CLIENT_CERT"),
            (\.clientKey, "CLIENT_KEY"),
        ]
        for (path, variable) in paths {
            self[keyPath: path] = environment.value(self[keyPath: path], or: variable).map {
                $0.hasPrefix("/") ? $0 : "\(here)/\($0)"
            }
        }
    }

    public func tls() throws -> TLSFiles {
        let environment = CommandEnvironment.process
        return TLSFiles(
            caFile: environment.value(self.caFile, or: "CACERT"),
            caPath: environment.value(self.caPath, or: "CAPATH"),
            certificate: environment.value(self.clientCertificate, or: "CLIENT_CERT"),
            key: environment.value(self.clientKey, or: "CLIENT_KEY"),
            serverName: environment.value(self.serverName, or: "TLS_SERVER_NAME"),
            verify: try environment.truth("HTTP_SSL_VERIFY") ?? true)
    }

    private func requestToken(_ environment: CommandEnvironment) throws -> String? {
        if let token, !token.isEmpty { return token }
        guard let path = environment.value(self.tokenFile, or: "HTTP_TOKEN_FILE") else {
            return environment["HTTP_TOKEN"]
        }
        do throws(FileFailure) {
            // A token that was copied from a web page may bring a zero-width space.
            let text: String = try UserFiles.text(path)
            return String(text.unicodeScalars.filter { !$0.properties.isDefaultIgnorableCodePoint }).trimmed
        } catch {
            throw CommandFailure("Error connecting to agent: Error loading token file: \(error.text)")
        }
    }

    private static func demandDefault(_ name: String?, _ kind: String) throws {
        if let name, name != "default" {
            throw CommandFailure(
                "Error! -\(kind) \(name): \(kind)s belong to Consul's enterprise edition; only default exists here")
        }
    }
}

extension APIOptions {
    /// Reports a change that has no other result. As JSON, it is `true`.
    public func showDone(_ text: String) { Output.line(self.format == .json ? "true" : text) }

    /// Shows `text`, or as JSON an object with one field.
    public func show(_ text: String, orAs name: String, _ value: String) {
        let object: JSONValue = .object([.init(name: name, value: .string(value))])
        Output.line(self.format == .json ? String(decoding: object.encoded(), as: UTF8.self) : text)
    }

    /// Reports one of several changes. As JSON, only `showAllDone` prints.
    public func showStep(_ text: String) { if self.format != .json { Output.line(text) } }
    public func showAllDone() { if self.format == .json { Output.line("true") } }
}
