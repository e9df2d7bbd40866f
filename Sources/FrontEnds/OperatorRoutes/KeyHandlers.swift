import ClusterAPI
import HTTPAPI
import JSON
import Protocol

/// `/v1/operator/cluster-key`: the state of the cluster's key, and its replacement. No answer contains a secret.
enum KeyHandlers {
    static func status(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        try await self.answer(PeerKeyOrder(), api, request)
    }

    /// The request names the number of the new key. So it can be repeated, and never begins a second replacement.
    static func replace(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let order = try request.decode { json throws(JSONError) in
            let fields = try JSONFields(json, type: "ClusterKeyRequest")
            try fields.refuseOthers(than: ["Number", "Prepare", "Without"])
            var order = PeerKeyOrder()
            order.number = try fields.count("Number")
            order.onlyPrepares = try fields.bool("Prepare")
            order.without = try fields.strings("Without")
            return order
        }
        guard order.number > 1 else {
            throw APIError(400, "Number: must be the number of the new key, one more than GET \(KeyStatus.path) shows")
        }
        return try await self.answer(order, api, request)
    }

    private static func answer(
        _ order: PeerKeyOrder, _ api: HTTPAPI, _ request: APIRequest
    ) async throws(APIError) -> APIResponse {
        guard let keys = try api.server as? any KeyAPI else { throw APIError(501, "this server has no cluster key") }
        let status: KeyStatus = try await APIError.converting(await keys.keyStatus(after: order))
        return .json(request, sorting: status)
    }
}
