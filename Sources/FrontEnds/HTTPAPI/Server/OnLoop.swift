import ClusterAPI
import Fairness
import NIOCore
import NIOHTTP1
import Protocol
import Threads
import Units

// The fast path: a quick request is read, answered and written on its connection's event loop, without a task. It only
// saves the task. Routes, options, rights and consistency are decided by the functions that the general path calls, too.
extension HTTPAPI {
    /// `reply` is called once on `loop`. Returns false if nothing was done. Then the request must be processed normally.
    func respondOnLoop(
        to head: HTTPRequestHead, body: ByteBuffer, from client: ClientInfo = .init(), _ loop: any EventLoop,
        _ reply: @escaping @Sendable (APIResponse) -> Void
    ) -> Bool {
        guard self.routes.mayAnswerOnLoop(isGet: head.method == .GET, target: head.uri),
            case .success(var request) = self.request(head, body: body, stream: nil, connection: nil, from: client)
        else { return false }
        if !request.acceptsGzip { return self.respondOnLoop(to: &request, loop, reply) }
        return self.respondOnLoop(to: &request, loop) { [request] response in
            if response.isQuicklyCompressed { return reply(response.compressed) }
            let response: APIResponse = self.reserving(response, of: request)
            Task(executorPreference: self.executor(for: request)) {
                let compressed = response.compressed
                loop.execute { reply(compressed) }
            }
        }
    }

    /// - Parameter request: is admitted in place, because a copy costs 1 % of a read.
    func respondOnLoop(
        to request: inout APIRequest, _ loop: any EventLoop, _ reply: @escaping @Sendable (APIResponse) -> Void
    ) -> Bool {
        if !self.settings.takesFastPaths { return false }
        guard request.isQuick else { return self.respondFromCache(to: request, loop, reply) }
        if self.isAudited(request) { return self.respondAudited(to: request, loop, reply) }
        return self.respondUnaudited(to: &request, loop, reply)
    }

    /// The request must be a quick one.
    func respondUnaudited(
        to request: inout APIRequest, _ loop: any EventLoop, _ reply: @escaping @Sendable (APIResponse) -> Void
    ) -> Bool {
        // A request that goes on to the general path would count twice for a rate.
        if self.rateLimiter.isOn, request.query.has("dc") { return false }
        let finish: Route.LoopReply = { [noted = request.withoutBody] response in
            self.note(noted, response)
            reply(response)
        }
        do throws(APIError) {
            switch try self.dispatch(&request) {
            case .answer(let answer): finish(answer)
            case .identify: return false
            case .follow where request.plan == .server: self.forward(request, by: try self.serverLink, loop, finish)
            case .follow(let route):
                guard request.isHandledHere, let handler = route.onLoop else { return false }
                try handler(self, request, loop, finish)
            }
        } catch {
            finish(error.response)
        }
        self.settings.fastPathCounts?.note(.key)
        return true
    }

    /// Answers with a cached body, see `AnswerCache`. Returns false if nothing was done. Then the request must be processed
    /// normally.
    private func respondFromCache(
        to request: APIRequest, _ loop: any EventLoop, _ reply: @escaping @Sendable (APIResponse) -> Void
    ) -> Bool {
        guard request.method == .get, self.forwarder == nil || request.asksForView,
            let caller = self.callers.known(request.token), let key = request.cacheKey(for: caller),
            let headerRules = self.answerCache.headerRules(of: key), !request.query.has("stream"),
            let options = try? ReadOptions(request.query, self.settings), options.index == 0
        else { return false }
        var request = request
        // The rights may have changed since the key was made. A request that goes on to the general path would count twice for a rate.
        guard !self.rateLimiter.isOn, case .follow(let route)? = try? self.dispatch(&request), request.caller === caller
        else {
            return false
        }
        let list: CachedList = .init(key: key, headerRules: headerRules, options: options)
        switch request.plan {
        case .handler, .handlerAfterRelay:
            guard let server = try? self.server else { return false }
            self.view(options, of: server) { [request] found in
                loop.run { self.answer(request, by: route, list, from: found, loop, reply) }
            }
        case .view, .datacenterView, .peerView:
            guard let (topic, found) = self.readyView(for: request, route) else { return false }
            request.source = .view(topic, isCacheHit: found.wasThere)
            self.answer(request, by: route, list, from: .success(found.view), loop, reply)
        case .relay, .server, .datacenter: return false
        }
        return true
    }

    private struct CachedList: Sendable {
        var key: [UInt8]
        var headerRules: AnswerCache.HeaderRules
        var options: ReadOptions
    }

    private func answer(
        _ request: APIRequest, by route: Route, _ list: CachedList, from found: Result<ReadView, ClusterError>,
        _ loop: any EventLoop, _ reply: @escaping @Sendable (APIResponse) -> Void
    ) {
        @Sendable func finish(_ response: APIResponse) {
            self.note(request, response)
            reply(response)
        }
        switch found {
        case .failure(let error): finish(APIError(error).response)
        case .success(let view):
            let isOutdated: Bool = self.hasNewerRights(request)
            if !isOutdated, let response = self.cachedAnswer(list.key, list.headerRules, request, list.options, view) {
                self.settings.fastPathCounts?.note(.cachedAnswer)
                return finish(response)
            }
            // The list has changed. Writing it may take longer.
            Task(executorPreference: self.executor(for: request)) {
                var request = request
                request.phase = isOutdated ? .inTask : .prefetched(view)
                let response: APIResponse
                do throws(APIError) {
                    response = self.reserving(
                        try await isOutdated ? self.answerByRoute(request) : route.handler(self, request), of: request)
                } catch {
                    response = error.response
                }
                loop.execute { finish(response) }
            }
        }
    }

    /// The fast path of `propose`. `reply` is called on `loop`.
    func propose(
        _ command: LogCommand, _ request: APIRequest, _ loop: any EventLoop,
        _ reply: @escaping @Sendable (Result<LogResult, APIError>) -> Void
    ) throws(APIError) {
        if try self.check(command, request) { return try self.submit(command, request, loop, reply) }
        // This server has just started, so the check must wait for its state.
        Task(executorPreference: self.executor(for: request)) {
            let result: Result<LogResult, APIError>
            do throws(APIError) {
                result = .success(try await self.propose(command, request))
            } catch {
                result = .failure(error)
            }
            loop.execute { reply(result) }
        }
    }
}

extension Result where Failure == APIError {
    /// The answer to a request with this result.
    func response(_ describe: (Success) -> APIResponse) -> APIResponse {
        switch self {
        case .success(let value): describe(value)
        case .failure(let error): error.response
        }
    }
}

extension APIRequest {
    /// For requests that are stored until their answer. A body is part of the socket's buffer, and the buffer can be
    /// reused only when nobody holds a reference to it.
    public var withoutBody: APIRequest {
        var request = self
        request.body = ByteBuffer()
        return request
    }
}
