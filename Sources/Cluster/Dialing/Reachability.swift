import Units

/// How another cluster is, as one server sees it.
public enum Health: Sendable { case connecting, active, leaderless, failing }

/// The results of one server's probes of another cluster, and what follows from them. Only `DialCore` changes it.
public struct Reachability<Answer: Sendable>: Sendable {
    private struct Response {
        var answer: Answer
        var standing: Standing
        var roundTrips: [Nanoseconds]

        var roundTrip: Nanoseconds { self.roundTrips.sorted()[self.roundTrips.count / 2] }
    }

    /// An address is in one of these at most.
    private var responses: [String: Response] = [:]
    private var failures: [String: DialFailure] = [:]
    private var graceEnd: Instant
    /// A server has said that it has no link to this cluster, and none has responded since.
    private var wasDisowned: Bool = false
    public private(set) var lastContact: Instant?

    init(now: Instant) { self.graceEnd = now + DialSettings.firstGrace }

    mutating func heard(_ answer: Answer, _ standing: Standing, from address: String, asked: Instant, now: Instant) {
        let (time, before): (Nanoseconds, [Nanoseconds]) = (now.since(asked), self.responses[address]?.roundTrips ?? [])
        // The first time includes the handshake, so the second one replaces it.
        let earlier: [Nanoseconds] = before.count == 1 ? [time] : before.suffix(8)
        self.responses[address] = Response(answer: answer, standing: standing, roundTrips: earlier + [time])
        (self.failures[address], self.lastContact, self.wasDisowned) = (nil, now, false)
    }

    mutating func failed(_ address: String, _ failure: DialFailure, now: Instant) {
        self.forget(address, now: now)
        self.failures[address] = failure
        if failure.kind == .disowned { self.wasDisowned = true }
    }

    mutating func forget(_ address: String, now: Instant) {
        if self.responses.removeValue(forKey: address) != nil { self.graceEnd = now + DialSettings.grace }
        self.failures[address] = nil
    }

    /// The addresses that respond, the best first.
    public var usable: [String] { self.responses.map { ($0.value.standing, $0.key) }.sorted(by: <).map(\.1) }

    /// The address that views follow. It changes only for a reason, because all views must then ask again.
    public func source(after current: String?) -> String? {
        let usable: [String] = self.usable
        let led: [String] = usable.filter { self.responses[$0]?.standing != .leaderless }
        let choice: [String] = led.isEmpty ? usable : led
        return choice.first { $0 == current } ?? choice.first
    }

    public func answer(of address: String) -> Answer? { self.responses[address]?.answer }

    public var best: Answer? { self.usable.first.flatMap(self.answer) }

    public var roundTrip: Nanoseconds? { self.responses.values.map(\.roundTrip).min() }

    /// The text of the failure that says most. It is empty without one.
    public var failure: String { self.failure(besides: []) }

    public func failure(besides ignored: [String]) -> String {
        self.failures.filter { !ignored.contains($0.key) }.max { ($0.value.kind, $1.key) < ($1.value.kind, $0.key) }?
            .value.text ?? ""
    }

    public func isDisowned(at now: Instant) -> Bool { self.wasDisowned && self.health(at: now) == .failing }

    public func health(at now: Instant) -> Health {
        if let best = self.responses.values.map(\.standing).min() { return best == .leaderless ? .leaderless : .active }
        return now < self.graceEnd ? .connecting : .failing
    }
}
