import AccessPolicy
import ClusterAPI
import Units

// The steps of a request, from top to bottom. Each step has one concern, and asks the request's `Route` what applies:
//
// 1. `respond`: the audit file.
// 2. `respondUnaudited`: `?stream`.
// 3. `dispatch`: the path, the method, the client, the parameters, the `RequestPlan`, the permission, and the rate limits.
// 4. `handle`: the handler, whose waits end with the token.
// 5. `note`: the metrics, and the caller's account.
//
// `OnLoop.swift` takes the same steps without a task.
extension HTTPAPI {
    /// Answers a request, or lets a server answer it. This never throws, because errors become answers.
    func respond(to request: APIRequest) async -> APIResponse {
        if self.isAudited(request) { return await self.respondAudited(to: request) }
        return await self.respondUnaudited(to: request)
    }

    func respondUnaudited(to request: APIRequest) async -> APIResponse {
        var response: APIResponse
        do throws(APIError) {
            // A client agent keeps its client's stream open itself, and requests one list after another from the server.
            if !request.query.isEmpty, !request.isFromAgent, request.query.has("stream") {
                return try await ChangeStream(self, request).response()
            }
            response = try await self.answerByRoute(request)
            if !request.query.isEmpty, !request.isFromAgent, !request.query["sameness-group"].isEmpty {
                response = response.warning("?sameness-group has no effect: it is a Consul Enterprise feature")
            }
        } catch {
            response = error.response
        }
        if case .response = response.result { self.note(request, response) }
        return response
    }

    /// Answers the request where its route says: in this process, or at a client agent's server.
    public func answerByRoute(_ request: APIRequest) async throws(APIError) -> APIResponse {
        var admitted = request
        switch try self.dispatch(&admitted) {
        case .answer(let answer): return answer
        case .identify where request.phase.isOnLoop: return APIResponse(result: .needsTask)
        case .identify:
            var request = request
            do throws(APIError) {
                request.identified = try await self.identify(request)
            } catch {
                // It may be a local token of the other datacenter.
                guard admitted.plan == .datacenterView, error.status == 403 else { throw error }
                if self.forwarder == nil,
                    try self.isLocalToken(self.usedToken(of: request), in: await self.view(.stale))
                {
                    throw error
                }
                return try await self.askInPlaceOfView(request)
            }
            return try await self.answerByRoute(request)
        // Only a server can park requests.
        case .follow where request.phase.isOnLoop && !admitted.isHandledHere: return APIResponse(result: .needsTask)
        case .follow(let route):
            switch admitted.plan {
            case .handler, .handlerAfterRelay: return try await self.handle(admitted, by: route)
            case .relay: return try await self.answerByRelay(admitted)
            case .server where admitted.acceptsLastResult: return try await self.forwardOrRepeat(admitted)
            case .server: return try await self.forward(admitted, by: self.serverLink)
            case .datacenter: return try await self.answerInOtherDatacenter(admitted)
            case .view, .datacenterView, .peerView: return try await self.answerFromView(admitted, route)
            }
        }
    }

    /// What happens next with a request.
    enum Dispatch {
        case answer(APIResponse)
        /// The caller's rights are not known here yet.
        case identify
        /// The request is admitted, and its plan says who answers.
        case follow(Route)
    }

    /// All steps before the handler. None of them waits. The request gets its plan, its caller and its number.
    func dispatch(_ request: inout APIRequest) throws(APIError) -> Dispatch {
        if let refusal = self.refuseForbiddenPath(request) { return .answer(refusal) }
        if let page = try self.page(request) { return .answer(page) }
        if let redirection = self.redirectToCleanPath(request) { return .answer(redirection) }
        guard let route = request.route else { return .answer(request.answerWithoutRoute) }
        try self.refuseForbiddenWrite(request)
        guard try self.checkHost(ofRead: request) else { return .identify }
        try request.refuseEnterpriseParameters()
        try self.refuseIgnoredConditions(of: request, route)
        try request.readIdempotencyKey(for: route)
        try self.refuseUnavailable(route, request)
        try request.checkCacheControl(for: route)
        request.plan = RequestPlan(self.facts(of: request, route))
        if request.plan.authorizesHere, try !self.authorize(&request, to: route) { return .identify }
        try self.checkRates(request)
        return .follow(route)
    }

    func facts(of request: APIRequest, _ route: Route) -> RequestPlan.Facts {
        var facts: RequestPlan.Facts = .init()
        facts.needsServer = self.forwarder(for: route) != nil
        if request.plan == .relay || request.plan == .handlerAfterRelay {
            facts.relay = .passed
        } else if self.isRelayed(route) {
            facts.relay = .ahead
        }
        if !facts.needsServer, self.otherDatacenter(of: request, route) != nil { facts.datacenter = .other }
        if request.query.isEmpty { return facts }
        if self.hasFarView(for: request, route) {
            facts.datacenter = .followed
        } else if facts.needsServer, !self.isThisDatacenter(request.query["dc"]) {
            facts.datacenter = .other
        }
        if route.traits.contains(.acceptsPeer), case let name = request.query["peer"], !name.isEmpty {
            facts.peer = self.cluster.peerNames.contains(name.lowercased()) ? .known : .unknown
        }
        guard facts.needsServer else { return facts }
        // The lists of the web interface need all rows of a peer, and only servers have those.
        let isPeer: Bool = facts.peer != .absent
        facts.acceptsView =
            (route.view != nil || isPeer && route.audit != .internalCall) && request.asksForView(isFar: isPeer)
        facts.isCached = facts.relay == .ahead && request.query.has("cached")
        return facts
    }

    private func page(_ request: APIRequest) throws(APIError) -> APIResponse? {
        guard !RouteTable.isInAPI(request.path), let pages = self.routes.pages else { return nil }
        return try pages(self, request)
    }

    /// The last step of every request: its counters, its time, and the audit line of a refused read.
    func note(_ request: APIRequest, _ response: APIResponse) {
        let counters = request.route?.counters ?? RouteTable.counters(for: request.path)
        self.counters.note(counters, isWrite: !request.method.isRead, status: response.status)
        if response.status == 403 || response.status == 429 { self.auditRefusal(request, response) }
        let now: Instant = self.surroundings.now()
        self.charge(request, response, at: now)
        if request.isFromAgent || request.route == nil { return }
        self.requestTimes.note(request.received.match.number, since: request.began, until: now)
    }
}
