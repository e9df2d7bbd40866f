import CallRecord
import MeshPolicy
import Units

/// One number of the Wasm filter, about the streams of one caller. Revocation/Wasm/Counters.swift makes its name.
public struct ReceivedCalls: Sendable {
    static let prefix: StaticString = "wasmcustom.0serai."

    let letter: Character
    let destination: String
    let peer: String?
    /// Nil if the filter has no room for further callers.
    let caller: (datacenter: String, service: String)?
    let count: UInt64

    /// How the filter names a service.
    public static func label(of service: String, fromPeer peer: String?) -> String {
        PercentEncoding.of(service.asciiLowercased) + (peer.map { "@" + PercentEncoding.of($0) } ?? "")
    }

    /// - Parameter name: without `prefix`, such as `r.db@west/dc/dc1/svc/web`.
    init?(name: String, count: UInt64) {
        let parts: [Substring] = name.dropFirst(2).split(separator: "/")
        guard let letter = name.first, let label = parts.first?.split(separator: "@"), let service = label.first else {
            return nil
        }
        func text(_ part: Substring) -> String { PercentEncoding.decoded(part).asciiLowercased }
        (self.letter, self.count) = (letter, count)
        (self.destination, self.peer) = (text(service), label.dropFirst().first.map(text))
        self.caller = parts.count == 5 ? (text(parts[2]), text(parts[4])) : nil
    }

}

/// What the numbers of one Envoy stand for.
public struct CountingProxy: Sendable {
    public let service: String
    public var datacenter: String = ""
    /// The services whose callers it admits.
    public var destinations: Set<String> = []
    fileprivate var clusters: [String: (pair: CallPair, readsRequests: Bool)] = [:]

    public init(service: String) { self.service = service.asciiLowercased }

    public mutating func add(
        clusters names: [String], to target: ServiceIdentity, at peer: String?, subset: String, readsRequests: Bool
    ) {
        let pair: CallPair = .init(
            source: self.service, destination: target.service, subset: subset.asciiLowercased,
            destinationPlace: self.place(target.datacenter, peer))
        for name in names { self.clusters[name] = (pair, readsRequests) }
    }

    fileprivate func place(_ datacenter: String, _ peer: String?) -> String {
        peer.map(CallPair.place(ofPeer:)) ?? (datacenter == self.datacenter ? "" : datacenter)
    }
}

/// The calls in one report of an Envoy.
public struct CountedCalls: Sendable {
    public private(set) var calls: ProxyCalls = .init()
    /// The new connections that carry requests.
    public private(set) var pooled: CallTable = .init()
    /// False if it admits callers, and can't say who they are.
    public let namesCallers: Bool

    /// - Parameter isFirst: true for the first report of a stream.
    public init(_ report: MetricsMessage, isFirst: Bool, by proxy: CountingProxy) {
        self.namesCallers = report.runsWasm || proxy.destinations.isEmpty
        self.calls.services = proxy.destinations.union([proxy.service])
        // Envoy reports every 5 s, and does not repeat what nobody has received.
        if isFirst, report.uptime > 12 {
            for service in self.calls.services { self.calls.news.addGap(of: service, at: 0) }
        }
        if let count = report.plainConnections {
            self.calls.news.add(CallCounts([.connections: count]), to: CallPair(plainTo: proxy.service), at: 0)
        }
        for (name, counts) in report.clusters {
            guard let (pair, readsRequests) = proxy.clusters[name] else { continue }
            self.add(counts, to: pair, readsRequests: readsRequests)
        }
        for one in report.received where proxy.destinations.contains(one.destination) { self.add(one, proxy) }
    }

    private mutating func add(_ cluster: ClusterCounts, to pair: CallPair, readsRequests: Bool) {
        let counts: CallCounts = readsRequests ? cluster.asRequests : cluster.asConnections
        if !counts.isZero { self.calls.news.add(counts, to: pair, at: 0) }
        if readsRequests, cluster[.connections] > 0 {
            self.pooled.add(CallCounts([.connections: cluster[.connections]]), to: pair, at: 0)
        }
        if cluster[.active] > 0 {
            self.calls.underWay.open.add(CallCounts([.connections: cluster[.active]]), to: pair, at: 0)
        }
        if let stuck = cluster.stuck { self.calls.underWay.stuck.add(stuck, to: pair, at: 0) }
    }

    private mutating func add(_ one: ReceivedCalls, _ proxy: CountingProxy) {
        guard let caller = one.caller else { return self.calls.news.addGap(of: one.destination, at: 0) }
        let pair: CallPair = .init(
            source: caller.service, destination: one.destination, sourcePlace: proxy.place(caller.datacenter, one.peer))
        let counter: CallCounts.Counter
        switch one.letter {
        case "o": return self.calls.underWay.open.add(CallCounts([.receivedConnections: one.count]), to: pair, at: 0)
        case "c": counter = .receivedConnections
        case "r": counter = .receivedRequests
        case "d": counter = .denied
        case "u": counter = .unanswered
        case "g": counter = .receivedErrors
        // The caller's proxy knows whether a retry has mended it.
        case "e" where !pair.sourcePlace.isEmpty: counter = .receivedErrors
        default: return
        }
        self.calls.news.add(CallCounts([counter: one.count]), to: pair, at: 0)
    }
}
