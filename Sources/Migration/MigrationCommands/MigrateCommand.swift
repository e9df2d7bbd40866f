import APIClient
import ArgumentParser
import Files
import Migration
import NIOCore
import Terminal
import Units

public struct MigrateCommand: AsyncParsableCommand {
    public static let configuration: CommandConfiguration = .init(
        commandName: "migrate", abstract: "Moves from a running Consul to Serai, one machine at a time",
        discussion:
            "The order is: check, start, node on each machine, finish, service on each machine. Until finish, Consul owns the data.",
        subcommands: [
            MigrateCheck.self, MigrateFinish.self, MigrateNode.self, MigrateService.self, MigrateStart.self,
            MigrateStatus.self,
        ])

    public init() {}
}

/// How Consul's servers are reached.
struct ConsulOptions: ParsableArguments {
    @Option(
        name: .customLong("consul"),
        help: .init("The HTTP API of a server of Consul. Repeat it for each server.", valueName: "url"))
    var addresses: [String] = []
    @Option(
        name: .customLong("consul-token-file"),
        help: .init(
            "File with a management token of Consul. The default is the token of -token or CONSUL_HTTP_TOKEN.",
            valueName: "file"))
    var tokenFile: String?
    @Option(
        name: .customLong("consul-ca-file"),
        help: .init("PEM file with the CA of Consul's certificates.", valueName: "file"))
    var caFile: String?
    @Option(
        name: .customLong("consul-client-cert"),
        help: .init("PEM file with a client certificate for Consul.", valueName: "file"))
    var certificateFile: String?
    @Option(name: .customLong("consul-client-key"), help: .init("PEM file with its key.", valueName: "file"))
    var keyFile: String?
    @Option(
        name: .customLong("consul-tls-server-name"),
        help: .init("Expected name in Consul's certificates.", valueName: "name"))
    var serverName: String = ""

    /// - Parameter token: counts without a token file.
    func request(token: String?) throws -> StartRequest {
        guard !self.addresses.isEmpty else {
            throw CommandFailure("Error! Name a server of Consul, such as -consul http://10.0.0.1:8500")
        }
        guard (self.certificateFile == nil) == (self.keyFile == nil) else {
            throw CommandFailure(
                "Error! -consul-client-cert and -consul-client-key belong together: give both or neither")
        }
        var access: ConsulAccess = .init()
        do throws(FileFailure) {
            let pem = { (path: String?) throws(FileFailure) -> String in
                guard let path else { return "" }
                return String(decoding: try UserFiles.pem(path), as: UTF8.self)
            }
            access.token =
                if let tokenFile { Secret(try UserFiles.text(tokenFile).trimmed) } else { Secret(token ?? "") }
            (access.authorities, access.certificate) = (try pem(self.caFile), try pem(self.certificateFile))
            (access.key, access.serverName) = (Secret(try pem(self.keyFile)), self.serverName)
        } catch {
            throw CommandFailure("Error! \(error.text)")
        }
        let addresses: [String] = self.addresses.flatMap { $0.split(separator: ",") }.map { $0.trimmed }
            .map { $0.contains(":") ? $0 : "\($0):8500" }
        return StartRequest(addresses: try addresses.map { try Endpoint.base(of: $0, secure: false) }, access: access)
    }
}

extension APIClient {
    static var migration: String { "/v1/operator/migration" }

    /// - Parameter isFresh: lets the leader copy and compare first.
    func migrationStatus(isFresh: Bool = false) async throws -> MigrationStatus {
        let reply: AgentReply = try await self.respond(
            .GET, Self.migration, query: isFresh ? [("fresh", nil)] : [], body: nil, timeout: .seconds(20))
        return try self.accepted(reply, failing: "Error asking for the migration").decoded(MigrationStatus.self)
    }

    func putMigration(_ path: String, _ body: some Encodable, query: [(String, String?)] = [], failing: String)
        async throws -> AgentReply
    {
        let reply: AgentReply = try await self.respond(
            .PUT, Self.migration + path, query: query, body: try JSONText.body(body), timeout: .seconds(60))
        return try self.accepted(reply, failing: failing)
    }

    private func accepted(_ reply: AgentReply, failing: String) throws -> AgentReply {
        guard reply.status != 404 else {
            throw CommandFailure(
                "Error! \(self.base) knows no migration. Name a server of Serai, or a moved machine, with -http-addr.")
        }
        try reply.demandSuccess(failing: failing)
        return reply
    }
}
