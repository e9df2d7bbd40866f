import APIAnswers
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
    /// The status is 429, with the same body, when the cluster is not healthy.
    func health(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let found = try await ServersHealth(api)
        return .json(request, status: found.isHealthy ? 200 : 429) { writer in
            writer.object { writer in
                writer.field("Healthy", found.isHealthy)
                writer.field("FailureTolerance", found.tolerance)
                writer.array("Servers", found.servers) { writer, server in
                    writer.object { writer in
                        writer.field("ID", server.uuid)
                        writer.field("Name", server.member.name)
                        writer.field("Address", server.member.address)
                        writer.field("SerfStatus", found.nodeStatus(server))
                        writer.field("Version", found.version)
                        if let own = found.seraiVersion(of: server) { writer.field("SeraiVersion", own) }
                        writer.field("Leader", server.isLeader)
                        writer.field("LastContact", GoDuration.format(server.lastContact))
                        writer.field("LastTerm", found.term)
                        writer.field("LastIndex", server.lastIndex)
                        writer.field("Healthy", found.isHealthy(server))
                        writer.field("Voter", server.isVoter)
                        writer.field("StableSince", server.stableSinceText)
                    }
                }
            }
        }
    }

    func state(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        .json(request, encoding: ServerStates(try await ServersHealth(api)))
    }
}

extension ServersHealth {
    /// It needs no leader.
    init(_ api: HTTPAPI) async throws(APIError) {
        let status: PeerRaftStatus = try await OperatorHandlers.status(api)
        self.init(status, try api.server.currentView?.registry, version: SeraiVersion.ofConsul)
    }
}
