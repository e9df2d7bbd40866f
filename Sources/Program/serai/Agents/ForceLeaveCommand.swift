import APIAnswers
import APIClient
import ArgumentParser
import Terminal
import Units

struct ForceLeaveCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "force-leave", abstract: "Removes a failed node",
        discussion: "A node that runs again comes back. To keep a node out, use serai cluster shut-out.")
    @OptionGroup(title: "HTTP API") var api: APIOptions
    @Flag(name: .customLong("prune"), help: "Accepted without effect: the node is always removed completely.")
    var prune = false
    @Flag(name: .customLong("wan"), help: "Accepted without effect: remove a server in its own datacenter.") var wan =
        false
    @Argument(help: "The node's name.") var nodes: [String] = []

    func run() async throws {
        guard self.nodes.count == 1 else {
            throw CommandFailure("A single node name must be specified to force leave.")
        }
        let name = self.nodes[0]
        try await self.api.demandOwnDatacenter()
        let client = try self.api.client()
        if self.wan { Output.error("-wan removes no link to a datacenter. Use serai datacenter remove NAME.") }
        let before = await self.server(name, client)
        do {
            _ = try await client.demand(
                .PUT, "/v1/agent/force-leave/" + PercentEncoding.of(name),
                query: (self.prune ? [("prune", "1")] : []) + (self.wan ? [("wan", "1")] : []),
                failing: "Error force leaving")
        } catch let failure as APIClientError where failure.refusal?.cause == .noLeader {
            throw CommandFailure(
                failure.description
                    + "\nWithout a leader, no node can be removed. serai operator raft list-peers shows which servers "
                    + "can't be reached, and what to do.")
        }
        self.api.showDone(
            ForcedLeave.report(
                name, wasServer: before != nil, stillServer: await self.server(name, client)?.ID,
                isInCatalog: await self.isInCatalog(name, client)))
    }

    private func server(_ name: String, _ client: APIClient) async -> RaftPeers.Server? {
        guard let answer = try? await client.send(.GET, "/v1/operator/raft/configuration"), answer.status == 200 else {
            return nil
        }
        return try? answer.decoded(RaftPeers.self).Servers.first { $0.Node == name }
    }

    private func isInCatalog(_ name: String, _ client: APIClient) async -> Bool {
        let answer = try? await client.send(.GET, "/v1/catalog/nodes")
        return (try? answer?.decoded([NodeRow].self).contains { $0.Node == name }) ?? false
    }
}

public enum ForcedLeave {
    /// Tells the user what was done and what remains to do.
    /// - Parameter stillServer: the node's server id, if it is still in the list of servers.
    public static func report(
        _ name: String, wasServer: Bool, stillServer: String?, isInCatalog: Bool
    ) -> String {
        if let id = stillServer {
            return
                "\(name) is a running server, so it was not removed. To remove it, run serai leave on that machine. If you "
                + "can't log in there, run " + Shell.line("serai operator raft remove-peer -id \(value: id)")
        }
        if isInCatalog {
            return "\(name) is running, so it was not removed. To remove it, run serai leave on that machine."
        }
        if wasServer {
            return
                "\(name) was removed from the servers and from the catalog. The cluster refuses it from now on. To use the "
                + "machine again, start it with an empty data directory and a new join token."
        }
        return
            "\(name) was removed from the catalog. If its agent is still running, the node comes back: stop the agent."
    }
}
