import ClusterAPI

/// `/v1/status/…` and the root path.
enum StatusHandlers {
    static func leader(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        _ = try ReadOptions(request.query, api.settings)
        let address = try await api.server.leaderAddress()
        return .json(request) { $0.string(address) }
    }

    static func peers(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        _ = try ReadOptions(request.query, api.settings)
        let addresses = try await api.server.peerAddresses()
        return .json(request) { $0.strings(addresses) }
    }

    static func root(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        var response = APIResponse.text(
            200, "Serai agent: the web interface is off. Set ui_config.enabled and restart. The API is under /v1/.")
        response.isRouted = false
        return response
    }
}
