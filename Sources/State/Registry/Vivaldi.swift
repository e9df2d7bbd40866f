/// Computes a node's network coordinate. Each measured round trip pulls the node, like a spring, to a place where the computed
/// distance fits the measurement (Vivaldi §2.5, with the heights of §5.4). The adjustment covers what the space can't express
/// (Lee et al., "On suitability of Euclidean embedding", 2010). The constants are those that Serf documents.
///
/// Serf moves a node a little with each gossip message. Here, a node measures its few servers all at once and seldom,
/// and settles between them. It publishes a new coordinate only after a noticeable move. A stable network therefore
/// causes no writes. And because servers stay at their published coordinates, the coordinates do not drift.
public struct Vivaldi: Sendable {
    /// Another node's coordinate and the measured round-trip time to it.
    public struct Sample: Sendable {
        public var coordinate: Coordinate
        /// The round-trip time, in seconds.
        public var roundTrip: Double

        public init(coordinate: Coordinate, roundTrip: Double) {
            self.coordinate = coordinate
            self.roundTrip = roundTrip
        }
    }

    /// The published coordinate.
    public private(set) var published: Coordinate
    private var coordinate: Coordinate
    /// The differences between measured and computed round trips, in seconds; the latest 20.
    private var residues: [Double] = []

    /// How many times each sighting pulls the node. A wrong distance shrinks to 0.75¹⁰ of its error, about 6 %.
    private static let pulls = 10
    /// The largest share of the distance, and of the error, that one pull corrects.
    private static let greatestShare = 0.25
    /// Heights change slowly. With only three servers, heights alone could explain nearly any distances. Two
    /// neighbouring nodes would then seem as far apart as the sum of their heights.
    private static let shareOfHeight = 0.1
    private static let residuesKept = 20
    /// One microsecond, in seconds. Shorter distances count as zero.
    private static let nothing = 1e-6
    /// The longest round trip, in seconds. A longer one means that a message was stuck somewhere, so it is ignored.
    private static let longestRoundTrip = 10.0

    /// - Parameter coordinate: the node's coordinate from its last run.
    public init(at coordinate: Coordinate = .origin) {
        self.published = coordinate.isSensible ? coordinate : .origin
        self.coordinate = self.published
    }

    /// - Parameter direction: the direction in which to move away from a node at the same place. The caller draws it at
    ///   random: `Coordinate.dimensions` numbers, not all 0.
    public mutating func move(by samples: [Sample], direction: [Double]) {
        let samples = samples.filter {
            $0.coordinate.isSensible && (0...Self.longestRoundTrip).contains($0.roundTrip)
        }
        if samples.isEmpty { return }
        for _ in 0..<Self.pulls {
            for sample in samples { self.pull(sample, direction) }
        }
        self.residues += samples.map { $0.roundTrip - self.coordinate.plainDistance(to: $0.coordinate) }
        self.residues.removeFirst(max(0, self.residues.count - Self.residuesKept))
        self.coordinate.adjustment = self.residues.reduce(0, +) / Double(2 * self.residues.count)
        if self.isSurer || samples.contains(where: { self.hasMoved(from: $0.coordinate) }) {
            self.published = self.coordinate
        }
    }

    private mutating func pull(_ sample: Sample, _ direction: [Double]) {
        let other = sample.coordinate
        let roundTrip = max(sample.roundTrip, Self.nothing)
        let lack = roundTrip - self.coordinate.plainDistance(to: other)
        // The node with the larger error moves more.
        let weight = self.coordinate.error / max(self.coordinate.error + other.error, Self.nothing)
        let share = Self.greatestShare * weight
        let error = self.coordinate.error * (1 - share) + abs(lack) / roundTrip * share
        self.coordinate.error = min(error, Coordinate.origin.error)
        self.push(from: other, by: lack * share, direction)
    }

    /// - Parameter way: in seconds; negative values move towards the other node.
    private mutating func push(from other: Coordinate, by step: Double, _ direction: [Double]) {
        var away = zip(self.coordinate.vector, other.vector).map { $0 - $1 }
        if length(away) < Self.nothing { away = direction }
        let heights = self.coordinate.height + other.height
        let whole = length(away) + heights
        self.coordinate.vector = zip(self.coordinate.vector, away).map { $0 + step * $1 / whole }
        let height = self.coordinate.height + step * heights / whole * Self.shareOfHeight
        self.coordinate.height = max(height, Coordinate.origin.height)
    }

    /// True when the distance to the other node changed by more than 0.5 ms and by more than a tenth. The node's own
    /// movement would be a bad measure: the space has more dimensions than the servers span, so noise can move the node
    /// far without changing any distance.
    private func hasMoved(from other: Coordinate) -> Bool {
        let distance = self.coordinate.distance(to: other)
        return abs(self.published.distance(to: other) - distance) > max(0.0005, distance / 10)
    }

    /// True when the error has at least halved since the node last published its coordinate.
    private var isSurer: Bool { self.published.error > 0.1 && self.coordinate.error <= self.published.error / 2 }
}
