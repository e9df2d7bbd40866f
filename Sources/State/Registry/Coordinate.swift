/// A node's network coordinate. The distance between two coordinates estimates the round-trip time between the nodes (Vivaldi:
/// Dabek et al., SIGCOMM 2004; Consul's documentation, "Network Coordinates"). All values are in seconds, except `error`.
public struct Coordinate: Sendable, Equatable {
    public var vector: [Double]
    /// The estimated relative error of distances from this node; 1.5 before the first measurement.
    public var error: Double
    /// A correction that is added to distances from this node: half of the average difference between measured and
    /// computed round trips. May be negative.
    public var adjustment: Double
    /// The delay of the node's access link, which all of its traffic passes.
    public var height: Double

    public static let dimensions = 8
    /// The coordinate of a node that has measured nothing yet.
    public static let origin = Coordinate(
        vector: Array(repeating: 0, count: Self.dimensions), error: 1.5, adjustment: 0, height: 1e-5)

    public init(vector: [Double], error: Double, adjustment: Double, height: Double) {
        self.vector = vector
        self.error = error
        self.adjustment = adjustment
        self.height = height
    }

    /// The distance in seconds; infinite when the two coordinates have different dimensions.
    public func distance(to other: Coordinate) -> Double {
        let plain = self.plainDistance(to: other)
        let adjusted = plain + self.adjustment + other.adjustment
        return adjusted > 0 ? adjusted : plain
    }

    /// The distance without the adjustments.
    func plainDistance(to other: Coordinate) -> Double {
        guard self.vector.count == other.vector.count else { return .infinity }
        return length(zip(self.vector, other.vector).map { $0 - $1 }) + self.height + other.height
    }

    /// False for values that no real measurement gives. Nodes must ignore such a coordinate, or it would falsify their own.
    public var isSensible: Bool {
        let hour = 3600.0
        return self.vector.count == Self.dimensions && (self.vector + [self.adjustment]).allSatisfy { abs($0) < hour }
            && (0..<hour).contains(self.height) && (0...Self.origin.error).contains(self.error)
    }
}

/// The Euclidean length of a vector.
func length(_ vector: [Double]) -> Double { vector.reduce(0) { $0 + $1 * $1 }.squareRoot() }

// MARK: - As text

extension Coordinate {
    private static let names = ["Vec", "Error", "Adjustment", "Height"]

    /// The JSON form that Consul's API uses.
    public var json: [UInt8] {
        let vector = self.vector.map(Self.text).joined(separator: ",")
        let others = zip(Self.names.dropFirst(), [self.error, self.adjustment, self.height])
        return Array("{\"Vec\":[\(vector)]\(others.map { ",\"\($0)\":\(Self.text($1))" }.joined())}".utf8)
    }

    /// Writes whole numbers without a fraction.
    private static func text(_ number: Double) -> String {
        number == number.rounded() && abs(number) < 1e15 ? "\(Int64(number))" : "\(number)"
    }

    /// Reads what `json` writes; nil for any other input.
    init?(json: [UInt8]) {
        var (names, numbers): ([String], [Double]) = ([], [])
        let separators: [UInt8] = Array("{}[]\":,".utf8)
        for word in json.split(whereSeparator: { separators.contains($0) }) {
            let text = String(decoding: word, as: UTF8.self)
            if let number = Double(text) { numbers.append(number) } else { names.append(text) }
        }
        guard names == Self.names, numbers.count == Self.dimensions + 3 else { return nil }
        self.init(
            vector: Array(numbers.prefix(Self.dimensions)), error: numbers[Self.dimensions],
            adjustment: numbers[Self.dimensions + 1], height: numbers[Self.dimensions + 2])
    }
}
