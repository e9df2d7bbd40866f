import APIClient
import NIOCore
import Terminal
import Units

/// A session that is renewed for as long as the lock is needed.
struct LockSession: Sendable {
    var client: APIClient
    var id: String
    var ttl: Duration

    /// - Parameter behavior: what happens to the session's keys when it ends, `release` or `delete`.
    static func create(_ client: APIClient, name: String, ttl: String, behavior: String) async throws -> LockSession {
        guard let time = GoDuration.parse(ttl), time >= .seconds(10), time <= .seconds(86_400) else {
            throw CommandFailure("Lock setup failed: -session-ttl must be from 10s to 24h, not \(ttl)")
        }
        let body = try JSONText.body(["Name": name, "TTL": ttl, "Behavior": behavior])
        let answer = try await client.demand(
            .PUT, "/v1/session/create", body: body, failing: "Lock acquisition failed: failed to create session")
        guard let id = try answer.decoded([String: String].self)["ID"] else {
            throw CommandFailure("Lock acquisition failed: the agent returned a session without an ID")
        }
        return LockSession(client: client, id: id, ttl: .nanoseconds(Int64(clamping: time.rawValue)))
    }

    private func path(_ verb: String) -> String {
        "/v1/session/\(verb)/" + PercentEncoding.of(self.id)
    }

    /// Renews the session until it no longer exists or could not be renewed for its whole TTL, and returns which. The
    /// TTL is counted from the time before the last successful request. The server counts from when it received that
    /// request, so it never ends the session earlier.
    func keptAlive() async -> String {
        var plan = RenewalPlan(ttl: self.ttl, good: .now)
        while !Task.isCancelled {
            try? await Task.sleep(until: plan.next(after: .now), clock: .continuous)
            let begun = ContinuousClock.now
            guard let timeLimit = plan.timeLimit(at: begun) else {
                return "its session could not be renewed before its TTL ended"
            }
            let answer = try? await self.client.send(.PUT, self.path("renew"), timeout: TimeAmount(timeLimit))
            if answer?.status == 404 { return "its session was ended" }
            if answer?.status == 200 { plan.renewed(at: begun) } else { plan.failed() }
        }
        return "given up"
    }

    /// Errors are ignored, because a session that remains ends after its TTL.
    func destroy() async {
        _ = try? await self.client.send(.PUT, self.path("destroy"), timeout: .seconds(4))
    }
}

/// Decides when to renew a session, and when it counts as lost: at the end of its TTL, even if a request is still running.
public struct RenewalPlan: Sendable {
    private let ttl: Duration
    /// The time just before the last successful renewal was sent.
    private var good: ContinuousClock.Instant
    private var isFailing = false

    public init(ttl: Duration, good: ContinuousClock.Instant) {
        self.ttl = ttl
        self.good = good
    }

    private var end: ContinuousClock.Instant { self.good + self.ttl }

    /// Renews after a third of the TTL, or one second after a failure.
    public func next(after now: ContinuousClock.Instant) -> ContinuousClock.Instant {
        min(now + (self.isFailing ? .seconds(1) : self.ttl / 3), self.end)
    }

    /// The time limit for a renewal that starts now. Nil when the session's TTL is over.
    public func timeLimit(at now: ContinuousClock.Instant) -> Duration? {
        let left = now.duration(to: self.end)
        return left > .zero ? min(.seconds(4), left) : nil
    }

    public mutating func renewed(at begun: ContinuousClock.Instant) {
        self.good = begun
        self.isFailing = false
    }

    public mutating func failed() { self.isFailing = true }
}
