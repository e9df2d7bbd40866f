import AccessPolicy
import ClusterAPI
import Units

// The steps of a request, from top to bottom. Each step has one concern, and asks the request's `Route` what applies:
//
// 1. `respond`: the audit file.
// 2. `respondUnaudited`: `?stream`.
// 3. `dispatch`: the path, the method, the client, the parameters, who answers, the right, and the rate limits.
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
        let response: APIResponse
        do throws(APIError) {
            // A client agent keeps its client's stream open itself, and requests one list after another from the server.
            if !request.query.isEmpty, !request.isFromAgent, request.query.has("stream") {
                return try await ChangeStream(self, request).response()
            }
            response = try await self.answerByRoute(request)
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
                guard admitted.readsFarView, !admitted.readsPeer, error.status == 403 else { throw error }
                if self.forwarder == nil,
                    try self.isLocalToken(self.usedToken(of: request), in: await self.view(.stale))
                {
                    throw error
                }
                return try await self.askInPlaceOfView(request)
            }
            return try await self.answerByRoute(request)
        // Only a server can park requests.
        case .forward where request.phase.isOnLoop, .view where request.phase.isOnLoop,
            .relay where request.phase.isOnLoop, .travel where request.phase.isOnLoop:
            return APIResponse(result: .needsTask)
        case .travel(let datacenter): return try await self.answer(admitted, in: datacenter)
        case .relay: return try await self.answerByRelay(admitted)
        case .forward(let forwarder): return try await self.forward(admitted, by: forwarder)
        case .view(let route):
            guard let found = await self.topicView(for: admitted, route) else {
                return try await self.revalidate(admitted, route)
            }
            if self.forwarder == nil { try self.checkRates(admitted) }
            admitted.source = .view(found.topic, isCacheHit: found.view.wasThere)
            if admitted.mergesDefaults {
                return try await self.answerMerged(admitted, route, viewAge: found.view.view.lastContact)
            }
            return try await self.handle(admitted, by: route)
        case .handle(let route): return try await self.handle(admitted, by: route)
        }
    }

    /// What happens next with a request.
    enum Dispatch {
        case answer(APIResponse)
        /// The caller's rights are not known here yet.
        case identify
        /// A client agent forwards the request.
        case forward(any RequestForwarder)
        /// A view answers, or else the request is forwarded. A server has views only of other places.
        case view(Route)
        /// A server asks its relay first.
        case relay
        /// A server forwards the request to this datacenter.
        case travel(String)
        case handle(Route)
    }

    /// All steps before the handler. None of them waits. The request gets its caller and its number.
    func dispatch(_ request: inout APIRequest) throws(APIError) -> Dispatch {
        if let refusal = self.refuseForbiddenPath(request) { return .answer(refusal) }
        if let page = try self.page(request) { return .answer(page) }
        if let redirection = self.redirectToCleanPath(request) { return .answer(redirection) }
        guard let route = request.route else { return .answer(request.answerWithoutRoute) }
        try self.refuseForbiddenWrite(request)
        try request.refuseEnterpriseParameters()
        try request.readIdempotencyKey(for: route)
        try self.refuseUnavailable(route, request)
        try request.checkCacheControl(for: route)
        if route.traits.contains(.acceptsPeer), !request.query.isEmpty, !request.query["peer"].isEmpty {
            return try self.dispatchPeerRead(&request, route)
        }
        if self.hasFarView(for: request, route) {
            request.homeCaller = .nobody
            return try self.authorize(&request, to: route) ? .view(route) : .identify
        }
        if let forwarder = self.forwarder(for: route) {
            // `?cached` must work without servers, also during a migration.
            guard route.view != nil, request.asksForView, self.isThisDatacenter(request.query["dc"]),
                !self.isRelayed(route) || request.query.has("cached")
            else {
                try self.checkRates(request)
                return .forward(forwarder)
            }
            return try self.authorize(&request, to: route) ? .view(route) : .identify
        }
        if let datacenter = self.otherDatacenter(of: request, route) { return .travel(datacenter) }
        if !request.hasPassedRelay, self.isRelayed(route) { return .relay }
        guard try self.authorize(&request, to: route) else { return .identify }
        try self.checkRates(request)
        return .handle(route)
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
