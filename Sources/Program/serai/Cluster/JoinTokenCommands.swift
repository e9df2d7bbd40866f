import APIClient
import Admission
import ArgumentParser
import Certificates
import Files
import FoundationEssentials
import Terminal
import Units

struct ClusterToken: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "token", abstract: "Creates a join token, optionally limited to one node name or one use",
        discussion: """
            With -key, or with a file cluster.key in this directory, this needs no running agent. The cluster then learns of the \
            token at its first use. Otherwise, and with -http-addr, it asks the cluster. That needs operator:write, and for a \
            server token also acl:write.

            A server token contains the cluster's secret. Its limits hold for Serai, but not for somebody who takes the secret \
            out of it.

            serai cluster list-tokens lists the tokens, and serai cluster revoke-token revokes them.
            """)

    @Option(name: .customLong("key"), help: "The cluster's key file; servers keep it as DATA/cluster.key.")
    var key: String?
    @Option(name: .customLong("role"), help: "server or agent.") var role = "agent"
    @Option(name: .customLong("node"), help: .init("Only a node of this name can join with it.", valueName: "name"))
    var node: String?
    @Flag(name: .customLong("once"), help: "For one use: only the first node can join with it.") var once = false
    @Option(name: .customLong("days"), help: "Days until the token expires; 30 for servers, 365 for agents.")
    var days: Int64?
    @Option(name: .customLong("ttl"), help: "Time until the token expires, such as 90s or 1h30m.") var ttl: String?
    @Option(name: .customLong("out"), help: "File to write; standard output by default.") var out: String?
    @OptionGroup(title: "HTTP API") var api: APIOptions
    @Argument(help: .hidden) var arguments: [String] = []

    private struct Request: Encodable {
        var Role: NodeRole
        var Node: String?
        var Once: Bool
        var TTL: String?
    }

    /// In seconds. Nil for the role's default.
    private func lifetime() throws -> Int64? {
        if let ttl {
            guard self.days == nil else { throw CommandFailure("Error! use either -days or -ttl, not both") }
            guard let time = GoDuration.parse(ttl), time >= .seconds(1) else {
                throw CommandFailure("Error! -ttl must be a duration of at least 1s, not \(ttl)")
            }
            return Int64(clamping: time.rawValue / 1_000_000_000)
        }
        if let days, !(1...36_500).contains(days) { throw CommandFailure("Error! -days must be from 1 to 36500") }
        return self.days.map { $0 * UnixSeconds.day }
    }

    func run() async throws {
        guard self.arguments.isEmpty else {
            throw CommandFailure(
                "Error! serai cluster token creates a token, and takes only flags. To list tokens, run serai cluster list-tokens. "
                    + "To revoke one, run serai cluster revoke-token")
        }
        guard let role = NodeRole(rawValue: self.role) else {
            throw CommandFailure("Error! -role must be server or agent, not \(self.role)")
        }
        if let node, !NodeIdentity.isValid(name: node) {
            throw CommandFailure("Error! -node must have 1 to 128 characters from A-Z a-z 0-9 . _ -")
        }
        let lifetime = try self.lifetime()
        let isKeyHere = self.api.address == nil && FileManager.default.fileExists(atPath: ClusterSecret.fileName)
        var token =
            if let key = self.key ?? (isKeyHere ? ClusterSecret.fileName : nil) {
                try self.make(role, lifetime, key: key)
            } else {
                try await self.ask(role, lifetime)
            }
        if let out {
            try FileSystem.writeSecret(token.secret ?? "", to: out)
            token.secret = nil
        }
        if self.api.format == .json { return Output.line(try JSONText.indented(token)) }
        if let secret = token.secret { Output.line(secret) }
    }

    private func make(_ role: NodeRole, _ lifetime: Int64?, key: String) throws -> ListedToken {
        do throws(CertificatesError) {
            let limits = JoinToken.Limits(node: self.node, isForOneUse: self.once)
            let secret = try ClusterSecret.load(from: key)
            return ListedToken(new: try JoinToken(role: role, secret: secret, lifetime: lifetime, limits: limits))
        } catch {
            throw CommandFailure("Error! \(error)")
        }
    }

    private func ask(_ role: NodeRole, _ lifetime: Int64?) async throws -> ListedToken {
        if let out, FileManager.default.fileExists(atPath: out) {
            throw CommandFailure("Error! \(out) can't be created: it exists already")
        }
        let request = Request(Role: role, Node: self.node, Once: self.once, TTL: lifetime.map { "\($0)s" })
        do {
            return try await self.api.client().demand(
                .PUT, "/v1/operator/join-token", body: try JSONText.body(request),
                failing: "Error creating the join token"
            ).decoded(ListedToken.self)
        } catch let error as APIClientError where error.refusal == nil && self.api.address == nil {
            throw CommandFailure(
                "Error! cluster.key: no such file. Name the cluster's key with -key, or a running agent with -http-addr.\n\(error)"
            )
        }
    }
}

struct ClusterListTokens: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "list-tokens", abstract: "Lists join tokens, with the nodes that joined with them",
        discussion: """
            A token that was created from the key file is listed after its first use. The list contains no secrets. \
            -format=json has all nodes with their ids.
            """)
    @OptionGroup(title: "HTTP API") var api: APIOptions

    func run() async throws {
        let answer = try await self.api.client().demand(
            .GET, "/v1/operator/join-tokens", query: Listing.query(self.api, []), failing: "Error listing join tokens")
        if self.api.format == .json { return Output.line(answer.text) }
        let list = try answer.decoded(ListedTokens.self)
        let rows = list.tokens.map { token in
            let limits = [token.node.map { "node \($0)" }, token.isForOneUse ? "one use" : nil].compactMap { $0 }
            return [
                token.id, token.role?.rawValue ?? "-", token.state.rawValue, token.expires ?? "-",
                limits.isEmpty ? "-" : limits.joined(separator: ", "), token.nodes.isEmpty ? "-" : token.nodeNames,
            ]
        }
        if !rows.isEmpty { Output.print(table: [["ID", "Role", "State", "Expires", "Only for", "Joined"]] + rows) }
        Output.error(
            "Tokens that were made from the key file are listed from their first use on."
                + (list.allRevoked.map { " All that were made until \($0) are revoked." } ?? ""))
    }
}

struct ClusterRevokeToken: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "revoke-token", abstract: "Revokes a join token, or all of them",
        usage: "\(Invocation.programName) cluster revoke-token [flags] ID | -file FILE | -all",
        discussion: """
            No node can join with a revoked token. Nodes that have joined stay: serai cluster shut-out removes one. A \
            revocation can't be undone, not by a restore either.

            A server token contains the cluster's secret. If one has leaked, also replace the key: serai cluster rotate-key.
            """)
    @Option(
        name: .customLong("file"),
        help: .init("Revoke the token in this file, also if it was never used.", valueName: "file"))
    var file: String?
    @Flag(name: .customLong("all"), help: "Revoke all tokens that exist so far, also those that were never used.")
    var all = false
    @OptionGroup(title: "HTTP API") var api: APIOptions
    @Argument(help: .init("The id from serai cluster list-tokens, or its first 8 digits.", valueName: "id"))
    var ids: [String] = []

    /// The token itself never leaves this machine.
    private func target() throws -> (id: String, query: [(String, String?)]) {
        guard self.ids.count + (self.file == nil ? 0 : 1) + (self.all ? 1 : 0) == 1 else {
            throw CommandFailure(
                "Error! name one token by its id or with -file, or use -all. serai cluster list-tokens shows the ids")
        }
        if self.all { return ("all", []) }
        var text = self.ids.first ?? ""
        if text.utf8.count <= 32, !text.isEmpty, text.allSatisfy(\.isHexDigit) { return (text, []) }
        if let path = self.file ?? (FileManager.default.fileExists(atPath: text) ? text : nil) {
            do throws(FileFailure) { text = try UserFiles.text(path) } catch { throw CommandFailure("Error! \(error)") }
        } else if !text.contains("serai-") {
            throw CommandFailure(
                "Error! this is neither the id of a join token nor a file. serai cluster list-tokens shows the ids")
        }
        do throws(CertificatesError) {
            let token = try JoinToken.decode(text)
            return (token.id, [("cluster", token.clusterID), ("role", token.role.rawValue)])
        } catch {
            throw CommandFailure("Error! \(error)")
        }
    }

    func run() async throws {
        let (id, query) = try self.target()
        let answer = try await self.api.client().demand(
            .DELETE, "/v1/operator/join-token/\(id)", query: query, failing: "Error revoking")
        let tokens = try answer.decoded(ListedTokens.self).tokens
        let secretWarning = """
            A server token contains the cluster's secret. Serai no longer joins with a revoked one, but whoever has it can still \
            act as any server. If one has leaked, replace the key:
              serai cluster rotate-key
            """
        let mayBeOfServer = self.all || tokens.contains { $0.role != .agent }
        if self.api.format == .json {
            if mayBeOfServer { Output.error(secretWarning) }
            return Output.line(answer.text)
        }
        if self.all {
            Output.line("Revoked all join tokens that exist so far. serai cluster token makes a new one.")
            Output.line("Nodes that have joined stay: serai cluster list-tokens shows them.")
        } else if let token = tokens.first {
            Output.line("Revoked the join token \(token.id).")
            if token.role == nil { Output.line("The cluster has never seen this id. Check it for typing errors.") }
            Output.line(
                token.nodes.isEmpty
                    ? "No node is known to have joined with it."
                    : "These nodes have joined with it, and stay: \(token.nodeNames)")
        }
        if tokens.contains(where: { !$0.nodes.isEmpty }) {
            Output.line("Shut out each that is not yours:\n  serai cluster shut-out NAME")
        }
        if mayBeOfServer { Output.line(secretWarning) }
    }
}

extension ListedToken {
    /// The newest ones.
    fileprivate var nodeNames: String {
        let shown = self.nodes.suffix(20).map { $0.isShutOut ? "\($0.node) (shut out)" : $0.node }
        let rest = self.nodes.count - shown.count
        return shown.joined(separator: ", ") + (rest > 0 ? " and \(rest) earlier ones (see -format=json)" : "")
    }
}
