import APIAnswers
import ClusterAPI
import HTTPAPI
import JSON
import LocalAgent
import Protocol
import Units

/// The figures of all servers in one answer, for the web interface.
struct ServersHandlers {
    /// Describes the machine, as `/v1/agent/host` does.
    let host: @Sendable () async -> JSONValue

    private static let path = "/v1/internal/server"

    /// What this server knows about itself.
    func one(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let figures = await self.figures(api)
        return .json(request) { $0.value(figures) }
    }

    /// All servers from the leader's point of view, each with its own figures. Those of a server that does not answer are null.
    func all(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let found = try await ServersHealth(api)
        let server = try api.server
        let (here, question) = (api.cluster.identity.nodeUUID, api.question(Self.path, for: request))
        let figures = await withTaskGroup(of: (String, JSONValue).self) { group in
            for other in found.servers {
                let (id, address) = (other.uuid, other.member.address)
                group.addTask {
                    (id, id == here ? await self.figures(api) : await self.figures(server, address, question))
                }
            }
            return await group.reduce(into: [String: JSONValue]()) { $0[$1.0] = $1.1 }
        }
        return .json(request) { writer in
            writer.object { writer in
                writer.field("HasLeader", found.servers.contains(where: \.isLeader))
                writer.field("Healthy", found.isHealthy)
                writer.field("FailureTolerance", found.tolerance)
                writer.field("Term", found.term)
                writer.array("Servers", found.servers) { $0.line($1, found, figures[$1.uuid] ?? .null) }
            }
        }
    }

    private func figures(
        _ server: any ServerAPI, _ address: String, _ question: PeerHTTPRequest
    ) async -> JSONValue {
        guard let answer = await server.ask(question, ofServerAt: address, timeout: .seconds(2)), answer.status == 200
        else { return .null }
        return (try? JSONValue.parse(Array(answer.body))) ?? .null
    }

    private func figures(_ api: HTTPAPI) async -> JSONValue {
        guard let figures = await (try? api.server)?.figures() else { return .null }
        let disk = await self.host().fields["Disk"]?.fields
        return .object([
            .init(name: "DiskFree", value: disk?["free"] ?? .null),
            .init(name: "DiskTotal", value: disk?["total"] ?? .null),
            .init(name: "StoredBytes", value: .number("\(figures.storedBytes)")),
            .init(name: "CertificateSeconds", value: .number("\(figures.certificateExpiry)")),
            .init(
                name: "WriteMilliseconds",
                value: .array(figures.writeTimes.map { $0.map { .number("\($0)") } ?? .null })),
        ])
    }
}

extension JSONWriter {
    fileprivate mutating func line(_ server: ServerHealth, _ found: ServersHealth, _ figures: JSONValue) {
        self.object { writer in
            writer.field("ID", server.uuid)
            writer.field("Name", server.member.name)
            writer.field("Address", server.member.address)
            writer.field("Leader", server.isLeader)
            writer.field("Voter", server.isVoter)
            writer.field("Healthy", found.isHealthy(server))
            writer.field("Reachable", found.nodeStatus(server) == "alive")
            writer.field("Recovering", server.isQuarantined)
            writer.field("EntriesBehind", server.lag)
            writer.field("LastContactMilliseconds", server.lastContact.rawValue / 1_000_000)
            writer.field("StableSince", server.stableSinceText)
            writer.field("Figures") { $0.value(figures) }
        }
    }
}
