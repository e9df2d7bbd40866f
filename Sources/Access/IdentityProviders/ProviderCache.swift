import Threads

/// Caches what a provider publishes. Many logins at once cause one request.
actor ProviderCache {
    typealias Load = @Sendable () async throws(IdentityError) -> ProviderFacts

    private let load: Load
    /// Called when the provider stops answering, with the reason, and with nil when it answers again.
    private let report: @Sendable (IdentityError?) -> Void
    private let clock: @Sendable () -> Duration
    private var renewal: Renewal
    private var cached: ProviderFacts?
    private var failure: IdentityError?
    private var running: Task<Void, Never>?
    /// The logins that wait for `running`.
    private let waiting: Quota

    init(
        _ settings: Renewal.Settings, mostWaiting: Int, clock: @escaping @Sendable () -> Duration,
        report: @escaping @Sendable (IdentityError?) -> Void, load: @escaping Load
    ) {
        self.renewal = Renewal(settings)
        self.waiting = Quota(limit: 2 * mostWaiting)
        self.clock = clock
        self.report = report
        self.load = load
    }

    /// The provider's facts, once they are enough. Asks the provider when they are not: it may have new keys.
    /// - Throws: the provider's failure when nothing usable is known; `.unknownKey` when the facts are not enough.
    func facts(
        when isEnough: @Sendable (ProviderFacts) -> Bool
    ) async throws(IdentityError) -> ProviderFacts {
        let known = self.cached.flatMap { isEnough($0) ? $0 : nil }
        switch self.renewal.step(isKnown: known != nil, now: self.clock()) {
        case .use: if let known { return known }
        case .useAndRenew:
            self.renew()
            if let known { return known }
        case .renewFirst:
            let owner: Owner = Owner.current ?? Owner(address: "")
            guard let slot: Quota.Reservation = self.waiting.reserve(for: owner) else { throw .busy }
            await self.renew().value
            withExtendedLifetime(slot) {}
        case .refuse: break
        }
        guard let cached = self.cached, !self.renewal.isOver(now: self.clock()) else {
            throw self.failure ?? .provider("it has not responded yet")
        }
        guard isEnough(cached) else { throw .unknownKey(renewal: self.failure?.reason) }
        return cached
    }

    /// The request that runs, or a new one. Its end is bounded by the client's deadline.
    @discardableResult private func renew() -> Task<Void, Never> {
        if let running = self.running { return running }
        let task = Task {
            do throws(IdentityError) {
                self.finish(try await self.load(), nil)
            } catch {
                self.finish(nil, error)
            }
        }
        self.running = task
        return task
    }

    private func finish(_ facts: ProviderFacts?, _ failure: IdentityError?) {
        self.running = nil
        if (failure == nil) != (self.failure == nil) { self.report(failure) }
        self.failure = failure
        if let facts { self.cached = facts }
        self.renewal.finished(hasFailed: failure != nil, now: self.clock())
    }
}
