import Units

/// Decides for one server which addresses of another cluster it dials, and when.
///
/// Each dialed address has one job at a time: a probe, or after a peer's refusal an inquiry and perhaps the end. A conversation
/// runs beside the probes of its address, so they tell a silent server from a slow line. The core needs no timer, because
/// each job has a start time, and each but a conversation ends by itself.
public struct DialCore<Answer: Sendable>: Sendable {
    private struct Endpoint {
        var job: DialJob?
        var lastProbe: Instant = .start
        var nextProbe: Instant = .start
        /// The failures since the last response.
        var failures: Int = 0
    }

    public private(set) var reach: Reachability<Answer>
    public private(set) var isClosed: Bool = false
    private let settings: DialSettings
    /// The addresses in the record.
    private var stored: [String] = []
    /// Those of an original that was left for its copy. They are probed beside a conversation, too.
    private var formers: [String] = []
    /// The addresses from which far servers have called, and when.
    private var callers: [String: Instant] = [:]
    private var dialed: [String] = []
    private var endpoints: [String: Endpoint] = [:]
    private var conversation: DialJob?
    private var lastID: Int = 0
    private var directives: [DialDirective] = []

    public init(_ settings: DialSettings, now: Instant) {
        (self.settings, self.reach) = (settings, Reachability(now: now))
    }

    // MARK: - Inputs

    public mutating func dial(_ addresses: [String], formers: [String] = [], now: Instant) -> [DialDirective] {
        (self.stored, self.formers) = (addresses, formers)
        return self.settle(now: now)
    }

    /// A far server has named its own address. That mends a link whose stored addresses have all changed.
    public mutating func noteCall(from address: String, now: Instant) -> [DialDirective] {
        if self.callers[address] != nil || self.callers.count < DialSettings.callersMax { self.callers[address] = now }
        return self.settle(now: now)
    }

    public mutating func close(now: Instant) -> [DialDirective] {
        self.isClosed = true
        self.endConversation()
        return self.settle(now: now)
    }

    /// - Parameter began: when the shell has really begun the job.
    /// - Parameter jitter: any random number.
    public mutating func finish(
        _ job: DialJob, _ outcome: DialOutcome<Answer>, began: Instant, now: Instant, jitter: UInt64
    ) -> [DialDirective] {
        let address: String = job.address
        guard job == self.conversation || job == self.endpoints[address]?.job else {
            // A stopped job may have opened its connection again.
            return self.dialed.contains(address) ? [] : [.disconnect(address)]
        }
        self.stopJob(at: address, now: now)
        switch outcome {
        case .answered(let answer, let standing):
            self.reach.heard(answer, standing, from: address, asked: began, now: now)
            self.endpoints[address]?.failures = 0
            self.endpoints[address]?.nextProbe = now + DialSettings.interval
            if self.settings.purpose == .peer, self.conversation == nil {
                self.conversation = self.start(.converse, address, at: now)
            }
        case .failed(let failure): self.fail(address, failure, now: now, jitter: jitter)
        case .inquired(let isDeleted):
            if isDeleted == true { self.assign(.end, to: address, at: now) }
        case .done: break
        }
        return self.settle(now: now)
    }

    // MARK: - Decisions

    private mutating func fail(_ address: String, _ failure: DialFailure, now: Instant, jitter: UInt64) {
        self.reach.failed(address, failure, now: now)
        var endpoint: Endpoint = self.endpoints[address] ?? Endpoint()
        endpoint.failures += 1
        endpoint.nextProbe = endpoint.lastProbe + self.settings.backoff.pause(after: endpoint.failures) { jitter % $0 }
        self.endpoints[address] = endpoint
        let isPeer: Bool = self.settings.purpose == .peer
        let wasConversing: Bool = self.conversation?.address == address
        if wasConversing { self.endConversation() }
        // A silent connection may be dead for good. A load balancer may lead to another server next time.
        if failure.kind == .timedOut || wasConversing || isPeer && failure.kind == .declined {
            self.directives.append(.disconnect(address))
        }
        // The refusal may come from a server that lags behind, or that is empty. Only a recorded deletion counts.
        if isPeer, failure.kind == .disowned { self.assign(.inquire, to: address, at: now) }
    }

    private func wanted(at now: Instant) -> [String] {
        if self.isClosed { return [] }
        // A conversation that works outlasts its address in the record.
        if let conversation { return Set([conversation.address] + self.formers).sorted() }
        // A removed server may still call. Callers count only while the stored addresses don't lead to a leader.
        let isServed: Bool =
            self.reach.health(at: now) == .active && self.reach.usable.contains(where: self.stored.contains)
        let callers: [String] = isServed ? [] : Array(self.callers.keys)
        return Set(self.stored + self.formers + callers).sorted()
    }

    /// Gives each wanted address a job, and leaves all others.
    private mutating func settle(now: Instant) -> [DialDirective] {
        self.callers = self.callers.filter { now.since($0.value) < DialSettings.callerLife }
        let wanted: [String] = self.wanted(at: now)
        for address in self.dialed where !wanted.contains(address) {
            self.stopJob(at: address, now: now)
            self.reach.forget(address, now: now)
            self.directives.append(.disconnect(address))
        }
        self.dialed = wanted
        // An address that is wanted again at once must keep its pause.
        self.endpoints = self.endpoints.filter { wanted.contains($0.key) || now < $0.value.nextProbe }
        for address in wanted where self.endpoints[address]?.job == nil {
            self.assign(.probe, to: address, at: max(now, self.endpoints[address]?.nextProbe ?? now))
        }
        return exchange(&self.directives, with: [])
    }

    // MARK: - Jobs

    private mutating func start(_ kind: DialJob.Kind, _ address: String, at start: Instant) -> DialJob {
        self.lastID += 1
        let job: DialJob = .init(id: self.lastID, kind: kind, address: address, start: start)
        self.directives.append(.start(job))
        return job
    }

    private mutating func assign(_ kind: DialJob.Kind, to address: String, at start: Instant) {
        invariant(self.endpoints[address]?.job == nil, "\(address) gets a \(kind) beside another job")
        let job: DialJob = self.start(kind, address, at: start)
        self.endpoints[address, default: Endpoint()].job = job
    }

    private mutating func stopJob(at address: String, now: Instant) {
        guard let job = self.endpoints[address]?.job.take() else { return }
        self.directives.append(.stop(job))
        guard job.kind == .probe, job.start <= now else { return }
        self.endpoints[address]?.lastProbe = job.start
        self.endpoints[address]?.nextProbe = job.start + self.settings.backoff.first
    }

    private mutating func endConversation() {
        if let job = self.conversation.take() { self.directives.append(.stop(job)) }
    }
}
