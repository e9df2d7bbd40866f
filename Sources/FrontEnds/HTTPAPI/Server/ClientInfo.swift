import AccessPolicy
import Authentication
import ClusterAPI
import Logging
import NIOCore
import Synchronization
import Units

/// The facts about a client that stay the same for its whole connection.
public struct ClientInfo: Sendable {
    /// The address as text. Empty for a Unix socket.
    public var address = ""
    /// False when the address is allowed only to read.
    var mayWrite = true
    /// The client's address, if its tokens cross a network unencrypted. Nil while access control is off.
    var exposedAddress: String?
    var isEncrypted: Bool = false
    /// True if the client has connected to a loopback address.
    var isAtLoopback: Bool = false
    /// True for a client on another machine.
    var isElsewhere: Bool = false
    /// True for HTTP/2, whose requests share a socket.
    var isMultiplexed: Bool = false
    /// Nil without a connection.
    var recent: RecentLane?
}

extension HTTPAPI {
    /// - Parameter isEncrypted: true on a listener for HTTPS.
    func clientInfo(of channel: any Channel, isEncrypted: Bool) -> ClientInfo {
        self.clientInfo(
            of: channel.remoteAddress?.clientText ?? "", at: channel.localAddress?.clientText, isEncrypted: isEncrypted)
    }

    /// - Parameters:
    ///   - address: the client's address; "" for a Unix socket.
    ///   - own: the address that the client has connected to.
    func clientInfo(of address: String, at own: String?, isEncrypted: Bool) -> ClientInfo {
        var client = ClientInfo(address: address)
        client.recent = RecentLane()
        if let mayWrite = self.settings.mayWrite { client.mayWrite = mayWrite(address) }
        (client.isEncrypted, client.isElsewhere) = (isEncrypted, Self.isElsewhere(address, from: own))
        client.isAtLoopback = own.map { IPAddress($0) != nil && !Self.isElsewhere($0, from: nil) } ?? false
        if !isEncrypted, self.callers.isEnabled, client.isElsewhere { client.exposedAddress = address }
        return client
    }

    /// Call this before a request registers a script check. Without default deny, everybody who reaches the port could run programs.
    public func admitScript(of request: APIRequest) throws(APIError) {
        // A reverse proxy on this machine names its client.
        guard request.client.isElsewhere || Self.isElsewhere(request.clientAddress, from: request.client.address)
        else { return }
        // `refuseForbiddenWrite` has checked the address.
        if self.settings.mayWrite != nil || !request.caller.isUnlimited && self.defaultPolicy == "deny" { return }
        throw APIError(
            403,
            "Another machine may not register a script check here. Besides enable_script_checks, that needs "
                + "acl.default_policy = \"deny\", or its address in http_config.allow_write_http_from")
    }

    /// False for a Unix socket, for loopback, and for a client that uses this machine's own address.
    public static func isElsewhere(_ address: String, from own: String?) -> Bool {
        switch IPAddress(address) {
        case .v4(let bytes)?: bytes[0] != 127 && address != own
        case .v6(let bytes)?: bytes.dropLast().contains { $0 != 0 } && address != own
        case nil: false
        }
    }

    /// Call this for each request with a token that has crossed a network unencrypted.
    /// - Returns: the refusal, if the settings demand HTTPS.
    func noteExposedToken(of address: String) -> APIError? {
        let now = self.surroundings.now()
        let refuses = self.settings.refusesExposedTokens
        if self.exposedTokens.withLock({ $0.isNews(address, now: now) }) {
            self.logger.warning(
                """
                \(refuses ? "refused a request: its" : "a") token came over plain HTTP from another machine, so others on \
                the network may know it: use https:// there (this agent needs ports.https), and replace the token
                """, metadata: ["client": "\(address)"])
        }
        guard refuses else { return nil }
        return APIError(
            403,
            "This agent accepts tokens from other machines only over HTTPS (acl.require_https_for_tokens): use https:// "
                + "and the port in ports.https. Replace the token, because others on the network may know it")
    }
}
