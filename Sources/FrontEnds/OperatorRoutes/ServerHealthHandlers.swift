import ClusterAPI
import HTTPAPI
import JSON
import LocalAgent
import Protocol
import Registry
import Units

/// `/v1/operator/autopilot/health` and `/state`: the same servers in two formats (see Consul's API documentation,
/// "Operator" and "Autopilot").
struct ServerHealthHandlers {
    let agent: any LocalAgentAPI

    /// The status is 429, with the same body, when the cluster is not healthy.
    func health(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let found = try await ServersHealth(api, self.agent)
        return .json(request, status: found.isHealthy ? 200 : 429) { writer in
            writer.object { writer in
                writer.key("Healthy")
                writer.bool(found.isHealthy)
                writer.key("FailureTolerance")
                writer.number(found.tolerance)
                writer.key("Servers")
                writer.array(found.servers) { writer, server in
                    writer.object { writer in
                        writer.field("ID", server.uuid)
                        writer.field("Name", server.member.name)
                        writer.field("Address", server.member.address)
                        writer.field("SerfStatus", found.nodeStatus(server))
                        writer.versions(server, found)
                        writer.key("Leader")
                        writer.bool(server.isLeader)
                        writer.progress(server, found)
                        writer.key("Voter")
                        writer.bool(server.isVoter)
                        writer.field("StableSince", server.stableSinceText)
                    }
                }
            }
        }
    }

    func state(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let found = try await ServersHealth(api, self.agent)
        return .json(request) { writer in
            writer.object { writer in
                writer.key("Healthy")
                writer.bool(found.isHealthy)
                writer.key("FailureTolerance")
                writer.number(found.tolerance)
                // This differs from the value above only with redundancy zones, which are part of Consul's enterprise edition.
                writer.key("OptimisticFailureTolerance")
                writer.number(found.tolerance)
                writer.key("Servers")
                writer.object { writer in
                    for server in found.servers.sorted(by: { $0.uuid < $1.uuid }) {
                        writer.key(text: server.uuid)
                        writer.serverState(server, found)
                    }
                }
                writer.field("Leader", found.servers.first(where: \.isLeader)?.uuid ?? "")
                writer.key("Voters")
                writer.stringsOrNull(found.servers.filter(\.isVoter).map(\.uuid))
            }
        }
    }
}

/// The servers from the leader's point of view, and conclusions about their health.
struct ServersHealth {
    let servers: [ServerHealth]
    let isHealthy: Bool
    /// The number of voters that may still fail.
    let tolerance: Int
    let term: UInt64
    let version: String
    private let rules: AutopilotSettings
    private let registry: Registry?

    init(_ api: HTTPAPI, _ agent: any LocalAgentAPI) async throws(APIError) {
        let status = try await OperatorHandlers.status(api)
        // This is also reported while there is no leader.
        let registry = try api.server.currentView?.registry
        let rules = registry.map { AutopilotSettings.stored(in: $0).settings } ?? AutopilotSettings()
        let servers = ServerHealth.all(status)
        let voters = servers.filter(\.isVoter)
        let healthyVoters = voters.count { $0.isHealthy(rules) }
        self.servers = servers
        self.isHealthy = status.leader != 0 && servers.allSatisfy { $0.isHealthy(rules) }
        self.tolerance = max(0, healthyVoters - (voters.count / 2 + 1))
        self.term = status.term
        self.version = await agent.description().version
        self.rules = rules
        self.registry = registry
    }

    func isHealthy(_ server: ServerHealth) -> Bool { server.isHealthy(self.rules) }
    func nodeStatus(_ server: ServerHealth) -> String { server.isReachable(self.rules) ? "alive" : "failed" }
    func meta(of server: ServerHealth) -> StringMap {
        self.registry?.node(named: server.member.name).value?.meta ?? .empty
    }
}

extension ServerHealth {
    /// Go's zero time when unknown.
    var stableSinceText: String {
        self.stableSince.map { HTTPDate.rfc3339(second: Int(clamping: $0 / 1000)) } ?? "0001-01-01T00:00:00Z"
    }
}

extension JSONWriter {
    fileprivate mutating func versions(_ server: ServerHealth, _ found: ServersHealth) {
        self.field("Version", found.version)
        if let own: String = found.meta(of: server)[SeraiVersion.metaKey] { self.field("SeraiVersion", own) }
    }

    fileprivate mutating func progress(_ server: ServerHealth, _ found: ServersHealth) {
        self.field("LastContact", GoDuration.format(server.lastContact))
        self.key("LastTerm")
        self.number(found.term)
        self.key("LastIndex")
        self.number(server.lastIndex)
        self.key("Healthy")
        self.bool(found.isHealthy(server))
    }

    fileprivate mutating func serverState(_ server: ServerHealth, _ found: ServersHealth) {
        self.object { writer in
            writer.field("ID", server.uuid)
            writer.field("Name", server.member.name)
            writer.field("Address", server.member.address)
            writer.field("NodeStatus", found.nodeStatus(server))
            writer.versions(server, found)
            writer.progress(server, found)
            writer.field("StableSince", server.stableSinceText)
            writer.field("Status", server.isLeader ? "leader" : server.isVoter ? "voter" : "non-voter")
            writer.key("Meta")
            writer.map(found.meta(of: server))
            // The server's intended role.
            writer.field("NodeType", "voter")
        }
    }
}
