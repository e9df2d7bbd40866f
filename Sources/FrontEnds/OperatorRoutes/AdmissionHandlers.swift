import AccessPolicy
import Admission
import Certificates
import ClusterAPI
import HTTPAPI
import JSON
import Units

/// Join tokens, and nodes that are shut out.
enum AdmissionHandlers {
    static var routes: [Route] {
        let (read, write) = (RouteNeed.single(.read, .operator), RouteNeed.single(.write, .operator))
        return [
            Route(.get, "/v1/operator/join-tokens", Self.tokens, of: .operator, needs: read),
            Route(.put, "/v1/operator/join-token", Self.makeToken, of: .operator, needs: write),
            Route(
                .delete, "/v1/operator/join-token/*", Self.revoke, of: .operator, selects: ["role"], needs: write,
                traits: .secretInPath),
            Route(.get, "/v1/operator/shut-out", Self.shutOuts, of: .operator, needs: read),
            Route(.put, "/v1/operator/shut-out/*", Self.shutOut, of: .operator, needs: write),
            Route(.delete, "/v1/operator/shut-out/*", Self.letIn, of: .operator, needs: write),
        ]
    }

    private static func ledger(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> Ledger {
        let view = try await api.view(try ReadOptions(request.query, api.settings).consistency)
        return try api.server.ledger(of: view.registry)
    }

    private static func answer(_ request: APIRequest, _ value: some AdmissionAnswer) -> APIResponse {
        .json(request) { $0.value(value.jsonValue) }
    }

    private static func change<Answer: AdmissionAnswer>(
        _ api: HTTPAPI, _ request: APIRequest, _ body: (AdmissionChanges) async throws(ClusterError) -> Answer
    ) async throws(APIError) -> APIResponse {
        // A change may consist of several writes, and a number belongs to one.
        var unnumbered = request
        unnumbered.number = nil
        let changes = AdmissionChanges(try api.server, documents: try api.documents(for: unnumbered))
        do throws(ClusterError) {
            return self.answer(request, try await body(changes))
        } catch {
            throw APIError(error)
        }
    }

    // MARK: - Tokens

    private static func tokens(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        self.answer(request, try await self.ledger(api, request).tokens(now: .now()))
    }

    private static func makeToken(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let (roleName, node, isForOneUse, time) = try request.decode { json throws(JSONError) in
            let fields = try JSONFields(json, type: "JoinToken")
            try fields.refuseOthers(than: ["Role", "Node", "Once", "TTL"])
            let node = fields.has("Node") ? try fields.string("Node") : nil
            return (try fields.string("Role"), node, try fields.bool("Once"), try fields.duration("TTL"))
        }
        guard let role = roleName.isEmpty ? .agent : NodeRole(rawValue: roleName) else {
            throw APIError(400, "Role must be server or agent")
        }
        if let time, time < .seconds(1) { throw APIError(400, "TTL must be at least 1s") }
        // It contains the cluster's secret, which outlasts every right.
        if role == .server {
            guard api.callers.isEnabled else {
                throw APIError(
                    403,
                    "without access control, the API makes no server token, because it contains the cluster's secret. Run this "
                        + "on a server: serai cluster token -role server -key DATA/cluster.key")
            }
            try request.require(.write(.acl))
        }
        guard let issuer = try api.server as? any JoinTokenIssuer else { throw APIError(ClusterError.notAServer) }
        return try await self.change(api, request) { changes throws(ClusterError) in
            try await changes.makeToken(
                role: role, lifetime: time.map { Int64($0.rawValue / 1_000_000_000) },
                limits: JoinToken.Limits(node: node, isForOneUse: isForOneUse), secret: try await issuer.clusterSecret()
            )
        }
    }

    /// Whoever has the token's file can add `?cluster` and `?role`.
    private static func revoke(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        if let cluster = request.query.first("cluster"), let own = (try api.server as? any JoinTokenIssuer)?.clusterID,
            cluster != own
        {
            throw APIError(400, "the join token belongs to another cluster: this one is \(own)")
        }
        let (id, role) = (request.restText.asciiLowercased, NodeRole(rawValue: request.query["role"]))
        return try await self.change(api, request) { changes throws(ClusterError) in
            id == "all" ? try await changes.revokeAll() : try await changes.revoke(id, role: role)
        }
    }

    // MARK: - Nodes

    private static func shutOuts(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let ledger = try await self.ledger(api, request)
        return self.answer(request, self.shown(ledger.listed(ledger.shutOuts, now: .now()), to: request))
    }

    private static func shown(_ shutOuts: [ListedShutOut], to request: APIRequest) -> [ListedShutOut] {
        shutOuts.map { shutOut in
            var shown: ListedShutOut = shutOut
            shown.services.removeAll { !request.caller.permits(.read(.service, $0)) }
            return shown
        }
    }

    private static func node(_ request: APIRequest) throws(APIError) -> String {
        if request.rest.isEmpty { throw APIError(400, "Missing node name") }
        return request.restText
    }

    private static func shutOut(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let node = try self.node(request)
        return try await self.change(api, request) { changes throws(ClusterError) in
            self.shown(try await changes.shutOut(node), to: request)
        }
    }

    private static func letIn(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let node = try self.node(request)
        return try await self.change(api, request) { changes throws(ClusterError) in
            self.shown(try await changes.letIn(node), to: request)
        }
    }
}
