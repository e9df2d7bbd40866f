import Units

/// When an item may be asked again. A cloud limits the requests of a whole account, and all agents lose their servers at
/// the same time. So the pause doubles from one second on, and is longer by a random part of up to a half.
public struct AskingPace: Sendable {
    /// If nobody has asked for so long, the last search has had success, and the next one begins with short pauses.
    private static let rest = Duration.seconds(120)

    private let backoff: Backoff
    private var questions: Int = 0
    private var next: ContinuousClock.Instant?

    /// - Parameter longest: counts as at least a second, and at most an hour.
    public init(longest: Nanoseconds) {
        self.backoff = Backoff(from: .seconds(1), to: min(longest, .seconds(3600)), jitter: 0.5)
    }

    public func isDue(at now: ContinuousClock.Instant) -> Bool { self.next.map { now >= $0 } ?? true }

    /// Call it at the end of a question.
    /// - Parameters:
    ///   - jitter: from 0 to 1.
    ///   - isThrottled: the account has sent too many requests. The next pause is 1 to 5 times the longest one.
    public mutating func asked(at now: ContinuousClock.Instant, jitter: Double, isThrottled: Bool = false) {
        if isThrottled {
            // 12 doublings reach each limit.
            (self.questions, self.next) = (12, now + self.backoff.limit.asDuration * (1 + 4 * jitter))
            return
        }
        if let next = self.next, now > next + Self.rest { self.questions = 0 }
        self.questions += 1
        self.next = now + self.backoff.pause(after: self.questions) { UInt64(Double($0) * jitter) }.asDuration
    }
}
