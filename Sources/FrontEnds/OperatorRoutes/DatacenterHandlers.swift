import AccessPolicy
import ClusterAPI
import HTTPAPI
import JSON
import MeshPolicy
import Registry
import Units

/// The links to other datacenters. The tokens of clients travel over a link, so making one needs `acl:write`, too.
enum DatacenterHandlers {
    static var routes: [Route] {
        let write: RouteNeed = .single(.write, .operator)
        return [
            Route(.get, "/v1/operator/datacenters", Self.list, of: .operator, needs: .single(.read, .operator)),
            Route(.put, "/v1/operator/datacenter/token", Self.token, of: .operator, needs: .byContent),
            Route(
                .put, "/v1/operator/datacenter/join", Self.join, of: .operator, needs: .byContent, traits: .asksProvider
            ),
            Route(
                .put, "/v1/operator/datacenter/leave", Self.leave, of: .operator, needs: write, traits: .asksProvider),
            Route(
                .put, "/v1/operator/datacenter/accept", Self.accept, of: .operator, needs: .byContent,
                traits: .asksProvider),
            Route(
                .put, "/v1/operator/datacenter/promote", Self.promote, of: .operator, needs: .byContent,
                traits: .asksProvider),
            Route(.put, "/v1/operator/datacenter/link/*", Self.resume, of: .operator, needs: .byContent),
            Route(.delete, "/v1/operator/datacenter/link/*", Self.remove, of: .operator, needs: write),
        ]
    }

    private static func requireRightsToLink(_ request: APIRequest) throws(APIError) {
        try request.require(.write(.operator))
        try request.require(.write(.acl))
    }

    private static func links(_ api: HTTPAPI) throws(APIError) -> any DatacenterAPI {
        guard let links = api.datacenters else { throw APIError(501, "this server can't link datacenters") }
        return links
    }

    private static func list(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        // A server that has just started does not know its links yet.
        _ = try await api.view(.stale)
        return .json(request, sorting: try self.links(api).statuses)
    }

    private static func change(
        _ api: HTTPAPI, _ request: APIRequest,
        _ body: (any DatacenterAPI, DocumentStore) async throws(ClusterError) -> Void
    ) async throws(APIError) -> APIResponse {
        let (links, store): (any DatacenterAPI, DocumentStore) = (try self.links(api), try api.documents(for: request))
        do throws(ClusterError) { try await body(links, store) } catch { throw APIError(error) }
        return try await self.list(api, request)
    }

    private static func token(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        try self.requireRightsToLink(request)
        let (links, store): (any DatacenterAPI, DocumentStore) = (try self.links(api), try api.documents(for: request))
        let (name, time, addresses): (String, Nanoseconds?, [String]) = try request.decode { json throws(JSONError) in
            let fields = try JSONFields(json, type: "DatacenterToken")
            try fields.refuseOthers(than: ["Name", "TTL", "Addresses"])
            return (try fields.string("Name"), try fields.duration("TTL"), try fields.strings("Addresses"))
        }
        let lifetime: Nanoseconds = time ?? .seconds(24 * 3600)
        guard lifetime >= .seconds(1), lifetime <= .seconds(720 * 3600) else {
            throw APIError(400, "TTL must be between 1s and 720h")
        }
        let invitation: DatacenterInvitation = try await APIError.converting(
            await links.invite(name.asciiLowercased, for: lifetime, addresses: addresses, store))
        return .json(request, sorting: invitation)
    }

    private static func join(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        try self.requireRightsToLink(request)
        _ = try self.links(api)
        let (token, addresses, replaces): (Secret, [String], Bool) = try request.decode { json throws(JSONError) in
            let fields = try JSONFields(json, type: "DatacenterJoin")
            try fields.refuseOthers(than: ["Token", "Addresses", "Replace"])
            return (Secret(try fields.string("Token")), try fields.strings("Addresses"), try fields.bool("Replace"))
        }
        return try await self.change(api, request) { links, store throws(ClusterError) in
            try await links.join(token, addresses: addresses, replaces: replaces, store)
        }
    }

    /// Without the `Point` of a preview, it changes nothing and returns one.
    private static func accept(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        try self.requireRightsToLink(request)
        let links: any DatacenterAPI = try self.links(api)
        guard request.query.has("point") else {
            return .json(request, sorting: try await APIError.converting(await links.preview()))
        }
        guard let point = CopyPoint(request.query["point"]) else {
            throw APIError(400, "point: give the Point of the preview")
        }
        let revives: Bool = try request.flag("revive-tokens") ?? false
        var revived: Int = 0
        let response: APIResponse = try await self.change(api, request) { links, store throws(ClusterError) in
            revived = try await links.accept(point, revives: revives, store)
        }
        if revived == 0 { return response }
        return response.warning(
            "\(revived) of the revoked tokens work again: delete them. The primary keeps its last management token, "
                + "and deletes none if it mirrors Consul"
        )
    }

    private static func promote(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        try self.requireRightsToLink(request)
        let isForced: Bool = try request.flag("force") ?? false
        return try await self.change(api, request) { links, store throws(ClusterError) in
            try await links.promote(isForced: isForced, store)
        }
    }

    private static func leave(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let isForced: Bool = try request.flag("force") ?? false
        return try await self.change(api, request) { links, store throws(ClusterError) in
            try await links.leave(isForced: isForced, store)
        }
    }

    private static func resume(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        try self.requireRightsToLink(request)
        return try await self.change(api, request) { links, store throws(ClusterError) in
            try await links.resume(request.restText.asciiLowercased, store)
        }
    }

    private static func remove(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        try await self.change(api, request) { links, store throws(ClusterError) in
            try await links.remove(request.restText.asciiLowercased, store)
        }
    }
}
