import APIClient
import ArgumentParser
import Files
import NIOCore
import Terminal
import Units

struct PeeringCommand: AsyncParsableCommand {
    static let configuration: CommandConfiguration = .init(
        commandName: "peering", abstract: "Shares services with independent clusters",
        subcommands: [
            PeeringDelete.self, PeeringEstablish.self, PeeringExportedServices.self, PeeringGenerateToken.self,
            PeeringList.self, PeeringRead.self, PeeringResume.self,
        ])
}

struct PeerNameOption: ParsableArguments {
    @Option(name: .customLong("name"), help: "This cluster's name for the peer: one DNS label in lower case.")
    var name: String

    fileprivate var path: String { "/v1/peering/" + PercentEncoding.of(self.name) }

    fileprivate func read(_ api: APIOptions) async throws -> AgentReply {
        let reply: AgentReply = try await api.client().send(.GET, self.path, query: Listing.query(api, []))
        if reply.status == 404 { throw CommandFailure("No peering with name \(self.name) found.") }
        try reply.demandSuccess(failing: "Error reading peering")
        return reply
    }
}

struct PeerMetaOption: ParsableArguments {
    @Option(name: .customLong("meta"), help: "key=value, stored with the peering; repeatable.")
    var meta: [String] = []

    fileprivate func map() throws -> [String: String] {
        Dictionary(try self.meta.map { try Listing.pair($0, flag: "meta") }, uniquingKeysWith: { $1 })
    }
}

private struct PeeringOrder: Encodable {
    var PeerName: String
    var PeeringToken: String?
    var Meta: [String: String]?
    var ServerExternalAddresses: [String]?

    func send(_ route: String, _ api: APIOptions, failing: String) async throws -> AgentReply {
        let reply: AgentReply = try await api.client().send(
            .POST, "/v1/peering/" + route, body: JSONText.body(self), timeout: .seconds(300))
        try reply.demandSuccess(failing: "\(failing) for \(self.PeerName)")
        return reply
    }
}

private struct PeeringRow: Decodable {
    struct Stream: Decodable {
        var ImportedServices: [String]?
        var ExportedServices: [String]?
        var LastHeartbeat: String?
        var LastReceive: String?
    }

    var ID: String
    var Name: String
    var State: String
    var Meta: [String: String]?
    var PeerID: String?
    var PeerCAPems: [String]?
    var PeerServerName: String?
    var PeerServerAddresses: [String]?
    var StreamStatus: Stream
    var CreateIndex: UInt64
    var ModifyIndex: UInt64
    var Problem: String?

    var imported: [String] { self.StreamStatus.ImportedServices ?? [] }
    var exported: [String] { self.StreamStatus.ExportedServices ?? [] }
}

struct PeeringGenerateToken: AsyncParsableCommand {
    static let configuration: CommandConfiguration = .init(
        commandName: "generate-token", abstract: "Creates the token with which another cluster becomes a peer",
        discussion: """
            It needs peering:write. The other cluster's servers must reach the RPC port of these servers, 8300 by default.

              serai peering generate-token -name west > west.token

            The token is a secret. It works once, within 7 days. A new token for the same name voids an unused one.
            """)
    @OptionGroup var peer: PeerNameOption
    @OptionGroup var labels: PeerMetaOption
    @Option(
        name: .customLong("server-external-addresses"),
        help: .init(
            "Where the peer reaches this cluster, separated by commas; repeatable. By default, the servers' RPC addresses.",
            valueName: "host:port"))
    var addresses: [String] = []
    @OptionGroup(title: "HTTP API") var api: APIOptions

    private struct Made: Decodable { var PeeringToken: String }

    func run() async throws {
        let addresses: [String] = self.addresses.joined(separator: ",").split(separator: ",").map { String($0).trimmed }
        let order: PeeringOrder = .init(
            PeerName: self.peer.name, Meta: try self.labels.map(), ServerExternalAddresses: addresses)
        let token: String = try await order.send("token", self.api, failing: "Error generating peering token")
            .decoded(Made.self).PeeringToken
        self.api.show(token, orAs: "PeeringToken", token)
    }
}

struct PeeringEstablish: AsyncParsableCommand {
    static let configuration: CommandConfiguration = .init(
        commandName: "establish", abstract: "Becomes a peer of the cluster that made a token",
        discussion: """
            It needs peering:write, and takes up to 30 s. No service crosses until one side runs serai services export.

              serai peering establish -name east -peering-token-file west.token
            """)
    @OptionGroup var peer: PeerNameOption
    @Option(
        name: .customLong("peering-token"),
        help: .init("The output of generate-token. Other users can see arguments.", valueName: "token"))
    var secret: String?
    @Option(
        name: .customLong("peering-token-file"),
        help: .init("File with that token, or - for standard input.", valueName: "file"))
    var file: String?
    @OptionGroup var labels: PeerMetaOption
    @OptionGroup(title: "HTTP API") var api: APIOptions

    func run() async throws {
        // Mail programs and terminals wrap long lines.
        let token: String = try self.text().filter { !$0.isWhitespace }
        let order: PeeringOrder = .init(PeerName: self.peer.name, PeeringToken: token, Meta: try self.labels.map())
        _ = try await order.send("establish", self.api, failing: "Error establishing peering")
        self.api.showDone("Successfully established peering connection with \(self.peer.name)")
    }

    private func text() throws -> String {
        if let secret = self.secret, self.file == nil { return secret }
        guard let file = self.file, self.secret == nil else {
            throw CommandFailure("Error! Give either -peering-token or -peering-token-file")
        }
        do throws(FileFailure) {
            return try UserFiles.text(file)
        } catch {
            throw CommandFailure("Error reading the token: \(error.text)")
        }
    }
}

struct PeeringList: AsyncParsableCommand {
    static let configuration: CommandConfiguration = .init(
        commandName: "list", abstract: "Lists the peerings, their states and their problems",
        discussion: """
            Shows what one server sees. It needs peering:read, and -stale while there is no leader. The states:

              PENDING       nobody has used the token yet
              ESTABLISHING  the first contact is under way
              ACTIVE        the peer responds
              FAILING       the peer is silent; its last known instances stay
              TERMINATED    the peer has deleted it, or only a restored backup had it; see resume
            """)
    @OptionGroup(title: "HTTP API") var api: APIOptions

    func run() async throws {
        let reply: AgentReply = try await self.api.client().demand(
            .GET, "/v1/peerings", query: Listing.query(self.api, []), failing: "Error listing peerings")
        if self.api.format == .json { return Output.line(reply.text) }
        let all: [PeeringRow] = try reply.decoded([PeeringRow].self)
        if all.isEmpty { return Output.line("There are no peering connections.") }
        let rows: [[String]] = all.map {
            [$0.Name, $0.State, "\($0.imported.count)", "\($0.exported.count)", Listing.pairs($0.Meta)]
        }
        Output.print(table: [["Name", "State", "Imported Svcs", "Exported Svcs", "Meta"]] + rows)
        for row in all {
            if let problem = row.Problem, !problem.isEmpty { Output.line("\n\(row.Name): \(Output.harmless(problem))") }
        }
    }
}

struct PeeringRead: AsyncParsableCommand {
    static let configuration: CommandConfiguration = .init(commandName: "read", abstract: "Shows one peering")
    @OptionGroup var peer: PeerNameOption
    @OptionGroup(title: "HTTP API") var api: APIOptions

    func run() async throws {
        let reply: AgentReply = try await self.peer.read(self.api)
        if self.api.format == .json { return Output.line(reply.text) }
        let row: PeeringRow = try reply.decoded(PeeringRow.self)
        let facts: [(String, String?)] = [
            ("Name", row.Name), ("ID", row.ID), ("State", row.State), ("Problem", row.Problem),
            ("Meta", Listing.pairs(row.Meta)), ("Peer ID", row.PeerID), ("Peer Server Name", row.PeerServerName),
            ("Peer CA Pems", row.PeerCAPems?.count.description),
            ("Peer Server Addresses", row.PeerServerAddresses?.joined(separator: ", ")),
            ("Imported Services", row.imported.count.description),
            ("Exported Services", row.exported.count.description),
            ("Last Heartbeat", row.StreamStatus.LastHeartbeat), ("Last Receive", row.StreamStatus.LastReceive),
            ("Create Index", row.CreateIndex.description), ("Modify Index", row.ModifyIndex.description),
        ]
        var lines: [[String]] = []
        for case (let name, let value?) in facts where !value.isEmpty { lines.append([name + ":", value]) }
        Output.line(Output.table(lines))
    }
}

struct PeeringExportedServices: AsyncParsableCommand {
    static let configuration: CommandConfiguration = .init(
        commandName: "exported-services", abstract: "Lists the services that one peer gets")
    @OptionGroup var peer: PeerNameOption
    @OptionGroup(title: "HTTP API") var api: APIOptions

    func run() async throws {
        let names: [String] = try await self.peer.read(self.api).decoded(PeeringRow.self).exported
        if self.api.format == .json { return Output.line(JSONText.list(names)) }
        for name in names { Output.line(Output.name(name)) }
    }
}

struct PeeringDelete: AsyncParsableCommand {
    static let configuration: CommandConfiguration = .init(
        commandName: "delete", abstract: "Ends a peering, or voids its unused token",
        discussion: """
            It needs peering:write. Both clusters drop the other's services within seconds. Exports and intentions that name \
            the peer stay, and apply to the next peering with this name.
            """)
    @OptionGroup var peer: PeerNameOption
    @OptionGroup(title: "HTTP API") var api: APIOptions

    func run() async throws {
        let client: APIClient = try self.api.client()
        let isMissing: Bool = try await client.send(.GET, self.peer.path).status == 404
        _ = try await client.demand(.DELETE, self.peer.path, failing: "Error deleting peering for \(self.peer.name)")
        if isMissing { Output.error("Warning: Nothing was deleted. No peering has the name \(self.peer.name)") }
        if isMissing, self.api.format != .json { return }
        self.api.showDone("Successfully submitted peering connection, \(self.peer.name), for deletion")
    }
}

struct PeeringResume: AsyncParsableCommand {
    static let configuration: CommandConfiguration = .init(
        commandName: "resume", abstract: "Opens a terminated peering again",
        discussion: "It needs peering:write. Use it after a restore, if you still trust the peer.")
    @OptionGroup var peer: PeerNameOption
    @OptionGroup(title: "HTTP API") var api: APIOptions

    func run() async throws {
        _ = try await PeeringOrder(PeerName: self.peer.name).send("resume", self.api, failing: "Error resuming peering")
        self.api.showDone(
            "Resumed the peering with \(self.peer.name). It needs a new token if the peer has deleted its side")
    }
}
