import AccessPolicy
import Protocol
import Registry
import Units

/// Who sends a write whose rights depend on stored rows. The server that accepts the write checks these rights against its own
/// state. The leader checks them again, against the rows as they are after all writes that are still under way.
public final class WriteAuthor: Sendable {
    public let standing: WriterRole
    /// The secret by which another server finds the caller. "" while access control is off.
    public let token: String
    /// Nil if the token is unknown or has ended. Some writes of a node need none.
    private let caller: Caller?

    public init(_ standing: WriterRole, token: String, caller: Caller?) {
        self.standing = standing
        self.token = token
        self.caller = caller
    }

    /// False if the result of the write can do without this key. The node that answers the client filters the rest.
    public func maySee(_ key: ByteKey) -> Bool { self.caller.map(key.isVisible) ?? true }

    public func refusal(of envelope: LogEnvelope, in registry: Registry) -> String? {
        if self.standing == .agent,
            !OwnNodeRule.mayUseName(
                envelope.identity, id: NodeID(envelope.originNode), for: envelope.command, in: registry)
        {
            return OwnNodeRule.refusal
        }
        guard let refusal = (self.caller ?? .nobody).lastRefusal(of: envelope.command, in: registry, as: self.standing)
        else { return nil }
        return self.caller == nil ? AccessRefusal.unknownToken.text : refusal.text
    }
}

extension CallerDirectory {
    /// The client of an HTTP request.
    /// - Parameter token: the token in the request; "" for none.
    public func author(_ caller: Caller, token: String) -> WriteAuthor {
        WriteAuthor(
            .client, token: self.forwarded(token.isEmpty ? self.slots.current.standard.exposed : token), caller: caller)
    }

    /// The author of a write that a node has sent. An unknown token is no error yet.
    public func author(
        _ standing: WriterRole, token: String, in cluster: any ServerAPI
    ) async throws(ClusterError) -> WriteAuthor {
        let token = self.forwarded(token)
        if let caller = self.known(token) { return WriteAuthor(standing, token: token, caller: caller) }
        // The token may be newer than this server's state.
        _ = try await cluster.view(.default, timeout: .seconds(5))
        return WriteAuthor(standing, token: token, caller: self.known(token))
    }
}

extension WriterRole {
    /// The standing of the author of a write that this server has forwarded to the leader. A server puts an agent's proven id
    /// into the envelope, and its own name only for its own registrations.
    public init(of envelope: LogEnvelope, forwardedBy name: String, id: NodeID) {
        self = envelope.originNode != id.rawValue ? .agent : envelope.identity == name ? .server : .client
    }
}
