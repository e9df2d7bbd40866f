import Authentication
import ClusterAPI
import Fairness
import LocalAgent
import Logging
import Synchronization
import Threads

// The configured rate limits. A request counts once, however often it passes the pipeline.
extension HTTPAPI {
    /// - Parameter isWrite: nil if the route decides. Only its handler knows whether a transaction writes.
    func checkRates(_ request: APIRequest, isWrite: Bool? = nil) throws(APIError) {
        guard self.rateLimiter.isOn, let route = request.route, !route.isLocal, !route.isVital,
            route.subject != .operator, route.body != .transaction || isWrite != nil || !request.isHandledHere,
            request.plan.countsForRates(atServer: self.forwarder == nil),
            !request.received.isRated.exchange(true, ordering: .relaxed)
        else { return }
        if !request.isFromAgent, self.isRefused(request, by: .rpc) {
            var refusal = APIError(429, "", retryAfter: 1)
            refusal.isNotPlaced = true
            throw refusal
        }
        // The other datacenter counts its own reads and writes.
        if request.plan == .datacenter { return request.received.isRated.store(false, ordering: .relaxed) }
        let kind: RateLimiter.Kind = isWrite ?? request.mayChange ? .write : .read
        if self.forwarder == nil, self.isRefused(request, by: kind) {
            throw APIError(ClusterError.overloaded(leaderOnly: kind == .write))
        }
    }

    /// Many routes check permissions only in their handlers. A caller that is refused there has not used the rates of others.
    func giveBackRates(of request: APIRequest, isWrite: Bool? = nil) {
        guard request.received.isRated.exchange(false, ordering: .relaxed), self.forwarder == nil else { return }
        self.rateLimiter.giveBack(isWrite ?? request.mayChange ? .write : .read, for: request.owner)
    }

    private func rateOwner(of request: APIRequest) -> Owner {
        let account: Account = request.lane.account
        guard case .unverified = account.credential, self.refusedTokens.contains(request.token) else {
            return request.owner
        }
        return Owner(address: "refused at " + account.address)
    }

    private func isRefused(_ request: APIRequest, by kind: RateLimiter.Kind) -> Bool {
        switch self.rateLimiter.take(kind, for: self.rateOwner(of: request), at: self.surroundings.now()) {
        case .within: return false
        case .tolerated:
            if self.limitWarnings.isDue() {
                self.logger.warning(
                    "requests exceed limits.request_limits, and pass because its mode is permissive",
                    metadata: ["limit_type": "global/\(kind)", "route": "\(request.lane.route)"])
            }
            return false
        case .refused:
            self.noteRefusal(of: request.lane, by: .rate)
            return true
        }
    }

    /// As in Consul, a series begins with the first request above its rate.
    var rateMetrics: [Metric] {
        RateLimiter.Kind.allCases.compactMap { kind in
            let count = Double(self.rateLimiter.exceeded(kind))
            if count == 0 { return nil }
            if kind == .rpc { return Metric(kind: .counter, name: "consul.client.rpc.exceeded", value: count) }
            var metric = Metric(kind: .counter, name: "consul.rpc.rate_limit.exceeded", value: count)
            metric.labels = [.init("limit_type", "global/\(kind)"), .init("mode", self.rateLimiter.mode.rawValue)]
            return metric
        }
    }
}
