/// The calls of some time, for each pair.
public struct CallTable: Sendable {
    public struct Row: Sendable, Equatable {
        public var counts: CallCounts
        /// In seconds. An open connection counts as seen.
        public var first: UInt64
        public var last: UInt64

        public init(_ counts: CallCounts = CallCounts(), at time: UInt64) {
            (self.counts, self.first, self.last) = (counts, time, time)
        }

        mutating func add(_ other: Row) {
            self.counts += other.counts
            (self.first, self.last) = (min(self.first, other.first), max(self.last, other.last))
        }
    }

    /// The places of a pair's five names in `names`. A sum over 35 days visits 600,000 rows, and must not hash their texts.
    typealias Key = SIMD8<UInt32>

    /// The most pairs of an hour or a day, and of what a node has yet to report.
    public static let pairsMax: Int = 20_000
    /// In bytes. It leaves room for all that a certificate can name.
    static let longestName: Int = 512

    private(set) var names: [String] = [""]
    private var places: [String: UInt32] = ["": 0]
    private(set) var rows: [Key: Row] = [:]

    public init() {}

    public var isEmpty: Bool { self.rows.isEmpty }
    public var count: Int { self.rows.count }

    /// In no order.
    public var all: [(pair: CallPair, row: Row)] { self.rows.map { (self.pair($0.key), $0.value) } }

    public subscript(pair: CallPair) -> Row? {
        let places: [UInt32] = pair.names.compactMap { self.places[$0] }
        return places.count == 5 ? self.rows[Key(places + [0, 0, 0])] : nil
    }

    public mutating func add(_ row: Row, to pair: CallPair) {
        let names: [String] = pair.names
        guard names.allSatisfy({ $0.utf8.count <= Self.longestName }) else { return self.addGap(at: row.last) }
        self.add(row, at: Key(names.map { self.place(of: $0) } + [0, 0, 0]))
    }

    public mutating func add(_ counts: CallCounts, to pair: CallPair, at time: UInt64) {
        self.add(Row(counts, at: time), to: pair)
    }

    public mutating func addGap(of service: String = "", at time: UInt64) {
        self.add(Row(at: time), to: CallPair(gapOf: service))
    }

    public mutating func add(_ other: CallTable) {
        let places: [UInt32] = other.names.map { self.place(of: $0) }
        for (key, row) in other.rows { self.add(row, at: Self.key(key, by: places)) }
    }

    /// With one row for each pair of services.
    public var withoutSubsets: CallTable {
        var whole: CallTable = self
        whole.rows = [:]
        for (var key, row) in self.rows {
            key[2] = 0
            whole.add(row, at: key)
        }
        return whole
    }

    public func filter(_ isKept: (CallPair, Row) -> Bool) -> CallTable {
        var kept: CallTable = .init()
        for (pair, row) in self.all where isKept(pair, row) { kept.add(row, to: pair) }
        return kept
    }

    /// If there are more pairs, a quarter gives way to a gap: first those of the services with the most pairs, so that one service
    /// can't push out the others. Among equals, the callers that were only denied go first, and then those with few calls.
    public mutating func bound(to most: Int = Self.pairsMax) {
        guard self.count > most else { return }
        var pairs: [UInt32: Int] = [:]
        for key in self.rows.keys { for part in 0..<2 { pairs[key[part], default: 0] += 1 } }
        func worth(_ key: Key, _ row: Row) -> (Int, UInt64) {
            (
                -max(pairs[key[0], default: 0], pairs[key[1], default: 0]),
                row.counts.isAdmitted ? max(row.counts.calls, 1) : 0
            )
        }
        let ordered: [(pair: CallPair, row: Row)] = self.rows.map { ($0.key, $0.value, worth($0.key, $0.value)) }
            .sorted { $0.2 > $1.2 }.map { (self.pair($0.0), $0.1) }
        self = CallTable()
        for (place, (pair, row)) in ordered.enumerated() {
            if place < most * 3 / 4 { self.add(row, to: pair) } else { self.addGap(at: row.last) }
        }
    }

    mutating func add(_ row: Row, at key: Key) { self.rows[key, default: Row(at: row.last)].add(row) }

    mutating func place(of name: String) -> UInt32 {
        if let known = self.places[name] { return known }
        let place: UInt32 = .init(truncatingIfNeeded: self.names.count)
        self.places[name] = place
        self.names.append(name)
        return place
    }

    static func key(_ key: Key, by places: [UInt32]) -> Key {
        var moved: Key = .zero
        for part in 0..<5 { moved[part] = places[Int(key[part])] }
        return moved
    }

    private func pair(_ key: Key) -> CallPair {
        func name(_ part: Int) -> String { self.names[Int(key[part])] }
        return CallPair(
            source: name(0), destination: name(1), subset: name(2), sourcePlace: name(3), destinationPlace: name(4))
    }
}

extension CallPair {
    fileprivate var names: [String] {
        [self.source, self.destination, self.subset, self.sourcePlace, self.destinationPlace]
    }
}
