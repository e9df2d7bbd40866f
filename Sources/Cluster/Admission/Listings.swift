import Certificates
import JSON
import Registry
import Units

// The answers of the HTTP API. The command line reads them with the same types. Times are as in RFC 3339.

/// An answer that can be sent as JSON.
public protocol AdmissionAnswer: Codable, Sendable {}

extension AdmissionAnswer {
    public var jsonValue: JSONValue { (try? JSONValue.parse(self.json)) ?? .null }
}

extension Array: AdmissionAnswer where Element: AdmissionAnswer {}

public struct ListedToken: AdmissionAnswer {
    public enum State: String, Codable, Sendable {
        case valid, used, expired, revoked
        case keyReplaced = "key-replaced"
    }

    public struct Use: Codable, Sendable {
        public var node: String
        public var id: String
        public var time: String
        public var isShutOut: Bool

        private enum CodingKeys: String, CodingKey {
            case node = "Node"
            case id = "ID"
            case time = "Time"
            case isShutOut = "ShutOut"
        }
    }

    public var id: String
    /// Nil for a token that was revoked by its id before any use.
    public var role: NodeRole?
    public var state: State
    public var node: String?
    public var isForOneUse = false
    public var created: String?
    public var expires: String?
    public var revoked: String?
    /// The nodes that came in by it, the oldest first.
    public var nodes: [Use] = []
    /// The token itself. Only the answer that makes it has it.
    public var secret: String?

    private enum CodingKeys: String, CodingKey {
        case id = "ID"
        case role = "Role"
        case state = "State"
        case node = "Node"
        case isForOneUse = "Once"
        case created = "CreateTime"
        case expires = "ExpirationTime"
        case revoked = "RevokeTime"
        case nodes = "Nodes"
        case secret = "Token"
    }
}

extension ListedToken {
    init(id: String, role: NodeRole?, terms: JoinTerms?) {
        self.init(id: id, role: terms?.role ?? role, state: .valid)
        self.node = terms?.node
        self.isForOneUse = terms?.isForOneUse ?? false
        self.created = JoinToken.timeOfMaking(inID: id).map(timeText)
        self.expires = terms.map { timeText(UInt64(clamping: min($0.expiry, Int64.max / 1000)) * 1000) }
    }

    /// A token that was just made.
    public init(new token: JoinToken) {
        self.init(id: token.id, role: token.role, terms: JoinTerms(token))
        self.secret = token.text
    }
}

public struct ListedTokens: AdmissionAnswer {
    public var tokens: [ListedToken]
    /// All tokens that were made until then are revoked, also those that are not listed.
    public var allRevoked: String?

    private enum CodingKeys: String, CodingKey {
        case tokens = "Tokens"
        case allRevoked = "AllRevokedUntil"
    }
}

public struct ListedShutOut: AdmissionAnswer {
    public var node: String
    public var id: String
    public var role: NodeRole
    public var time: String
    /// False for a server that the leader has not removed yet.
    public var isRefused: Bool
    public var services: [String]
    /// The tokens that it has joined with, without their nodes. Empty if it joined with a JWT, or with an older version.
    public var tokens: [ListedToken]
    public var hasUsedJWT: Bool

    private enum CodingKeys: String, CodingKey {
        case node = "Node"
        case id = "ID"
        case role = "Role"
        case time = "Time"
        case isRefused = "Refused"
        case services = "Services"
        case tokens = "JoinTokens"
        case hasUsedJWT = "JoinedWithJWT"
    }
}

/// Formats a time to the second.
private func timeText(_ milliseconds: UInt64) -> String {
    RFC3339.format(min(milliseconds / 1000, UInt64.max / 1_000_000_000) * 1_000_000_000)
}

extension Ledger {
    /// The known and the revoked tokens, the oldest first.
    /// - Parameter prefix: the beginning of their ids.
    public func tokens(withPrefix prefix: String = "", now: UnixSeconds) -> ListedTokens {
        let cutoff = self.cutoff
        let names = [KnownToken.kind, Revocation.kind].flatMap { self.registry.documents($0, withPrefix: prefix) }
        let ids = Set(names.map(\.name).filter(JoinToken.isID))
        let tokens = ids.map { (JoinToken.timeOfMaking(inID: $0) ?? 0, $0) }.sorted { $0 < $1 }.map { _, id in
            var token = self.token(id, cutoff: cutoff, now: now)
            token.nodes = self.uses(of: id)
            return token
        }
        return ListedTokens(tokens: tokens, allRevoked: cutoff.map(timeText))
    }

    private func token(_ id: String, cutoff: UInt64?, now: UnixSeconds) -> ListedToken {
        let known = KnownToken(self.document(KnownToken.self, id))
        var token = ListedToken(id: id, role: Revocation(self.document(Revocation.self, id))?.role, terms: known?.terms)
        token.revoked = self.revocation(of: id, cutoff: cutoff).map(timeText)
        if token.revoked != nil {
            token.state = .revoked
        } else if let known, let pin, known.terms.pin != pin {
            token.state = .keyReplaced
        } else if known?.spender != nil {
            token.state = .used
        } else if let known, known.terms.expiry <= now.rawValue {
            token.state = .expired
        }
        return token
    }

    private func uses(of id: String) -> [ListedToken.Use] {
        let joins = self.registry.documents(Join.kind, withPrefix: "\(id)/").compactMap { Join($0) }
        return joins.sorted { $0.time < $1.time }.map { join in
            ListedToken.Use(
                node: join.node.name, id: join.node.id, time: timeText(join.time),
                isShutOut: NodeID(uuid: join.node.id).flatMap(self.shutOut) != nil)
        }
    }

    /// The oldest first.
    public func listed(_ shutOuts: [ShutOut], now: UnixSeconds) -> [ListedShutOut] {
        let cutoff = self.cutoff
        return shutOuts.sorted { ($0.time, $0.id) < ($1.time, $1.id) }.map { shutOut in
            ListedShutOut(
                node: shutOut.node, id: shutOut.id, role: shutOut.role, time: timeText(shutOut.time),
                isRefused: self.registry.isRevoked(shutOut.nodeID), services: shutOut.services,
                tokens: shutOut.tokens.filter(JoinToken.isID).map { self.token($0, cutoff: cutoff, now: now) },
                hasUsedJWT: !shutOut.tokens.allSatisfy(JoinToken.isID))
        }
    }
}
