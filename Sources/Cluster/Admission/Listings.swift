import Certificates
import JSON
import Registry
import Units

// The answers of the HTTP API. The command line reads them with the same types. Times are as in RFC 3339.

/// An answer that can be sent as JSON.
package protocol AdmissionAnswer: Codable, Sendable {}

extension AdmissionAnswer {
    package var jsonValue: JSONValue { (try? JSONValue.parse(self.json)) ?? .null }
}

extension Array: AdmissionAnswer where Element: AdmissionAnswer {}

package struct ListedToken: AdmissionAnswer {
    package enum State: String, Codable, Sendable {
        case valid, used, expired, revoked
        case keyReplaced = "key-replaced"
    }

    package struct Use: Codable, Sendable {
        package var node: String
        package var id: String
        package var time: String
        package var isShutOut: Bool

        private enum CodingKeys: String, CodingKey {
            case node = "Node"
            case id = "ID"
            case time = "Time"
            case isShutOut = "ShutOut"
        }
    }

    package var id: String
    /// Nil for a token that was revoked by its id before any use.
    package var role: NodeRole?
    package var state: State
    package var node: String?
    package var isForOneUse = false
    package var created: String?
    package var expires: String?
    package var revoked: String?
    /// The nodes that came in by it, the oldest first.
    package var nodes: [Use] = []
    /// The token itself. Only the answer that makes it has it.
    package var secret: String?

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
    package init(new token: JoinToken) {
        self.init(id: token.id, role: token.role, terms: JoinTerms(token))
        self.secret = token.text
    }
}

package struct ListedTokens: AdmissionAnswer {
    package var tokens: [ListedToken]
    /// All tokens that were made until then are revoked, also those that are not listed.
    package var allRevoked: String?

    private enum CodingKeys: String, CodingKey {
        case tokens = "Tokens"
        case allRevoked = "AllRevokedUntil"
    }
}

package struct ListedShutOut: AdmissionAnswer {
    package var node: String
    package var id: String
    package var role: NodeRole
    package var time: String
    /// False for a server that the leader has not removed yet.
    package var isRefused: Bool
    package var services: [String]
    /// The tokens that it has joined with, without their nodes. Empty if it joined with a JWT, or with an older version.
    package var tokens: [ListedToken]
    package var hasUsedJWT: Bool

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

/// To the second.
private func timeText(_ milliseconds: UInt64) -> String {
    RFC3339.format(min(milliseconds / 1000, UInt64.max / 1_000_000_000) * 1_000_000_000)
}

extension Ledger {
    /// The known and the revoked tokens, the oldest first.
    /// - Parameter prefix: the beginning of their ids.
    package func tokens(withPrefix prefix: String = "", now: UnixSeconds) -> ListedTokens {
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
    package func listed(_ shutOuts: [ShutOut], now: UnixSeconds) -> [ListedShutOut] {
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
