import APIAnswers
import APIClient
import ArgumentParser
import Terminal
import Units

struct OperatorCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "operator", abstract: "Tools for operators of the cluster",
        subcommands: [OperatorAutopilot.self, OperatorRaft.self, OperatorUsage.self])
}

struct OperatorRaft: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "raft", abstract: "Shows and changes the servers of the Raft cluster",
        subcommands: [
            RaftListPeers.self, RaftRecover.self, RaftRejoin.self, RaftRemovePeer.self, RaftTakeOver.self,
            RaftTransferLeader.self,
        ])
}

struct RaftListPeers: AsyncParsableCommand {
    static let configuration = CommandConfiguration(commandName: "list-peers", abstract: "Lists the Raft peers")
    @OptionGroup(title: "HTTP API") var api: APIOptions
    @Flag(name: .customLong("detailed"), help: "Show each server's last log entry, and how many entries it is behind.")
    var detailed = false

    func run() async throws {
        let answer = try await self.api.client().demand(
            .GET, "/v1/operator/raft/configuration", query: Listing.query(self.api, []), failing: "Error getting peers")
        if self.api.format == .json { return Output.line(answer.text) }
        let servers = try answer.decoded(RaftPeers.self).Servers
        let leaderIndex = servers.first(where: \.Leader)?.LastIndex ?? 0
        let rows = servers.map { server in
            [
                server.Node, server.ID, server.Address, server.Leader ? "leader" : "follower", "\(server.Voter)",
                server.ProtocolVersion ?? "3",
            ] + (self.detailed ? self.progress(server, leaderIndex) : [])
        }
        let more = self.detailed ? ["Commit Index", "Trails Leader By"] : []
        Output.print(table: [["Node", "ID", "Address", "State", "Voter", "RaftProtocol"] + more] + rows)
        if servers.contains(where: \.Leader) { return }
        let report = QuorumReport(
            servers.map { server in
                QuorumReport.Server(
                    name: server.Node, address: server.Address, isVoter: server.Voter,
                    silence: server.LastContact.flatMap { GoDuration.parse($0) })
            })
        Output.error(report.text)
    }

    private func progress(_ server: RaftPeers.Server, _ leaderIndex: UInt64) -> [String] {
        let index = server.LastIndex ?? 0
        let lag = leaderIndex > index ? leaderIndex - index : 0
        return ["\(index)", server.Leader ? "-" : "\(lag) commit\(lag == 1 ? "" : "s")"]
    }
}

struct RaftRemovePeer: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "remove-peer", abstract: "Removes a server from the Raft configuration")
    @OptionGroup(title: "HTTP API") var api: APIOptions
    @Option(name: .customLong("id"), help: "The server's id.") var id: String?
    @Option(name: .customLong("address"), help: "The server's RPC address.") var address: String?

    func run() async throws {
        guard let (key, value) = self.id.map({ ("id", $0) }) ?? self.address.map({ ("address", $0) }) else {
            throw CommandFailure("Error removing peer: an address or id is required for the peer to remove")
        }
        if self.id != nil, self.address != nil {
            throw CommandFailure("Error removing peer: cannot give both an address and id")
        }
        _ = try await self.api.client().demand(
            .DELETE, "/v1/operator/raft/peer", query: [(key, value)], failing: "Error removing peer")
        self.api.showDone("Removed peer with \(key) \"\(value)\"")
    }
}

struct RaftTransferLeader: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "transfer-leader", abstract: "Transfers leadership to another server")
    @OptionGroup(title: "HTTP API") var api: APIOptions
    @Option(name: .customLong("id"), help: "The new leader's id; by default the most up-to-date server.") var id:
        String?

    func run() async throws {
        _ = try await self.api.client().demand(
            .PUT, "/v1/operator/raft/transfer-leader", query: self.id.map { [("id", $0)] } ?? [],
            failing: "Error transferring leadership")
        self.api.showDone("Success")
    }
}
