/// The pauses between the attempts of a job that keeps failing. Each is twice as long as the one before, up to a limit.
///
/// Jitter adds a random part, so that nodes with a common failure don't retry at the same time. A job that only one node of a
/// cluster runs needs none, and takes `shortest`.
public struct Backoff: Sendable {
    public let first: Nanoseconds
    public let limit: Nanoseconds
    private let jitter: Double

    /// - Parameters:
    ///   - limit: without jitter. It counts as at least `first`.
    ///   - jitter: the largest part that is added. With 0.25, a pause of 4 s takes from 4 to 5 s.
    public init(from first: Nanoseconds, to limit: Nanoseconds, jitter: Double = 0.25) {
        (self.first, self.limit, self.jitter) = (first, max(first, limit), jitter)
    }

    /// The pause without jitter.
    /// - Parameter failures: in a row. A number below 1 counts as 1.
    public func shortest(after failures: Int) -> Nanoseconds {
        let doublings: Int = max(failures, 1) - 1
        if doublings >= self.first.rawValue.leadingZeroBitCount { return self.limit }
        return min(Nanoseconds(self.first.rawValue << doublings), self.limit)
    }

    /// - Parameter random: returns a number from 0 to its argument, which is positive.
    public func pause(after failures: Int, random: (UInt64) -> UInt64) -> Nanoseconds {
        let shortest: UInt64 = self.shortest(after: failures).rawValue
        let span: UInt64 = .init(min(Double(shortest) * self.jitter, 0x1p62))
        return Nanoseconds(span == 0 ? shortest : shortest + min(random(span), .max - shortest))
    }
}

extension Nanoseconds {
    public var asDuration: Duration { .nanoseconds(self.rawValue) }
}
