import AccessPolicy
import ClusterAPI
import NIOCore
import Synchronization
import Units

/// What a server has last responded to one token, on a route with `keepsLastResult`.
struct LastResult: Sendable {
    let response: APIResponse
    let caller: Caller
    let asked: Instant
}

extension APIRequest {
    /// The node's own requests have no connection. They keep their results themselves, and report a failure.
    var acceptsLastResult: Bool {
        self.has(.keepsLastResult) && self.connection != nil && !self.isBlocking && !self.query.has("consistent")
            && (self.query.has("cached") || self.query.has("stale"))
    }
}

extension HTTPAPI {
    /// The servers are always asked first. A result is repeated only for its own token, while that has the same rights.
    func forwardOrRepeat(_ request: APIRequest) async throws(APIError) -> APIResponse {
        let link: any RequestForwarder = try self.serverLink
        guard let caller = try? await self.identify(request) else { return try await self.forward(request, by: link) }
        let ask: @Sendable () async -> APIResponse = {
            do throws(APIError) { return try await self.forward(request, by: link) } catch { return error.response }
        }
        if self.isThisDatacenter(request.query["dc"]), let handler = request.route?.atAgent {
            var identified: APIRequest = request
            identified.caller = caller
            if let response = await handler(self, identified, link, ask) { return response }
        }
        let ignored: [String] = ["token", "cached", "stale", "max_stale"]
        let target: String = try request.asking(with: request.query.parameters.filter { !ignored.contains($0.name) })
            .target
        let (key, asked): ([UInt8], Instant) = (Array("\(caller.accessor) \(target)".utf8), self.surroundings.now())
        if link.isAway, let last = self.lastResult(key, for: caller, request) { return last }
        let response: APIResponse = await ask()
        if response.status >= 500 {
            // A failure of a server that responds may mean that the link to the other datacenter has ended.
            guard link.isAway || self.isThisDatacenter(request.query["dc"]) else { return response }
            return self.lastResult(key, for: caller, request) ?? response
        }
        if response.status == 429 { return response }
        guard response.status == 200, response.stream == nil else {
            // A deleted query must not come back.
            self.lastResults.withLock { $0.remove(key) }
            return response
        }
        var kept: APIResponse = response
        kept.body = ByteBuffer(bytes: response.body.readableBytesView)
        let result = LastResult(response: kept, caller: caller, asked: asked)
        self.lastResults.withLock { $0.store(result, for: key, bytes: kept.body.readableBytes + key.count + 1024) }
        return response
    }

    private func lastResult(_ key: [UInt8], for caller: Caller, _ request: APIRequest) -> APIResponse? {
        guard let last = self.lastResults.withLock({ $0.value(for: key) }),
            last.caller === caller || last.caller.comparedWire == caller.comparedWire
        else { return nil }
        var response: APIResponse = last.response
        let contact: UInt64 =
            response.headers.first { $0.name == "X-Consul-Lastcontact" }.flatMap { UInt64($0.value) } ?? 0
        let age: Nanoseconds = self.surroundings.now().since(last.asked) + .milliseconds(min(contact, 1 << 40))
        if let oldest = request.greatestAge, age > max(oldest, request.greatestAgeAfterError ?? .zero) { return nil }
        response.headers.removeAll {
            ["Age", "X-Cache", "X-Consul-Knownleader", "X-Consul-Lastcontact"].contains($0.name)
        }
        var mark = ReadHeaders(index: nil, knownLeader: false, lastContact: age)
        if request.query.has("cached") { mark.cache = .init(isHit: true, age: age) }
        response.mark = mark
        return response
    }
}
