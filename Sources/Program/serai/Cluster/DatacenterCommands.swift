import APIClient
import ArgumentParser
import ClusterAPI
import Files
import NIOCore
import Terminal
import Units

struct DatacenterCommand: AsyncParsableCommand {
    static let configuration: CommandConfiguration = .init(
        commandName: "datacenter", abstract: "Links this cluster with other datacenters",
        subcommands: [
            DatacenterAccept.self, DatacenterJoin.self, DatacenterLeave.self, DatacenterList.self,
            DatacenterPromote.self, DatacenterRemove.self,
            DatacenterResume.self, DatacenterToken.self,
        ])
}

struct DatacenterAddresses: ParsableArguments {
    @Option(
        name: .customLong("address"),
        help: .init(
            "Where other datacenters reach this one, behind NAT or a TCP proxy; repeatable. By default, the servers' RPC addresses.",
            valueName: "host:port"))
    var addresses: [String] = []
}

struct DatacenterToken: AsyncParsableCommand {
    static let configuration: CommandConfiguration = .init(
        commandName: "token", abstract: "Creates the token with which another datacenter joins",
        discussion: """
            Run it in the primary datacenter. A cluster without links becomes the primary. It needs operator:write and acl:write.

              serai datacenter token -name dc2 > dc2.token

            The token is a secret, and only one cluster can use it. A new token for the same name voids the last one. A datacenter \
            that is linked already can join with it to repair its link.
            """)
    @Option(name: .customLong("name"), help: "The datacenter that may join, as in its configuration.")
    var name: String
    @Option(name: .customLong("ttl"), help: .init("Time until the token expires, up to 720h.", valueName: "duration"))
    var ttl: String = "24h"
    @OptionGroup var own: DatacenterAddresses
    @OptionGroup(title: "HTTP API") var api: APIOptions

    private struct Request: Encodable {
        var Name: String
        var TTL: String
        var Addresses: [String]
    }

    func run() async throws {
        guard let time = GoDuration.parse(self.ttl), time >= .seconds(1), time <= .seconds(720 * 3_600) else {
            throw CommandFailure("Error! -ttl must be a duration from 1s to 720h, not \(self.ttl)")
        }
        let request: Request = .init(Name: self.name.lowercased(), TTL: self.ttl, Addresses: self.own.addresses)
        let invitation: DatacenterInvitation = try await self.api.client().changeLinks(
            .PUT, "token", body: JSONText.body(request), failing: "Error creating the token"
        ).decoded(DatacenterInvitation.self)
        if self.api.format == .json { return Output.line(try JSONText.indented(invitation)) }
        Output.line(invitation.token)
        Progress.note(
            "The token expires at \(invitation.expires). In \(invitation.name), run: serai datacenter join TOKEN-FILE")
    }
}

struct DatacenterJoin: AsyncParsableCommand {
    static let configuration: CommandConfiguration = .init(
        commandName: "join", abstract: "Links this datacenter with the primary that made a token",
        discussion: """
            Run it once, at any node of the joining datacenter. It needs operator:write and acl:write. The servers of both \
            datacenters must reach each other's RPC port, 8300 by default.

            The primary's global tokens, policies, roles, config entries and mesh CA replace those here. If there are any, the \
            command lists them and changes nothing, unless you add -replace. Local tokens, keys and the catalog stay.

            Exit status: 0 when the copy is complete, 2 if the link is stored but the copy is not, 1 for an error.
            """)
    @Flag(name: .customLong("replace"), help: "Give up the shared records of this datacenter.") var replace: Bool =
        false
    @OptionGroup var own: DatacenterAddresses
    @OptionGroup(title: "HTTP API") var api: APIOptions
    @Argument(
        help: .init("File with the output of serai datacenter token, or - for standard input.", valueName: "token-file")
    )
    var file: String

    private struct Request: Encodable {
        var Token: String
        var Addresses: [String]
        var Replace: Bool
    }

    private static let mark: String = "serai-datacenter-"

    func run() async throws {
        let request: Request = .init(Token: try self.token(), Addresses: self.own.addresses, Replace: self.replace)
        let client: APIClient = try self.api.client()
        Progress.note("Contacting the primary, and copying its records. This takes up to a minute.")
        let list: [DatacenterStatus] = try await client.changeLinks(
            .PUT, "join", body: JSONText.body(request), failing: "Error joining"
        ).decoded([DatacenterStatus].self)
        let primary: String = list.first(where: \.isPrimary)?.name ?? "the primary"
        if list.first?.copy == nil {
            return try list.show(self.api, after: "Joined \(primary). The copy begins with serai migrate finish.")
        }
        try list.showCopy(self.api, after: "Joined", "The link to \(primary) is active.")
    }

    private func token() throws -> String {
        if self.file.hasPrefix(Self.mark), self.file.utf8.count > 80 {
            throw CommandFailure(
                "Error! Name a file with the token, or - for standard input. Other users can see arguments")
        }
        if self.file == "-", Question.canBeAsked { Progress.note("Paste the token, then press Enter and Ctrl-D.") }
        let text: String
        do throws(FileFailure) {
            text = try UserFiles.text(self.file)
        } catch {
            throw CommandFailure("Error reading the token: \(error.text)")
        }
        // Mail programs and terminals wrap long lines.
        let token: String = text.filter { !$0.isWhitespace }
        guard token.hasPrefix(Self.mark) else {
            let source: String = self.file == "-" ? "standard input" : self.file
            throw CommandFailure(
                "Error! \(source) has no datacenter token. Create one in the primary: serai datacenter token -name NAME"
            )
        }
        return token
    }
}

struct DatacenterList: AsyncParsableCommand {
    static let configuration: CommandConfiguration = .init(
        commandName: "list", abstract: "Lists the datacenters and the state of their links",
        discussion: """
            Shows what one server sees, even without a leader. It needs operator:read. The states:

              local       this datacenter
              connecting  the first attempt is under way
              active      a server there responds, and has a leader
              leaderless  servers there respond, but have no leader
              failing     no server there responds, or they refuse the link
              suspended   a restore has brought the link back; see resume

            A secondary also shows its copy of the primary's tokens and config entries: current, behind, or held (see accept).
            """)
    @OptionGroup(title: "HTTP API") var api: APIOptions

    func run() async throws {
        try await self.api.client().datacenters(timeout: .seconds(60)).show(self.api)
    }
}

struct DatacenterRemove: AsyncParsableCommand {
    static let configuration: CommandConfiguration = .init(
        commandName: "remove", abstract: "Removes the link to a datacenter, or voids its unused token",
        discussion: """
            Run it in the primary. It needs operator:write. The other datacenters drop their links to the removed one within \
            seconds. That one keeps its data, and needs a new token to join again. It can sign certificates of the mesh until \
            you run serai connect ca distrust -rotate.
            """)
    @OptionGroup(title: "HTTP API") var api: APIOptions
    @Argument(help: "The datacenter.") var name: String

    func run() async throws {
        try await self.api.client().changeLinks(
            .DELETE, "link/" + PercentEncoding.of(self.name.lowercased()), failing: "Error removing the datacenter"
        ).decoded([DatacenterStatus].self)
            .show(self.api, after: "Removed \(self.name). If it had joined, run there: serai datacenter leave -force")
    }
}

struct DatacenterResume: AsyncParsableCommand {
    static let configuration: CommandConfiguration = .init(
        commandName: "resume", abstract: "Resumes a link that a restore has brought back",
        discussion: """
            A link that only the backup had is suspended, because it may have been removed for a reason. Resume it only if you \
            still trust that datacenter. It needs operator:write and acl:write.
            """)
    @OptionGroup(title: "HTTP API") var api: APIOptions
    @Argument(help: "The datacenter.") var name: String

    func run() async throws {
        try await self.api.client().changeLinks(
            .PUT, "link/" + PercentEncoding.of(self.name.lowercased()), failing: "Error resuming the link"
        ).decoded([DatacenterStatus].self).show(self.api, after: "Resumed the link to \(self.name).")
    }
}

struct DatacenterLeave: AsyncParsableCommand {
    static let configuration: CommandConfiguration = .init(
        commandName: "leave", abstract: "Removes all links of this secondary datacenter",
        discussion: """
            It tells the primary, which tells the others. It needs operator:write. This datacenter keeps its data, and needs a \
            new token to join again. To become a peer instead, it needs serai connect ca rotate -new-trust-domain.
            """)
    @Flag(name: .customLong("force"), help: "Leave even if the primary can't be told.") var force: Bool = false
    @OptionGroup(title: "HTTP API") var api: APIOptions

    func run() async throws {
        let list: [DatacenterStatus] = try await self.api.client().changeLinks(
            .PUT, self.force ? "leave?force" : "leave", failing: "Error leaving"
        ).decoded([DatacenterStatus].self)
        let name: String = list.first?.name ?? "NAME"
        let removal: String = Shell.line("serai datacenter remove \(name)")
        let advice: String = self.force ? " If the primary still lists it, run there: \(removal)" : ""
        try list.show(self.api, after: "\(name) has left.\(advice)")
    }
}

extension APIClient {
    fileprivate func datacenters(timeout: TimeAmount) async throws -> [DatacenterStatus] {
        let reply: AgentReply = try await self.send(.GET, DatacenterStatus.path, timeout: timeout)
        try reply.demandSuccess(failing: "Error listing datacenters")
        return try reply.decoded([DatacenterStatus].self)
    }

    func changeLinks(
        _ method: HTTPVerb, _ rest: String, body: [UInt8]? = nil, failing: String
    ) async throws -> AgentReply {
        let reply: AgentReply = try await self.send(
            method, "/v1/operator/datacenter/" + rest, body: body, timeout: .seconds(300))
        try reply.demandSuccess(failing: failing)
        reply.showWarning()
        return reply
    }
}

extension [DatacenterStatus] {
    /// Fails with status 2 unless the copy is current.
    func showCopy(_ api: APIOptions, after action: String, _ result: String) throws {
        if self.first?.copy?.state == .current { return try self.show(api, after: "\(action). \(result)") }
        try self.show(api)
        throw CommandFailure(
            "\(action), but the primary's records are not copied yet: see serai datacenter list.", code: 2)
    }

    /// - Parameter result: the outcome of a change. It replaces the table.
    func show(_ api: APIOptions, after result: String? = nil) throws {
        if api.format == .json { return Output.line(try JSONText.of(self)) }
        if let result {
            Output.line(result.printable)
        } else {
            let head: [String] = ["Datacenter", "Role", "State", "Servers alive", "Round trip", "Last contact", "Copy"]
            Output.print(table: [head] + self.map(\.row))
        }
        var problems: [String] = []
        for status in self {
            if !status.lastError.isEmpty { problems.append("Error: \(status.name): \(status.lastError)") }
            if let copy = status.copy, !copy.reason.isEmpty {
                problems.append("Warning: \(status.name): the copy is \(copy.state): \(copy.reason)")
            }
            for warning in status.warnings { problems.append("Warning: \(status.name): \(warning)") }
        }
        if !problems.isEmpty { Output.line("") }
        for problem in problems { Output.line(Output.harmless(problem, atMost: 1_000)) }
    }
}

extension DatacenterStatus {
    fileprivate var row: [String] {
        let alive: String = self.servers.isEmpty ? "-" : "\(self.servers.filter(\.isAlive).count)/\(self.servers.count)"
        let tenths: Double? = self.roundTripMs.map { ($0 * 10).rounded() }
        let roundTrip: String = tenths.map { "\($0 / 10) ms" } ?? "-"
        let contact: String = self.lastContactMs.map { "\(TimeText.span(seconds: $0 / 1_000)) ago" } ?? "-"
        let age: String = self.copy?.ageMs.map { ", \(TimeText.span(seconds: $0 / 1_000)) old" } ?? ""
        let copy: String = self.copy.map { $0.state.rawValue + age } ?? "-"
        return [
            self.name, self.isPrimary ? "primary" : "secondary", self.state.rawValue, alive, roundTrip, contact, copy,
        ]
    }
}
