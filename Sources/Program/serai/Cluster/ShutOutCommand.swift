import APIClient
import Admission
import ArgumentParser
import Certificates
import Terminal
import Units

struct ClusterShutOut: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "shut-out", abstract: "Bans a node, such as a compromised one: its certificate is rejected",
        usage: "\(Invocation.programName) cluster shut-out [flags] NODE | -undo NODE | -list",
        discussion: """
            The servers close the node's connections within seconds, and refuse it from then on, also after restarts and \
            restores. Its services leave the catalog. A server is removed from the cluster. The command then says what else \
            you must replace.

            The name stays free: a rebuilt machine can join under it, with an empty data directory.
            """)
    @Flag(name: .customLong("list"), help: "List the banned nodes.") var list = false
    @Flag(name: .customLong("undo"), help: "Let the node in again.") var undo = false
    @OptionGroup(title: "HTTP API") var api: APIOptions
    @Argument(help: .init("The node's name or id.", valueName: "node")) var nodes: [String] = []

    private static let path = "/v1/operator/shut-out"

    func run() async throws {
        guard self.nodes.count == (self.list ? 0 : 1), !(self.list && self.undo) else {
            throw CommandFailure("Error! name one node, or use -list. serai members shows the names")
        }
        let client = try self.api.client()
        let answer =
            if let node = self.nodes.first {
                try await client.demand(
                    self.undo ? .DELETE : .PUT, "\(Self.path)/\(PercentEncoding.of(node))",
                    failing: self.undo ? "Error letting the node in" : "Error shutting out the node")
            } else {
                try await client.demand(
                    .GET, Self.path, query: Listing.query(self.api, []),
                    failing: "Error listing the nodes that are shut out")
            }
        let nodes = try answer.decoded([ListedShutOut].self)
        if self.api.format == .json {
            if !self.list, !self.undo { Output.error(Self.nextSteps(nodes)) }
            return Output.line(answer.text)
        }
        if self.list { return Self.show(nodes) }
        for node in nodes { Output.line(self.undo ? node.letInText : node.shutOutText) }
        if !self.undo { Output.line("\n" + Self.nextSteps(nodes)) }
    }

    private static func show(_ nodes: [ListedShutOut]) {
        if nodes.isEmpty { return Output.error("No node is shut out.") }
        let rows = nodes.map { node in
            let tokens = node.tokens.map { "\($0.id) (\($0.state.rawValue))" } + (node.hasUsedJWT ? ["a JWT"] : [])
            return [
                node.node.isEmpty ? "-" : node.node, node.id, node.role.rawValue,
                node.isRefused ? node.time : "not removed yet",
                tokens.isEmpty ? "unknown" : tokens.joined(separator: ", "),
            ]
        }
        Output.print(table: [["Node", "ID", "Role", "Since", "Joined with"]] + rows)
    }

    /// What the machine's disk still allows, and what ends that.
    private static func nextSteps(_ nodes: [ListedShutOut]) -> String {
        var steps: [String] = []
        if nodes.contains(where: { $0.role == .server }) {
            steps.append(
                "A server's disk has the cluster's key, with which a thief can come back as any node. Replace the key:\n"
                    + "    serai cluster rotate-key")
        }
        for id in Set(nodes.flatMap(\.tokens).filter { $0.state == .valid }.map(\.id)).sorted() {
            steps.append(
                "Its join token is still valid. With it, the machine can come back under a new id. Revoke it:\n"
                    + Shell.line("    serai cluster revoke-token \(id)"))
        }
        if nodes.contains(where: { $0.tokens.isEmpty && !$0.hasUsedJWT }) {
            steps.append(
                "The cluster does not know what it has joined with. With a join token or JWT on its disk, the machine can come "
                    + "back under a new id. Let the JWT expire, and revoke the tokens:\n    serai cluster revoke-token -all"
            )
        }
        if nodes.contains(where: \.hasUsedJWT) {
            steps.append(
                "The JWT that it has joined with is refused. With a newer one, the machine can come back under a new id. Stop "
                    + "the issuer from giving it any. Until those that it has expire, exclude its name in the claim_assertions of "
                    + "auto_config.authorization on all servers.")
        }
        let services = Set(nodes.flatMap(\.services)).sorted().map(\.debugDescription)
        steps.append(
            "Its disk has its ACL tokens and those of its services. Find their accessors, and delete them:\n"
                + "    serai acl token list\n    serai acl token delete -id ACCESSOR"
        )
        steps.append(
            "Mesh certificates of its services stay valid until they expire. Deny their calls with intentions. It ran "
                + (services.isEmpty ? "none that your token may read" : services.joined(separator: ", ")) + ".")
        return "If the machine is in the wrong hands (see docs/guides/leaks.md):\n"
            + steps.map { "- \($0)" }.joined(separator: "\n")
    }
}

extension ListedShutOut {
    private var label: String {
        self.node.isEmpty ? "the node \(self.id)" : "the \(self.role) \(self.node) (\(self.id))"
    }

    fileprivate var shutOutText: String {
        self.isRefused
            ? "Shut out \(self.label). Its certificate is refused, and its services leave the catalog."
            : "Shut out \(self.label). The leader is about to remove it: check with serai cluster shut-out -list on another node."
    }

    fileprivate var letInText: String {
        self.isRefused
            ? "Took \(self.label) off the list. It had been removed before, so it needs an empty data directory to join again."
            : "Let \(self.label) in again. If it runs, it is back within seconds."
    }
}
