import APIAnswers
import Admission
import ClusterAPI
import HTTPAPI
import JSON
import LocalAgent
import Protocol
import Registry
import Units

/// `/v1/operator/…` (see Consul's API documentation, "Snapshot" and "Operator").
enum OperatorHandlers {
    static func status(_ api: HTTPAPI) async throws(APIError) -> PeerRaftStatus {
        let server = try api.server
        return try await APIError.converting(await server.raftStatus())
    }

    private static func perform(_ admin: PeerRaftAdmin, _ api: HTTPAPI) async throws(APIError) {
        let server = try api.server
        try await APIError.converting(await server.raftAdmin(admin))
    }

    static func raftConfiguration(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        .json(request, encoding: RaftPeers(try await self.status(api)))
    }

    /// `?id` may be a server's `node_id`.
    private static func serverID(in request: APIRequest, _ api: HTTPAPI) -> String {
        api.newestState?.ownID(for: request.query["id"]) ?? request.query["id"]
    }

    static func removePeer(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let id: String = self.serverID(in: request, api)
        let address = request.query["address"]
        if id.isEmpty && address.isEmpty {
            throw APIError(
                400, "Must specify either ?id with the server's ID or ?address with IP:port of peer to remove")
        }
        if !id.isEmpty && !address.isEmpty { throw APIError(400, "Must specify only one of ?id or ?address") }
        var members: [PeerMember] = ServerHealth.all(try await self.status(api)).map(\.member)
        // Autopilot may have removed the server already. The request then keeps it from returning.
        for permit in try api.server.currentView.map({ Ledger($0.registry).returnPermits }) ?? [] {
            var member = PeerMember()
            (member.id, member.name, member.address) = (permit.id.rawValue, permit.name, permit.address)
            members.append(member)
        }
        let found: PeerMember? = members.first { id.isEmpty ? $0.address == address : $0.isCalled(id) }
        guard let found else {
            let what = id.isEmpty ? "address \"\(address)\"" : "id \"\(id)\""
            throw APIError(500, "\(what) was not found in the Raft configuration")
        }
        var admin = PeerRaftAdmin()
        admin.kind = .remove
        admin.nodeID = found.id
        admin.address = found.address
        admin.name = found.name
        try await self.perform(admin, api)
        return .empty
    }

    static func transferLeader(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        var admin = PeerRaftAdmin()
        admin.kind = .transfer
        let id: String = self.serverID(in: request, api)
        if !id.isEmpty {
            let servers = ServerHealth.all(try await self.status(api))
            guard let target = servers.first(where: { $0.member.isCalled(id) && $0.isVoter }) else {
                throw APIError(500, "id \"\(id)\" was not found in the Raft configuration")
            }
            admin.nodeID = target.member.id
            admin.address = target.member.address
            admin.name = target.member.name
        }
        try await self.perform(admin, api)
        return .json(request) { writer in writer.object { $0.field("Success", true) } }
    }
}

extension PeerMember {
    fileprivate func isCalled(_ id: String) -> Bool { id == NodeID(self.id).uuid || id == NodeID(self.id).description }
}
