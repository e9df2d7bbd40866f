import AccessPolicy
import HTTPAPI
import NIOCore
import Units

extension UIHandlers {
    /// Metrics name all services, so the caller must be allowed to see all of them.
    static func metrics(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        try request.require(.init(.read, .node, .all))
        try request.require(.init(.read, .service, .all))
        guard let source = api.settings.metrics else {
            throw APIError(404, "There are no metrics: ui_config.metrics_proxy.base_url is not set")
        }
        let path = "/" + request.restText
        guard source.paths.contains(path) else {
            throw APIError(403, "ui_config.metrics_proxy.path_allowlist does not contain \(path)")
        }
        // The token is for this agent only.
        let query = request.query.parameters.filter { $0.name != "token" }
            .map { "\(PercentEncoding.of($0.name))=\(PercentEncoding.of($0.value))" }.joined(separator: "&")
        do {
            let answer = try await source.ask(query.isEmpty ? path : "\(path)?\(query)")
            // Whatever comes back, browsers must not take it for a page.
            return APIResponse(status: answer.status, content: .json, body: answer.body)
        } catch {
            throw APIError(502, "ui_config.metrics_proxy.base_url does not respond: \(error)")
        }
    }
}
