import Units

/// The periods in which a cluster had a leader, as far as one node knows. Times are nanoseconds since 1970.
///
/// A restore or a recovery takes silent servers for lost. These periods tell whether they were.
public struct ServedTimes: Sendable, Hashable {
    /// They don't overlap, and the oldest comes first.
    private var periods: [ClosedRange<UInt64>] = []
    /// The last time that this process has noted.
    private var noted: UInt64?

    public static let periodsMax: Int = 16
    /// An election is no outage.
    private static let longestGap: Nanoseconds = .seconds(5)
    /// Servers that have been back for this long hold writes that only an operator may give up.
    private static let comeback: Nanoseconds = .seconds(3600)

    /// - Parameter bounds: the start and the end of each period. Malformed ones are left out.
    public init(bounds: [UInt64] = []) {
        for start in stride(from: 0, to: min(bounds.count, 2 * Self.periodsMax) - 1, by: 2)
        where bounds[start] > 0 && bounds[start] <= bounds[start + 1] {
            self.add(bounds[start]...bounds[start + 1])
        }
    }

    public var bounds: [UInt64] { self.periods.flatMap { [$0.lowerBound, $0.upperBound] } }

    /// The cluster had a leader at this time.
    public mutating func note(_ time: UInt64) {
        self.add((self.isServing(at: time) ? min(self.noted ?? time, time) : time)...time)
        self.noted = time
    }

    /// Adds the periods that another member knows.
    public mutating func merge(_ other: ServedTimes) { for period in other.periods { self.add(period) } }

    public func isServing(at now: UInt64) -> Bool {
        self.noted.map { max($0, now) - min($0, now) <= Self.longestGap.rawValue } ?? false
    }

    /// True if the cluster had a leader at `time`, or for a long while after it.
    /// - Parameter isServing: true if the last period goes on. It then covers the time of a clock that is ahead.
    public func outlast(_ time: UInt64, isServing: Bool) -> Bool {
        let later: [ClosedRange<UInt64>] = self.periods.filter { $0.upperBound >= time }
        guard let first = later.first else { return isServing }
        return first.contains(time)
            || later.reduce(0) { $0 + ($1.upperBound - $1.lowerBound) } >= Self.comeback.rawValue
    }

    private mutating func add(_ period: ClosedRange<UInt64>) {
        let joined: ClosedRange<UInt64> = self.periods.filter { $0.overlaps(period) }.reduce(period) {
            min($0.lowerBound, $1.lowerBound)...max($0.upperBound, $1.upperBound)
        }
        self.periods = (self.periods.filter { !$0.overlaps(period) } + [joined]).sorted {
            $0.lowerBound < $1.lowerBound
        }
        guard self.periods.count > Self.periodsMax else { return }
        // The oldest outage is forgotten. That errs towards servers that go on.
        self.periods[0...1] = [self.periods[0].lowerBound...self.periods[1].upperBound]
    }
}
