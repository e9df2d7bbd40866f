import ClusterAPI
import Units

/// The results of one server's probes of another datacenter, and what follows from them. It does no I/O.
struct Reachability: Sendable {
    private struct Endpoint {
        /// Nil after a failure.
        var response: ProbeResponse?
        var failure: String = ""
        var roundTrips: [Nanoseconds] = []

        var roundTrip: Nanoseconds { self.roundTrips.sorted().dropFirst(self.roundTrips.count / 2).first ?? .zero }
        /// The leader answers a linearizable request soonest.
        var rank: Int { self.response?.isLeader == true ? 0 : self.response?.hasLeader == true ? 1 : 2 }
    }

    /// A silent datacenter counts as lost after `interval + timeout + grace`, which must stay below 10 s.
    static let interval: Nanoseconds = .seconds(1)
    static let timeout: Nanoseconds = .seconds(6)
    /// Requests wait this long after the last server was lost. A connection is replaced within that time.
    private static let grace: Nanoseconds = .milliseconds(1500)

    private var endpoints: [String: Endpoint] = [:]
    private var graceEnd: Instant
    private(set) var lastContact: Instant?
    /// A server has said that it has no link to this cluster, and none has responded since.
    var wasRefusedAsUnknown: Bool = false

    /// The other side of a new link may need a moment to store it.
    init(now: Instant) { self.graceEnd = now + .seconds(5) }

    mutating func heard(_ response: ProbeResponse, from address: String, asked: Instant, now: Instant) {
        let before: Endpoint = self.endpoints[address] ?? Endpoint()
        var response: ProbeResponse = response
        if response.roster == nil, response.rosterVersion == before.response?.rosterVersion {
            response.roster = before.response?.roster
        }
        // The first time includes the handshake, so the second one replaces it.
        let time: Nanoseconds = now.since(asked)
        let earlier: [Nanoseconds] = before.roundTrips.count == 1 ? [time] : before.roundTrips.suffix(8)
        self.endpoints[address] = Endpoint(response: response, roundTrips: earlier + [time])
        (self.lastContact, self.wasRefusedAsUnknown) = (now, false)
    }

    mutating func failed(_ address: String, _ reason: String, now: Instant) {
        if self.endpoints[address]?.response != nil { self.graceEnd = now + Self.grace }
        self.endpoints[address] = Endpoint(failure: String(reason.prefix(500)))
    }

    mutating func forget(_ address: String, now: Instant) {
        self.failed(address, "", now: now)
        self.endpoints[address] = nil
    }

    /// The addresses that respond, the best first.
    var usable: [String] {
        self.endpoints.filter { $0.value.response != nil }.map { ($0.value.rank, $0.key) }.sorted(by: <).map(\.1)
    }

    /// The address that views follow. It changes only for a reason, because all views must then ask again.
    func source(after current: String?) -> String? {
        let usable: [String] = self.usable
        let led: [String] = usable.filter { self.endpoints[$0]?.response?.hasLeader == true }
        let choice: [String] = led.isEmpty ? usable : led
        return choice.first { $0 == current } ?? choice.first
    }

    var best: ProbeResponse? { self.usable.first.flatMap { self.endpoints[$0]?.response } }

    var roundTrip: Nanoseconds? { self.endpoints.values.filter { $0.response != nil }.map(\.roundTrip).min() }

    /// A server that has refused says more than one that is down, so the longest text is the best guess.
    var failure: String { self.failure(besides: []) }

    func failure(besides ignored: [String]) -> String {
        self.endpoints.filter { !ignored.contains($0.key) }.map { ($0.value.failure.count, $0.value.failure) }
            .max(by: <)?.1 ?? ""
    }

    func rosterVersion(at address: String) -> UInt64 {
        self.endpoints[address]?.response.flatMap { $0.roster == nil ? nil : $0.rosterVersion } ?? 0
    }

    func isDisowned(at now: Instant) -> Bool { self.wasRefusedAsUnknown && self.best == nil && now >= self.graceEnd }

    func state(at now: Instant) -> DatacenterStatus.State {
        if let best { return best.hasLeader ? .active : .leaderless }
        return now < self.graceEnd ? .connecting : .failing
    }
}
