import ClusterAPI
import HTTPAPI
import LocalAgent
import Protocol
import Units

/// `/v1/operator/…` (see Consul's API documentation, "Snapshot" and "Operator").
enum OperatorHandlers {
    static func status(_ api: HTTPAPI) async throws(APIError) -> PeerRaftStatus {
        let server = try api.server
        do throws(ClusterError) {
            return try await server.raftStatus()
        } catch {
            throw APIError(error)
        }
    }

    private static func perform(_ admin: PeerRaftAdmin, _ api: HTTPAPI) async throws(APIError) {
        let server = try api.server
        do throws(ClusterError) {
            try await server.raftAdmin(admin)
        } catch {
            throw APIError(error)
        }
    }

    static func raftConfiguration(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let status = try await self.status(api)
        return .json(request) { writer in
            writer.object { writer in
                writer.key("Servers")
                writer.array(ServerHealth.all(status)) { writer, server in
                    writer.object { writer in
                        writer.field("ID", server.uuid)
                        writer.field("Node", server.member.name)
                        writer.field("Address", server.member.address)
                        writer.key("Leader")
                        writer.bool(server.isLeader)
                        writer.field("ProtocolVersion", "3")
                        writer.key("Voter")
                        writer.bool(server.isVoter)
                        writer.key("LastIndex")
                        writer.number(server.lastIndex)
                        // Consul does not answer this request without a leader, so this field is an addition.
                        if status.leader == 0 {
                            writer.field("LastContact", GoDuration.format(server.lastContact))
                        }
                    }
                }
                // Consul's library does not set this field, so clients expect 0.
                writer.key("Index")
                writer.number(0)
            }
        }
    }

    static func removePeer(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let id = request.query["id"]
        let address = request.query["address"]
        if id.isEmpty && address.isEmpty {
            throw APIError(
                400, "Must specify either ?id with the server's ID or ?address with IP:port of peer to remove")
        }
        if !id.isEmpty && !address.isEmpty { throw APIError(400, "Must specify only one of ?id or ?address") }
        let servers = ServerHealth.all(try await self.status(api))
        let found = servers.first { id.isEmpty ? $0.member.address == address : $0.isCalled(id) }
        guard let found else {
            let what = id.isEmpty ? "address \"\(address)\"" : "id \"\(id)\""
            throw APIError(500, "\(what) was not found in the Raft configuration")
        }
        var admin = PeerRaftAdmin()
        admin.kind = .remove
        admin.nodeID = found.member.id
        admin.address = found.member.address
        admin.name = found.member.name
        try await self.perform(admin, api)
        return .empty
    }

    static func transferLeader(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        var admin = PeerRaftAdmin()
        admin.kind = .transfer
        let id = request.query["id"]
        if !id.isEmpty {
            let servers = ServerHealth.all(try await self.status(api))
            guard let target = servers.first(where: { $0.isCalled(id) && $0.isVoter }) else {
                throw APIError(500, "id \"\(id)\" was not found in the Raft configuration")
            }
            admin.nodeID = target.member.id
            admin.address = target.member.address
            admin.name = target.member.name
        }
        try await self.perform(admin, api)
        return .json(request) { writer in
            writer.object {
                $0.key("Success")
                $0.bool(true)
            }
        }
    }
}

extension ServerHealth {
    var uuid: String { NodeID(self.member.id).uuid }

    fileprivate func isCalled(_ id: String) -> Bool { id == self.uuid || id == NodeID(self.member.id).description }
}
