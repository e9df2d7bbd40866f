import Units

/// What a caller has cost lately. Each amount loses half of its weight about every two seconds.
public struct Usage: Sendable {
    /// Processor time, in seconds.
    public var time: Double = 0
    public var requests: Double = 0
    public var bytes: Double = 0
    /// The requests that a limit has refused.
    public var refusals: Double = 0
    private var period: UInt64 = 0

    /// A period has 2^31 ns.
    private static var periodBits: UInt64 { 31 }

    public init() {}

    /// Call this before adding to an amount.
    public mutating func age(to now: Instant) {
        let period: UInt64 = now.rawValue >> Self.periodBits
        guard period > self.period else { return }
        self.scale(by: period - self.period > 16 ? 0 : 1 / Double(1 << (period - self.period)))
        self.period = period
    }

    /// With a steady load, all earlier periods together weigh as much as one: 1/2 + 1/4 + …
    public func perSecond(at now: Instant) -> Usage {
        var rates: Usage = self
        rates.age(to: now)
        let length: UInt64 = 1 << Self.periodBits
        rates.scale(by: 1e9 / Double(length + now.rawValue % length))
        return rates
    }

    public mutating func add(_ other: Usage) {
        self.time += other.time
        self.requests += other.requests
        self.bytes += other.bytes
        self.refusals += other.refusals
    }

    private mutating func scale(by factor: Double) {
        self.time *= factor
        self.requests *= factor
        self.bytes *= factor
        self.refusals *= factor
    }
}
