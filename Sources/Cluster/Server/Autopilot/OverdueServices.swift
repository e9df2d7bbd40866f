import Registry
import Units

/// Records since when checks have been critical, for services with a time limit for that. A new leader starts again
/// from zero, so a service may be removed late, but never early.
public struct OverdueServices: Sendable {
    private var since: [String: Instant] = [:]
    private var lookedAt = Instant.start
    /// This is called once a second. After a longer pause, the process was suspended and may have missed that a check passed.
    private static let longestPause = Nanoseconds.seconds(5)

    private let minimum: Nanoseconds

    /// - Parameter minimum: a shorter limit is raised to this.
    public init(minimum: Nanoseconds) { self.minimum = minimum }

    /// - Returns: the checks whose time limit is over.
    public mutating func look(_ registry: Registry, at now: Instant) -> [HealthCheck] {
        if now.since(self.lookedAt) > Self.longestPause { self.forget() }
        self.lookedAt = now
        var seen: [String: Instant] = [:]
        var overdue: [HealthCheck] = []
        for (check, limit) in registry.checksWithALimit() {
            let key = "\(check.node)\u{0}\(check.id)"
            let since = self.since[key] ?? now
            seen[key] = since
            if now.since(since) >= max(limit, self.minimum) { overdue.append(check) }
        }
        self.since = seen
        return overdue
    }

    mutating func forget() { self.since = [:] }
}
