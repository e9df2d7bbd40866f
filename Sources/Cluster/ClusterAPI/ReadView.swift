import Registry
import Units

/// The consistency of a read: `?stale`, no parameter, or `?consistent` (see Consul's API documentation, "Consistency Modes").
/// Here both `default` and `consistent` are linearizable on every server. They differ only in a response header.
public enum Consistency: Sendable, Equatable {
    /// The state of any server, however old. It needs no leader.
    case stale
    case `default`
    case consistent
}

/// An immutable state for reads, with the values for the response headers.
public struct ReadView: Sendable {
    @usableFromInline let state: SharedRegistry
    /// A copy. It costs about a thousand instructions, so frequent requests use `reading`.
    @inlinable public var registry: Registry { self.state.registry }
    /// The time since this server last had everything that a leader had committed. Zero on the leader.
    public var lastContact: Nanoseconds
    public var knownLeader: Bool

    public init(registry: Registry, lastContact: Nanoseconds, knownLeader: Bool) {
        self.init(SharedRegistry(registry), lastContact: lastContact, knownLeader: knownLeader)
    }

    @inlinable
    public init(_ state: SharedRegistry, lastContact: Nanoseconds, knownLeader: Bool) {
        self.state = state
        self.lastContact = lastContact
        self.knownLeader = knownLeader
    }

    /// Lends the registry to `body`, without counting its references.
    @inlinable
    public func reading<Result, Failure: Error>(
        _ body: (Registry) throws(Failure) -> Result
    ) throws(Failure) -> Result { try body(self.state.registry) }
}

/// One registry object for all simultaneous readers. A registry consists of about thirty references, and counting each
/// of them for every request would cost more than most answers.
public final class SharedRegistry: Sendable {
    public let registry: Registry
    @inlinable public init(_ registry: Registry) { self.registry = registry }
}
