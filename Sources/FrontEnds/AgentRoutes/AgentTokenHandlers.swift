import AccessPolicy
import ClusterAPI
import HTTPAPI
import JSON
import NIOPosix
import Units

/// `PUT /v1/agent/token/:slot`: the tokens that this agent uses itself (see Consul's API documentation, "Update ACL
/// Tokens").
enum AgentTokenHandlers {
    static func set(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        guard api.callers.isEnabled else { throw APIError(401, "ACL support disabled") }
        let name = request.restText
        let token = try request.decode("Request decode failed: ") { json throws(JSONError) in
            try JSONFields(json, type: "api.AgentToken").string("Token")
        }
        guard let slot = AccessTokens.Slot(named: name) else { throw APIError(404, "Token \"\(name)\" is unknown") }
        do {
            // Storing the tokens may block.
            try await NIOThreadPool.singleton.runIfActive { try api.callers.slots.set(slot, to: Secret(token)) }
        } catch {
            throw APIError(500, "the token was not set, because it can't be stored: \(error)")
        }
        return .empty
    }
}
