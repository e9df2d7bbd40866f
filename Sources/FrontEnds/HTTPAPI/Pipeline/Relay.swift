import ClusterAPI

/// Lets another system answer the routes that it owns for the time being. That system checks the rights, too.
public protocol Relay: AnyObject, Sendable {
    /// Is asked for each request to the cluster, so it must be quick. On a client agent, true sends the request to a server
    /// even if a view could answer it, and never sends a change twice.
    func takes(_ route: Route) -> Bool

    /// Is called on servers only.
    /// - Returns: nil to let the route's handler answer.
    func answer(_ request: APIRequest, _ api: HTTPAPI) async throws(APIError) -> APIResponse?
}

extension HTTPAPI {
    func isRelayed(_ route: Route) -> Bool { self.relay?.takes(route) ?? false }

    func answerByRelay(_ request: APIRequest) async throws(APIError) -> APIResponse {
        if let response = try await self.relay?.answer(request, self) { return response }
        return try await self.answerByRoute(request)
    }

    /// Another system does not know the number of a write, and would apply it again.
    func retry(of request: APIRequest) -> ForwardRetry {
        guard let route = request.route else { return .never }
        guard route.audit == .change, self.isRelayed(route) else { return route.retry }
        return .never
    }
}

extension APIRequest {
    /// The route that a relay was asked for.
    public var relayedRoute: Route? { self.route }

    /// Tells the audit file that the request is on its way, although it adds nothing to the log.
    public func notePassedOn() { self.auditNote?.begin() }
}
