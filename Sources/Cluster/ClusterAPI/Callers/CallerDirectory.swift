import AccessPolicy
import Registry
import Units

/// Finds out who sends a request, from the token that it carries. Each node has one, and HTTP, DNS and xDS all use it.
public protocol CallerDirectory: AnyObject, Sendable {
    /// False while access control is off. Then every request comes from `Caller.everybody`.
    var isEnabled: Bool { get }

    /// The mode that a client agent follows. It can change while the agent runs. Nil on a server.
    var modeOfServers: AccessMode? { get }

    /// True on a client agent without `acl.enabled` that has never reached a server. It can't know any caller. Its own
    /// registrations and its process are open then, as its configuration says. Nothing of the cluster is.
    var awaitsFirstServer: Bool { get }

    /// The tokens that this node uses by itself, and for requests without one.
    var slots: AccessTokenSlots { get }

    /// The record of the rights that are used here. Nil if nothing is recorded.
    var uses: AccessUses? { get }

    /// The caller, if this process knows the token's rights. Nil if `find` must look for them.
    /// - Parameter token: the token in the request; "" for none. Then the token for callers without one applies.
    func known(_ token: String) -> Caller?

    /// The caller of a request. Throws `CallerFailure.refused` for an unknown, deleted or expired token.
    /// - Parameter sender: unknown tokens count for its address. After too many, the refusal is `tooManyUnknownTokens`.
    func find(_ token: String, from sender: TokenSender) async throws(CallerFailure) -> Caller

    /// Like `find`, for a token of this node. It never waits for servers that are known to be away.
    func findSoon(_ token: String) async throws(CallerFailure) -> Caller

    /// Says that a proxy uses the token that `find` has just accepted. Its rights have precedence among those that are stored
    /// for a start of this node while no server answers.
    func store(_ token: String)

    /// Returns when tokens, policies or roles may have changed, or when the time is over.
    /// - Parameter version: the last result, or 0.
    func nextChange(after version: UInt64, timeout: Nanoseconds) async -> UInt64

    /// True if a view has rows from after a change of rights that this directory may not know yet.
    var isBehindViews: Bool { get }

    /// It knows of all changes of rights up to this index.
    var knownThrough: UInt64 { get }

    /// Learns of those changes. It takes one question to a server, and gives up if that gets no answer.
    func catchUp() async
}

// Only a client agent follows servers and stores rights. So the first seven defaults are right for all other
// directories.
extension CallerDirectory {
    public var modeOfServers: AccessMode? { nil }
    public var awaitsFirstServer: Bool { false }

    public var isBehindViews: Bool { false }
    public var knownThrough: UInt64 { .max }

    public func catchUp() async {}
    public func store(_ token: String) {}

    public func findSoon(_ token: String) async throws(CallerFailure) -> Caller { try await self.find(token) }

    /// The caller with a token that no client has just sent.
    public func find(_ token: String) async throws(CallerFailure) -> Caller {
        try await self.find(token, from: .unknown)
    }

    /// The token of a request that another node forwards. Without one, the caller is anonymous: this node's own token for
    /// such requests is only for those that arrive here.
    public func forwarded(_ token: String) -> String {
        token.isEmpty && self.isEnabled ? AccessToken.anonymousSecret : token
    }
}

public enum CallerFailure: Error, Sendable, Equatable {
    case refused(AccessRefusal)
    /// Nobody could be asked.
    case unreachable(ClusterError)
}

/// The directory while access control is off.
public final class NoAccessControl: CallerDirectory {
    public let slots = AccessTokenSlots()
    public let uses: AccessUses?
    public init(uses: AccessUses? = nil) { self.uses = uses }
    public var isEnabled: Bool { false }
    public func known(_ token: String) -> Caller? { .everybody }
    public func find(_ token: String, from sender: TokenSender) async throws(CallerFailure) -> Caller { .everybody }

    public func nextChange(after version: UInt64, timeout: Nanoseconds) async -> UInt64 {
        try? await Task.sleep(nanoseconds: timeout.rawValue)
        return version
    }
}
