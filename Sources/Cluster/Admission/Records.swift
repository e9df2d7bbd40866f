import Certificates
import FoundationEssentials
import Registry
import Units

// The records of joins and join tokens. No record contains a secret. Times are milliseconds since 1970.

/// The body of a document.
public protocol AdmissionRecord: Codable, Sendable {
    static var kind: String { get }
    var documentName: String { get }
}

extension AdmissionRecord {
    /// Nil for a document of another kind, and for a damaged one.
    public init?(_ document: Document?) {
        guard let document, document.kind == Self.kind,
            let record = try? JSONDecoder().decode(Self.self, from: Data(document.body))
        else { return nil }
        self = record
    }

    public var document: Document { Document(kind: Self.kind, name: self.documentName, body: self.json) }
}

extension Encodable {
    /// Equal values have equal bytes, so that writing one again changes nothing.
    var json: [UInt8] {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        return (try? encoder.encode(self)).map { [UInt8]($0) } ?? []
    }
}

/// The fields of a join token, without its secrets.
public struct JoinTerms: Codable, Sendable, Equatable {
    public var id: String
    public var role: NodeRole
    /// The time of expiry, in seconds since 1970.
    public var expiry: Int64
    /// The only name that may join. Nil for any.
    public var node: String?
    public var isForOneUse: Bool
    /// The hash of the CA in hexadecimal. It tells which key of the cluster has made the token.
    public var pin: String

    public init(_ token: JoinToken) {
        self.id = token.id
        self.role = token.role
        self.expiry = token.expiry.rawValue
        self.node = token.limits.node
        self.isForOneUse = token.limits.isForOneUse
        self.pin = Hex.encode(token.pin)
    }

    /// Nil for bytes that `bytes` has not made.
    public init?(bytes: [UInt8]) {
        guard let terms = try? JSONDecoder().decode(Self.self, from: Data(bytes)), JoinToken.isID(terms.id) else {
            return nil
        }
        self = terms
    }

    public var bytes: [UInt8] { self.json }

    /// Why a node of this name may not use the token. Nil if it may.
    public func refusal(ofName name: String) -> String? {
        guard let node, node.asciiLowercased != name.asciiLowercased else { return nil }
        return
            "the join token is only for the node \(node), not for \(name): set node_name, or make a token for this node "
            + "with " + Shell.line("serai cluster token -role \(self.role.rawValue) -node \(value: name)")
    }
}

/// A join token that was made through the API, or that a node has used.
public struct KnownToken: AdmissionRecord {
    public static let kind = Registry.joinTokenKind
    public var terms: JoinTerms
    public var isFromAPI = false
    /// The node that has spent a token for one use.
    public var spender: Newcomer?

    public var documentName: String { self.terms.id }
}

/// A node that asks to join.
public struct Newcomer: Codable, Sendable, Equatable {
    public var name: String
    /// A UUID.
    public var id: String
    public var role: NodeRole
    /// The beginning of the hash of a client agent's key. It tells a repeated request from that of another machine.
    var key: String?

    public init(name: String, id: NodeID, role: NodeRole, key: KeyHash? = nil) {
        self.name = name
        self.id = id.uuid
        self.role = role
        self.key = key?.nodeID.description
    }
}

/// A node has come in by a join token or a JWT. Each has a document of its own, so that many nodes can join at once.
public struct Join: AdmissionRecord {
    public static let kind = Registry.joinKind
    /// The id of the token, or the fingerprint of the JWT.
    public var token: String
    public var node: Newcomer
    public var time: UInt64
    /// True if the node had come in by this token before.
    var isRepeated: Bool?

    public var documentName: String {
        "\(self.token)/\(self.node.name)/\(self.node.id)" + (self.isRepeated == true ? "/\(self.time)" : "")
    }

    public var isByJWT: Bool { !JoinToken.isID(self.token) }
}

/// Ends one join token, or all that were made until its time.
public struct Revocation: AdmissionRecord {
    public static let kind = Registry.revocationKind
    /// Nil for all.
    public var token: String?
    /// Nil if it is not known.
    public var role: NodeRole?
    public var time: UInt64

    static let allPrefix = "all/"
    public var documentName: String { self.token ?? "\(Self.allPrefix)\(self.time)" }
}

/// `Registry` reads the fields `node`, `role`, `address` and `isLifted`, too.
public struct ShutOut: AdmissionRecord {
    public static let kind = Registry.shutOutKind
    /// Empty if only the id is known.
    public var node: String
    /// A UUID.
    public var id: String
    public var role: NodeRole
    /// Where a server was a member. Nil for all other nodes.
    public var address: String?
    public var time: UInt64
    /// The ids of the tokens and the fingerprints of the JWTs with which the node has joined.
    public var tokens: [String]
    /// The services that it ran.
    public var services: [String]
    /// The document stays when the shut-out is undone. Otherwise a restore would bring it back.
    public var isLifted = false

    public var documentName: String { self.id }
    public var nodeID: NodeID { NodeID(uuid: self.id) ?? .none }
}
