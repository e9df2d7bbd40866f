import Certificates
import ClusterAPI
import Cryptography
import Federation
import NIOSSL
import Registry
import Succession
import Units

/// What a cluster tells a peer about itself.
public struct PeerFacts: Codable, Sendable, Equatable {
    /// Its name is the datacenter's, and its id is the peering's. It names no server.
    public var link: Link
    /// The pins that it has stored of the reader.
    public var storedPins: [String] = []
    public var trustDomain: String = ""
    public var roots: [String] = []

    public init(_ link: Link) { self.link = link }

    /// Bounds what a peer can put into the log.
    var isWellFormed: Bool {
        self.link.isWellFormed && self.link.servers.isEmpty && self.link.home == nil
            && Place.isPeerName(self.link.id)
            && self.storedPins.count <= 2 && self.storedPins.allSatisfy { $0.utf8.count <= 64 }
    }

    /// The roots in one spelling. Nil if Envoy could refuse them or their names, and with them a whole listener.
    var checkedRoots: [String]? {
        let labels: [Substring] = self.trustDomain.split(separator: ".", omittingEmptySubsequences: false)
        guard labels.count == 2, labels.last == "consul", labels.allSatisfy({ Place.isPeerName(String($0)) }),
            self.roots.reduce(0, { $0 + max($1.utf8.count, 1024) }) <= 32 << 10
        else { return nil }
        let roots: [String] = self.roots.compactMap { text in
            try? Certificate(der: NIOSSLCertificate(bytes: Array(text.utf8), format: .pem).toDERBytes()).pem
        }
        return roots.count == self.roots.count ? roots : nil
    }
}

/// Lets one cluster establish one peering: `serai-peering-1.<base64url>`. It is also the request that does so, with the
/// facts of the other side.
public struct PeeringToken: Codable, Sendable {
    public var secret: String
    public var facts: PeerFacts

    private static let prefix: String = "serai-peering-1."

    public init(secret: String, facts: PeerFacts) { (self.secret, self.facts) = (secret, facts) }

    public var text: String { Self.prefix + LinkJSON.word(self) }

    /// White space is ignored, because mail breaks long lines.
    public init(text: String) throws(ClusterError) {
        let word: String = text.filter { !$0.isWhitespace }
        guard word.hasPrefix(Self.prefix) else {
            throw .refused(
                .invalid,
                "this is no peering token of Serai, which can't peer with Consul: run serai peering generate-token at the other cluster"
            )
        }
        guard let token: PeeringToken = LinkJSON.value(word: word.dropFirst(Self.prefix.count)),
            token.facts.isWellFormed
        else { throw .refused(.invalid, "the peering token is damaged: copy the whole token") }
        self = token
    }
}
