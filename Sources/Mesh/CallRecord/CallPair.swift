/// A service that calls another one. All names are in lower case.
public struct CallPair: Hashable, Comparable, Sendable, Codable {
    public var source: String
    public var destination: String
    /// The subset of the destination that the calls were sent to. Empty for all instances. Only the caller's proxy knows it.
    public var subset: String
    /// Empty for this datacenter. Otherwise the name of another one, or the result of `place(ofPeer:)`.
    public var sourcePlace: String
    public var destinationPlace: String

    private static let peerPrefix: String = "peer:"
    private static let unknownPlace: String = "?"

    public init(
        source: String, destination: String, subset: String = "", sourcePlace: String = "",
        destinationPlace: String = ""
    ) {
        (self.source, self.destination, self.subset) = (source, destination, subset)
        (self.sourcePlace, self.destinationPlace) = (sourcePlace, destinationPlace)
    }

    /// The connections without mutual TLS that a permissive service accepts. Their callers have no name.
    public init(plainTo destination: String) { self.init(source: "", destination: destination) }

    /// Stands for calls to or from a service that may be missing. Its row has only times.
    /// - Parameter service: empty for any.
    public init(gapOf service: String) { self.init(source: "", destination: service, sourcePlace: Self.unknownPlace) }

    /// A gap at one end only: a proxy of the service has stopped, or has lost its agent. What it has not reported is missing unless the
    /// proxy at the other end has. Each rollout makes these.
    /// - Parameter service: empty for any.
    public init(stopOf service: String) {
        self.init(source: "", destination: service, sourcePlace: Self.unknownPlace, destinationPlace: Self.unknownPlace)
    }

    public var isPlain: Bool { self.source.isEmpty && self.sourcePlace.isEmpty }
    /// True also for a stop.
    public var isGap: Bool { self.sourcePlace == Self.unknownPlace }
    public var isStop: Bool { self.isGap && self.destinationPlace == Self.unknownPlace }

    public static func place(ofPeer peer: String) -> String { Self.peerPrefix + peer }

    /// Nil unless the place is a peer.
    public static func peer(at place: String) -> String? {
        place.hasPrefix(Self.peerPrefix) ? String(place.dropFirst(Self.peerPrefix.count)) : nil
    }

    /// Such as `web`, `web in dc2` or `peer:west/web`.
    public static func text(_ service: String, at place: String) -> String {
        if place.isEmpty { return service }
        return Self.peer(at: place) == nil ? "\(service) in \(place)" : "\(place)/\(service)"
    }

    public var text: String {
        let subset: String = self.subset.isEmpty ? "" : " (subset \(self.subset))"
        return Self.text(self.source, at: self.sourcePlace) + " => "
            + Self.text(self.destination, at: self.destinationPlace) + subset
    }

    public var withoutSubset: CallPair {
        var whole: CallPair = self
        whole.subset = ""
        return whole
    }

    public static func < (left: CallPair, right: CallPair) -> Bool {
        (left.source, left.destination, left.subset, left.sourcePlace, left.destinationPlace)
            < (right.source, right.destination, right.subset, right.sourcePlace, right.destinationPlace)
    }
}
