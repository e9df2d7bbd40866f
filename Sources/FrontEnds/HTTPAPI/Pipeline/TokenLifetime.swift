import AccessPolicy
import Authentication
import ClusterAPI
import Forwarding
import NIOCore
import Units

// Every wait and every stream ends with its token. All handlers run through `handle`, so they need no code for that. They
// must only stop waiting when their task is cancelled.
extension HTTPAPI {
    /// Runs the handler of a request that `authorize` has admitted.
    ///
    /// If the token ends or gets other rights during a wait, the request is answered like a new one that does not wait. So
    /// the client gets a refusal, or what it may see now. A stream is cut off, in either direction.
    func handle(_ request: APIRequest, by route: Route) async throws(APIError) -> APIResponse {
        // A view can get rows from after a change of the caller's rights while any read waits for it.
        let needsRights: Bool = request.source.isView && !request.caller.isUnlimited
        guard request.mayWait || needsRights, let watch = self.watchToken(of: request)
        else {
            guard let body = request.stream else {
                let response: APIResponse = try await route.handler(self, request)
                if self.hasNewerRights(request) { return try await self.answerByRoute(request.withoutWait()) }
                return self.endingWithToken(response, request, route)
            }
            var request = request
            request.stream = self.endingWithToken(body, request, route)
            return self.endingWithToken(try await route.handler(self, request), request, route)
        }
        let result = await watch.run { () -> Result<APIResponse, APIError> in
            do throws(APIError) {
                if needsRights { return .success(try await self.handleWithView(request, by: route)) }
                return .success(try await route.handler(self, request))
            } catch {
                return .failure(error)
            }
        }
        if let result { return self.endingWithToken(try result.get(), request, route) }
        if Task.isCancelled { throw .clientGone }
        var again: APIRequest = try request.withoutWait()
        // The other datacenter may still have a token that has just ended here.
        if request.plan == .datacenterView { again.identified = try await self.identify(again) }
        return try await self.answerByRoute(again)
    }

    /// True if a list may have rows from after a change of its caller's rights. The same index would then have two responses.
    func hasNewerRights(_ request: APIRequest) -> Bool {
        guard !request.caller.isUnlimited, request.caller !== Caller.nobody, !request.mayChange, request.restarts < 2,
            self.isList(request)
        else {
            return false
        }
        return self.callers.known(request.token)?.rightsIndex ?? 0 > request.caller.rightsIndex
    }

    /// Nil if no token can end for this request.
    func watchToken(of request: APIRequest) -> CallerWatch? {
        self.limitedCaller(of: request).map { self.watches.watch(request.token, of: $0) }
    }

    private func limitedCaller(of request: APIRequest) -> Caller? {
        // If the route needs no right, its handler may still answer for the token.
        let isAdmitted = request.caller !== Caller.nobody
        guard let caller = isAdmitted ? request.homeCaller ?? request.caller : self.callers.known(request.token) else {
            return nil
        }
        // A client agent gets access control without a restart.
        if caller.isUnlimited { return self.callers.modeOfServers == nil ? nil : caller }
        return isAdmitted || caller.kind == .token ? caller : nil
    }

    private func endingWithToken(_ response: consuming APIResponse, _ request: APIRequest, _ route: Route)
        -> APIResponse
    {
        if let stream = response.stream { response.stream = self.endingWithToken(stream, request, route) }
        return response
    }

    private func endingWithToken(_ stream: BodyStream, _ request: APIRequest, _ route: Route) -> BodyStream {
        guard let caller = self.limitedCaller(of: request) else { return stream }
        let watch = self.watches.watch(request.token, of: caller) { [request = request.withoutBody] changed in
            // Only the handler knows what its content needs.
            if case .byContent = route.needs { return false }
            var request = request
            request.identified = changed
            return (try? self.authorize(&request, to: route)) ?? false
        }
        return BodyStream {
            let piece = await watch.run { () -> Result<ByteBuffer?, any Error> in
                do { return .success(try await stream.next()) } catch { return .failure(error) }
            }
            // The error closes the connection. So the client can't take a part of a backup for the whole.
            guard let piece else {
                throw ClusterError.refused(.denied, "the token has ended, or has lost its permission")
            }
            return try piece.get()
        }
    }
}

extension APIRequest {
    /// The parameters with which a client asks to wait.
    private static let waitParameters = ["index", "hash", "wait"]

    fileprivate var mayWait: Bool {
        !self.query.isEmpty && !self.mayChange
            && self.query.parameters.contains { Self.waitParameters.contains($0.name) }
    }

    /// The same read as a new request that is answered at once.
    fileprivate func withoutWait() throws(APIError) -> APIRequest {
        var request = try self.asking(with: self.query.parameters.filter { !Self.waitParameters.contains($0.name) })
        if request.phase.allowsParking { request.phase = .parkable }
        (request.source, request.restarts) = (.server, min(self.restarts + 1, 2))
        (request.caller, request.homeCaller) = (.nobody, nil)
        if request.readsFarView { request.plan = .handler }
        return request
    }

    /// The same request with other parameters.
    func asking(with parameters: [Query.Parameter]) throws(APIError) -> APIRequest {
        let path = String(decoding: self.target.utf8.prefix { $0 != UInt8(ascii: "?") }, as: UTF8.self)
        let pairs = parameters.map { "\(percentEncoded($0.name))=\(percentEncoded($0.value))" }
        return try self.asking(
            for: path + (pairs.isEmpty ? "" : "?" + pairs.joined(separator: "&")), method: self.method)
    }
}
