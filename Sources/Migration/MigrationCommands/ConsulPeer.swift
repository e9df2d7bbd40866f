import APIClient
import AgentConfig
import ConsulGossip
import ConsulRecords
import JSON
import NIOCore
import Terminal

/// A server of Consul that is about to become a client agent of Serai.
struct ConsulPeer {
    private var client: APIClient
    private let name: String

    /// Throws unless Consul can do without this server.
    /// - Parameter replacements: the number of other healthy voters that it needs for that.
    init(_ machine: AgentMachine, token: String?, replacements: Int) async throws {
        self.client = machine.client
        self.client.token = token
        self.name = machine.configuration.nodeName
        let voters: [JSONValue] = try await self.get("/v1/operator/autopilot/health")[field: "Servers"].elements.filter
        {
            $0.flag("Voter") && $0.text("Name") != self.name
        }
        let healthy: Int = voters.count { $0.flag("Healthy") }
        let needed: Int = max(replacements, voters.count / 2 + 1)
        guard healthy >= needed else {
            throw unchanged(
                "this is a server, and Consul has \(healthy) other healthy voters of the \(needed) that it needs. "
                    + "Start interim servers, and wait until consul operator raft list-peers shows them as voters")
        }
        // Consul's client agents would go on sending their requests here.
        let agents: [String] = try await self.get("/v1/agent/members").elements.filter { member in
            let tags: JSONValue = member[field: "Tags"]
            return member.number("Status") == 1 && tags.text("role") == "node"
                && tags.text(GossipState.movedTag).isEmpty
        }.map { $0.text("Name") }
        guard agents.isEmpty else {
            throw unchanged(
                "this is a server. Move the client agents first: \(Output.harmless(agents.sorted().joined(separator: ", ")))"
            )
        }
    }

    /// Takes the server out of the Raft configuration, so that no quorum needs it. Consul adds it again while it runs.
    func leave() async throws {
        let end: ContinuousClock.Instant = .now + .seconds(60)
        var hasLed: Bool = false
        repeat {
            do {
                let own: JSONValue? = try await self.get("/v1/operator/raft/configuration")[field: "Servers"].elements
                    .first { $0.text("Node") == self.name }
                if own == nil, !hasLed { return }
                guard let own else { continue }
                // A leader holds its clients' requests during the election, and the next leader adds it again.
                if own.flag("Leader") { Output.error("\(self.name) is Consul's leader. Writes wait for an election.") }
                let reply: AgentReply = try await self.client.respond(
                    .DELETE, "/v1/operator/raft/peer", query: [("id", own.text("ID"))], body: nil, timeout: .seconds(15)
                )
                guard reply.status == 200 else {
                    throw unchanged("Consul can't remove this server: \(Output.harmless(reply.text))")
                }
                guard own.flag("Leader") else { return }
                hasLed = true
            } catch {
                if !hasLed { throw error }
            }
        } while try await Self.pause(until: end)
        throw unchanged("Consul has elected no other leader")
    }

    private static func pause(until end: ContinuousClock.Instant) async throws -> Bool {
        try await Task.sleep(for: .milliseconds(100))
        return ContinuousClock.now < end
    }

    private func get(_ path: String) async throws -> JSONValue {
        let reply: AgentReply = try await self.client.respond(.GET, path, query: [], body: nil, timeout: .seconds(15))
        // Autopilot reports an unhealthy server with 429.
        guard [200, 429].contains(reply.status), let json = try? JSONValue.parse(reply.body) else {
            throw unchanged(
                "this is a server, and its move needs a leader and a management token. \(path) gives \(reply.status): \(Output.harmless(reply.text))"
            )
        }
        return json
    }
}
