import ClusterAPI
import Forwarding
import NIOCore
import NIOHTTP1
import Registry
import Units

// Converts requests from a socket for the routes, and the answers back.
extension HTTPAPI {
    /// How to read a request's body. The route determines it before the body is read.
    func bodyRule(for head: HTTPRequestHead) -> BodyRule {
        let kind = self.routes.body(APIMethod(head.method), target: head.uri)
        return kind == .stream ? .stream : .collect(limit: self.limit(of: kind))
    }

    /// In bytes. The only streams are backups.
    func limit(of kind: Route.Body) -> Int {
        switch kind {
        case .value: self.settings.kvMaximumValue.rawValue
        case .transaction: self.transactionLimit
        case .stream: Int(Registry.largestRestore)
        case .other: self.settings.maximumBody.rawValue
        }
    }

    /// A transaction may always contain at least one value of the maximum size.
    var transactionLimit: Int { max(self.settings.txnMaximumBody, self.settings.kvMaximumValue).rawValue }

    func refuseTooLarge(_ head: HTTPRequestHead, size: Int) -> APIResponse {
        var error = APIError(413, self.tooLarge(size, for: self.routes.body(APIMethod(head.method), target: head.uri)))
        error.closes = true
        return error.response
    }

    func tooLarge(_ size: Int, for kind: Route.Body) -> String {
        let limit = self.limit(of: kind)
        return switch kind {
        case .value: self.tooLarge(size, limit, "kv_max_value_size")
        case .transaction: self.tooLarge(size, limit, "txn_max_req_len")
        case .stream: "the backup is larger than \(limit) bytes"
        case .other: "Request body too large, max size: \(limit) bytes"
        }
    }

    func tooLarge(_ size: Int, _ limit: Int, _ setting: String) -> String {
        "Request body(\(size) bytes) too large, max size: \(limit) bytes. "
            + "See https://www.consul.io/docs/agent/options.html#\(setting)."
    }

    func respond(
        to head: HTTPRequestHead, body: ByteBuffer, stream: BodyStream?, connection: ConnectionSignal?,
        from client: ClientInfo = .init()
    ) async -> APIResponse {
        switch self.request(head, body: body, stream: stream, connection: connection, from: client) {
        case .success(var request):
            if connection != nil, !request.query.isEmpty, !request.query.has("stream"), self.settings.takesFastPaths {
                request.phase = .parkable
            }
            return await self.answer(request)
        case .failure(let error): return error.response
        }
    }

    /// Returns the answer as it is sent, which includes compression.
    func answer(_ request: APIRequest) async -> APIResponse {
        if case .parkable = request.phase, request.method == .get, request.query.has("index"), request.mayParkOnLoop {
            var first = request
            first.phase = .onLoop
            let response = await self.respond(to: first)
            switch response.result {
            case .response: return request.acceptsGzip ? response.compressed : response
            case .parked: return response
            case .needsTask: break
            }
        }
        // A long list must not delay the other connections of this event loop.
        if !request.isQuick, !self.isCached(request), !self.onlyForwards(request) {
            return await self.respondInTurn(to: request) { request.acceptsGzip ? $0.compressed : $0 }
        }
        let response: APIResponse = self.reserving(await self.respond(to: request), of: request)
        if !request.acceptsGzip { return response }
        if response.isQuicklyCompressed { return response.compressed }
        return await withTaskExecutorPreference(self.executor(for: request)) { response.compressed }
    }

    /// True if a client agent only passes the request on. It then counts the response as soon as that arrives.
    private func onlyForwards(_ request: APIRequest) -> Bool {
        guard let route = request.route, self.forwarder(for: route) != nil else { return false }
        return RequestPlan(self.facts(of: request, route)) == .server && !request.query.has("stream")
    }

    func request(
        _ head: HTTPRequestHead, body: ByteBuffer, stream: BodyStream?, connection: ConnectionSignal?,
        from client: ClientInfo
    ) -> Result<APIRequest, APIError> {
        let target: RequestTarget
        do throws(RequestTarget.Malformed) {
            target = try RequestTarget(head.uri)
        } catch {
            switch error {
            case .path:
                var refusal = APIError(400, "400 Bad Request")
                refusal.closes = true
                refusal.isRouted = false
                return .failure(refusal)
            case .query: return .failure(APIError(500, ""))
            }
        }
        let headers = RequestHeaders(head.headers)
        let received: ReceivedRequest
        do throws(APIError) {
            received = try ReceivedRequest(
                APIMethod(head.method), head.uri, target, headers, at: self,
                token: headers.token(unlessIn: target.query),
                client: client, bodySize: body.readableBytes, isOnLoop: connection == nil)
        } catch {
            return .failure(error)
        }
        if let address = client.exposedAddress, !received.token.isEmpty,
            let refusal = self.noteExposedToken(of: address)
        {
            return .failure(refusal)
        }
        return .success(APIRequest(received, body: body, stream: stream, connection: connection))
    }
}

extension APIRequest {
    /// Only the handlers with a fast path know how to keep their first look short.
    fileprivate var mayParkOnLoop: Bool {
        self.received.budget == nil && (self.route?.onLoop != nil || self.has(.answersFromCache))
    }

    /// True for a request that has a handler for the event loop and does not wait. It takes only microseconds of work.
    /// Parameters that are not named here, also those of later versions, send a request to the general path.
    var isQuick: Bool {
        guard self.route?.onLoop != nil else { return false }
        return self.query.parameters.allSatisfy { parameter in
            switch parameter.name {
            case "consistent", "stale", "raw", "cas", "flags", "acquire", "release", "token", "dc", "wait", "max_stale",
                "cached", "pretty", "ns", "partition":
                true
            default: false
            }
        }
    }
}

extension APIMethod {
    init(_ method: HTTPMethod) {
        switch method {
        case .GET: self = .get
        case .PUT: self = .put
        case .DELETE: self = .delete
        case .POST: self = .post
        case .HEAD: self = .head
        case .OPTIONS: self = .options
        default: self = .other(method.rawValue)
        }
    }
}
