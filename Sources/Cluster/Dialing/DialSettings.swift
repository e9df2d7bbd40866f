import Units

/// How a server dials another cluster.
public struct DialSettings: Sendable {
    public enum Purpose: Sendable {
        /// Every address is probed, so a request never has to find out that one is dead.
        case datacenter
        /// The first address that responds gets the conversation. The others rest until that ends.
        case peer
    }

    /// The time from a response to the next probe.
    public static let interval: Nanoseconds = .seconds(1)
    /// Requests wait this long after the last server was lost. A connection is replaced within that time.
    public static let grace: Nanoseconds = .milliseconds(1500)
    /// The other side of a new link may need a moment to store it.
    public static let firstGrace: Nanoseconds = .seconds(5)
    /// The address of a far server that has called is kept this long.
    public static let callerLife: Nanoseconds = .seconds(30)
    public static let callersMax: Int = 16

    public let purpose: Purpose
    /// The time for the response to a probe or an inquiry.
    public let timeout: Nanoseconds
    /// The time between the starts of two probes of a failing address.
    public let backoff: Backoff

    /// A silent datacenter counts as lost after `interval + timeout + grace`, which must stay below 10 s.
    /// A probe also waits for the connection's own backoff, so this one is short.
    public static let datacenter: DialSettings = .init(
        purpose: .datacenter, timeout: .seconds(6), backoff: Backoff(from: .milliseconds(200), to: .milliseconds(400)))
    public static let peer: DialSettings = .init(
        purpose: .peer, timeout: .seconds(4), backoff: Backoff(from: .milliseconds(500), to: .milliseconds(800)))
}
