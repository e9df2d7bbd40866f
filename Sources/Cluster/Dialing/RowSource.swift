import Units

/// Decides from whom a server takes a peer's rows: from the peer while it hears that, and else from one of its siblings.
public struct RowSource: Sendable {
    /// The peer confirms its rows once a second. It counts as silent when they are this old.
    public static let silence: Nanoseconds = .seconds(4)

    /// When the peer itself has last sent rows to this server.
    private var heard: Instant?
    /// The sibling that has last sent rows.
    private var sibling: (address: String, at: Instant)?

    public init() {}

    /// A server that does not dial has no probes, so the rows decide on both sides.
    /// - Parameter age: nil without rows.
    public static func health(age: Nanoseconds?, sinceStart: Nanoseconds) -> Health {
        if let age, age < Self.silence { return .active }
        return sinceStart < Self.silence ? .connecting : .failing
    }

    public mutating func notePeer(now: Instant) { self.heard = now }

    private func hearsPeer(at now: Instant) -> Bool { self.heard.map { now.since($0) < .milliseconds(1800) } ?? false }

    /// The same sibling stays the source while it responds. Two could take turns with older and newer rows.
    public func wants(_ address: String, now: Instant) -> Bool {
        !self.hearsPeer(at: now)
            && self.sibling.map { $0.address == address || now.since($0.at) > .milliseconds(1500) } ?? true
    }

    /// - Returns: false if the sibling's rows must be dropped.
    public mutating func take(from address: String, age: Nanoseconds, ownAge: Nanoseconds?, now: Instant) -> Bool {
        guard self.wants(address, now: now), ownAge.map({ age < $0 + .seconds(1) }) ?? true else { return false }
        self.sibling = (address, now)
        return true
    }

    /// The sibling was not asked, or has sent no rows.
    public mutating func drop(_ address: String) { if self.sibling?.address == address { self.sibling = nil } }

    /// True if this server hears from the peer, or has clearly newer rows than the sibling that asks.
    public func relays(age: Nanoseconds, toAge other: Nanoseconds?, now: Instant) -> Bool {
        self.hearsPeer(at: now) && age < Self.silence || other.map { age + Self.silence < $0 } ?? true
    }
}
