import FoundationEssentials
import Units

/// A service that calls another one. All names are in lower case.
public struct TrafficPair: Hashable, Sendable {
    public var source: String
    public var destination: String
    /// The subset of the destination that the calls were sent to. Empty for all instances.
    public var subset: String

    public init(source: String, destination: String, subset: String = "") {
        self.source = source
        self.destination = destination
        self.subset = subset
    }

    /// The connections without mutual TLS that a permissive service accepts. Their callers have no name.
    public init(plainTo destination: String) { self.init(source: "", destination: destination) }

    public var isPlain: Bool { self.source.isEmpty }
}

/// How often a service has called another one, and how much of it failed.
public struct TrafficCounts: Sendable, Equatable {
    public var requests: UInt64 = 0
    /// The requests that were answered with a 5xx status.
    public var failures: UInt64 = 0
    /// The requests that were answered with 403, mostly because of an intention.
    public var refusals: UInt64 = 0
    /// The connections, including those that carry requests.
    public var connections: UInt64 = 0

    public init() {}

    public static func += (left: inout TrafficCounts, right: TrafficCounts) {
        left.requests &+= right.requests
        left.failures &+= right.failures
        left.refusals &+= right.refusals
        left.connections &+= right.connections
    }
}

public typealias Traffic = [TrafficPair: TrafficCounts]

extension Traffic {
    /// The traffic with one sum for each pair of services.
    public var withoutSubsets: Traffic {
        var sums: Traffic = [:]
        for (pair, counts) in self {
            sums[TrafficPair(source: pair.source, destination: pair.destination), default: TrafficCounts()] += counts
        }
        return sums
    }

    /// - Parameter most: if a new pair finds so many, those with the fewest calls give way.
    public mutating func add(_ other: Traffic, upTo most: Int = .max) {
        for (pair, counts) in other {
            self.makeRoom(for: pair, within: most) { Swift.max($0.requests, $0.connections) }
            self[pair, default: TrafficCounts()] += counts
        }
    }
}

/// The traffic of some time, as nodes send it to each other and as servers store it.
public struct TrafficReport: Codable, Sendable {
    private struct Row: Codable {
        var Source: String
        var Destination: String
        var Subset: String?
        var Requests: UInt64
        var Failures: UInt64
        var Refusals: UInt64
        var Connections: UInt64
    }

    private var Pairs: [Row]

    /// This is more pairs than any agent has, and less than what could harm a server.
    private static let mostPairs = 100_000
    /// The longest name, in bytes. Longer names are not counted.
    private static let longestName = 512

    public init(_ traffic: Traffic) {
        self.Pairs = traffic.map { pair, counts in
            Row(
                Source: pair.source, Destination: pair.destination, Subset: pair.subset.isEmpty ? nil : pair.subset,
                Requests: counts.requests, Failures: counts.failures, Refusals: counts.refusals,
                Connections: counts.connections)
        }
    }

    /// Nil for bytes that are no report.
    public init?(bytes: some Sequence<UInt8>) {
        guard let report = try? JSONDecoder().decode(Self.self, from: Data(bytes)), report.Pairs.count <= Self.mostPairs
        else { return nil }
        self = report
    }

    public var bytes: [UInt8] { (try? JSONEncoder().encode(self)).map(Array.init) ?? [] }

    public var traffic: Traffic {
        var traffic: Traffic = [:]
        for row in self.Pairs {
            let pair = TrafficPair(source: row.Source, destination: row.Destination, subset: row.Subset ?? "")
            if max(pair.source.utf8.count, pair.destination.utf8.count, pair.subset.utf8.count) > Self.longestName {
                continue
            }
            var counts = TrafficCounts()
            (counts.requests, counts.failures) = (row.Requests, row.Failures)
            (counts.refusals, counts.connections) = (row.Refusals, row.Connections)
            traffic[pair, default: TrafficCounts()] += counts
        }
        return traffic
    }
}
