import Forwarding
import HTTPAPI
import Logging
import NIOCore
import Threads

/// `/v1/agent/monitor` and `/v1/agent/host` (see Consul's API documentation, "Agent"), and `/v1/agent/ready`.
struct ProcessHandlers {
    let process: any ProcessAPI
    let monitors = Quota(limit: 64)

    private static let levels: [String: Logger.Level] = [
        "trace": .trace, "debug": .debug, "info": .info, "warn": .warning, "err": .error, "error": .error,
    ]

    func ready(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        guard let reason = await self.process.whyNotReady() else { return .text(200, "ready") }
        return APIResponse.text(503, reason).with("Retry-After", "1")
    }

    /// Streams the log until the client disconnects.
    func monitor(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let name = request.query["loglevel"]
        guard let level = Self.levels[name.isEmpty ? "info" : name.lowercased()] else {
            throw APIError(400, "Unknown log level: \(name)")
        }
        guard let slot: Quota.Reservation = self.monitors.reserve(for: request.owner),
            let follower = self.process.followLog(level, asJSON: request.query.has("logjson"))
        else {
            throw APIError(429, "too many clients already follow this agent's log", retryAfter: 10)
        }
        let connection = request.connection
        var response = APIResponse()
        response.stream = BodyStream {
            defer { withExtendedLifetime(slot) {} }
            guard let connection else { return await follower.next() }
            if connection.ending != nil { return nil }
            return await connection.run { await follower.next() }
        }
        return response
    }

    func host(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let host = await self.process.host()
        return .json(request, capacity: 4096) { $0.value(host) }
    }
}
