import Certificates
import ClusterAPI
import Federation
import MeshCA
import Registry
import Succession
import Transport
import Units

/// All that a cluster stores about one peer, and the rules for changing it. It has no secret, so agents may read it.
public struct PeeringRecord: Codable, Sendable, Equatable {
    struct Invitation: Codable, Sendable, Equatable {
        /// The hash of the token's secret.
        var hash: String
        /// In seconds since 1970.
        var expiry: Int64
        var addresses: [String]
    }

    public let name: String
    public let id: String
    /// True at the side that has used the token.
    public let dials: Bool
    var meta: [String: String] = [:]
    /// Nil until the token is used.
    private(set) var link: Link?
    private(set) var storedPins: [String] = []
    /// Which of the clusters with the peer's key is in use, and which ones this side returns to. See `LinkHome`.
    private(set) var home: HomeCluster.Stored?
    /// Where a dialer calls the latter.
    private(set) var formerAddresses: [String]?
    private(set) var unused: Invitation?
    private(set) var used: Invitation?
    // `PeerBundle` reads these three.
    private(set) var peerID: String = ""
    public private(set) var trustDomain: String = ""
    public private(set) var roots: [String] = []
    private(set) var meshProblem: String?
    /// Set while the leader has `peering.enabled = false`.
    private var isDisabled: Bool?
    /// The peer has deleted the peering.
    private(set) var isEnded: Bool = false
    /// The document has an alias only while this is false. A restore takes the alias away.
    private(set) var isClosed: Bool = false

    static let repair: String = "a new peering token must be generated"

    /// - Parameter seed: a secret from which the id is made.
    public init(name: String, dials: Bool, seed: String) {
        var digits: [Character] = Array(LinkToken.id(of: "\(name) \(seed)").prefix(32))
        for place in [20, 16, 12, 8] { digits.insert("-", at: place) }
        (self.name, self.id, self.dials) = (name, String(digits), dials)
    }

    public init?(_ document: Document) {
        guard let stored = document.decoded(as: Self.self) else { return nil }
        self = stored
        self.isClosed = document.alias.isEmpty
    }

    /// Aliases are unique, so no cluster is two peers.
    public var document: Document {
        let alias: String = self.isClosed ? "" : self.link.map { "cluster." + $0.cluster } ?? "token." + self.id
        return Document(kind: Registry.peeringKind, name: self.name, alias: alias, body: LinkJSON.bytes(self))
    }

    var isOpen: Bool { !self.isClosed && self.link != nil }

    public func admits(_ peer: LinkPeer) -> Bool { !self.isClosed && self.link?.admits(peer) == true }

    /// Voids an unused token. A closed peering starts anew.
    public mutating func invite(secret: String, addresses: [String], now: Int64) throws(ClusterError) {
        if self.dials, !self.isClosed {
            throw self.conflict(
                "there is already an established peering. This side dials, so generate the token at the peer")
        }
        if self.isClosed { self = PeeringRecord(name: self.name, dials: false, seed: LinkToken.id(of: "id " + secret)) }
        self.unused = Invitation(hash: LinkToken.id(of: secret), expiry: now + 7 * 24 * 3600, addresses: addresses)
    }

    func knows(secret: String) -> Bool {
        !self.isClosed && [self.unused?.hash, self.used?.hash].contains(LinkToken.id(of: secret))
    }

    /// The same cluster may repeat its request, which then changes nothing.
    public mutating func admit(_ request: PeeringToken, from peer: LinkPeer, in registry: Registry, now: Int64)
        throws(ClusterError)
    {
        let hash: String = LinkToken.id(of: request.secret)
        if self.used?.hash == hash, self.admits(peer), self.peerID == request.facts.link.id { return }
        guard let unused, unused.hash == hash, now < unused.expiry, !self.isClosed else { throw Self.wrongToken }
        guard request.facts.link.admits(peer) else { throw .refused(.invalid, "the request is malformed") }
        try self.bind(to: request.facts, in: registry)
        (self.used, self.unused) = (unused, nil)
    }

    static let wrongToken: ClusterError = .refused(
        .denied, "\(Self.repair): this one is used, replaced, expired or unknown")

    mutating func establish(with facts: PeerFacts, in registry: Registry) throws(ClusterError) {
        if !self.dials {
            throw self.conflict(
                "there is an existing peering expecting to be dialed. Establish it at the peer, or delete it here first"
            )
        }
        try self.bind(to: facts, in: registry)
    }

    /// The other side may read these refusals, so they name no other peering.
    private mutating func bind(to facts: PeerFacts, in registry: Registry) throws(ClusterError) {
        guard facts.isWellFormed else { throw .refused(.invalid, "the other cluster's message is malformed") }
        if self.isOpen, self.link?.cluster != facts.link.cluster {
            let side: String = self.dials ? "here" : "where the token was made, and generate a new token"
            throw .refused(.conflict, "the peering belongs to another cluster: delete it first \(side)")
        }
        if self.others(in: registry).contains(where: { $0.link?.cluster == facts.link.cluster }) {
            throw .refused(
                .conflict,
                "these clusters are peered under another name: find it with serai peering list, and delete it first")
        }
        if facts.trustDomain == registry.meshRoots?.trustDomain {
            throw .refused(
                .conflict,
                "both clusters have one trust domain, as in a federation or after a restore of the other's backup. "
                    + "Outside a federation, serai connect ca rotate -new-trust-domain gives one of them its own")
        }
        (self.link, self.peerID, self.isClosed, self.isEnded) = (facts.link, facts.link.id, false, false)
        (self.home, self.formerAddresses) = (nil, nil)
        self.learn(facts, in: registry)
    }

    var followsCopy: Bool { self.home?.formers.isEmpty == false }

    /// Call it before `learn`, which replaces the addresses.
    mutating func follow(_ home: HomeCluster.Stored?) {
        let hasMoved: Bool = home?.present?.history != self.home?.present?.history
        self.home = home
        if !self.followsCopy {
            self.formerAddresses = nil
        } else if hasMoved, self.dials, let link = self.link {
            let older: [String] = (self.formerAddresses ?? []).filter { !link.addresses.contains($0) }
            self.formerAddresses = Array((older + link.addresses).suffix(Link.addressesMax))
        }
    }

    /// A server that lags behind can't bring back a replaced key.
    public mutating func learn(_ facts: PeerFacts, in registry: Registry) {
        guard var link, !self.isClosed, facts.isWellFormed, facts.link.cluster == link.cluster,
            facts.link.id == self.peerID, facts.link.keyStep >= link.keyStep
        else { return }
        link.learn(from: facts.link)
        if self.dials, !facts.link.addresses.isEmpty { link.addresses = facts.link.addresses }
        (self.link, self.storedPins, self.meshProblem) = (link, facts.storedPins, nil)
        guard self.isEnabled else { return }
        if facts.trustDomain == self.trustDomain, facts.roots == self.roots { return }
        (self.trustDomain, self.roots) = ("", [])
        if facts.roots.isEmpty { return }
        if ([registry.meshRoots?.trustDomain] + self.others(in: registry).map(\.trustDomain)).contains(
            facts.trustDomain)
        {
            self.meshProblem = "no mesh calls cross, because this cluster or another peer has the same trust domain"
        } else if let roots = facts.checkedRoots {
            (self.trustDomain, self.roots) = (facts.trustDomain, roots)
        } else {
            self.meshProblem = "no mesh calls cross, because the peer's roots are invalid or above 32 KiB"
        }
    }

    var isEnabled: Bool { self.isDisabled != true }

    /// Without roots, proxies pass no calls. The peer sends them again, and its trust domain stays reserved until then.
    mutating func setEnabled(_ isEnabled: Bool) {
        self.isDisabled = isEnabled ? nil : true
        if !isEnabled { self.roots = [] }
    }

    /// A token that the peer has not used yet stays valid.
    public mutating func end() {
        (self.used, self.trustDomain, self.roots, self.meshProblem) = (nil, "", [], nil)
        if self.unused != nil, !self.isClosed {
            (self.link, self.peerID) = (nil, "")
        } else {
            (self.isEnded, self.isClosed) = (true, true)
        }
    }

    /// The backup's tokens and roots may have been replaced since.
    public mutating func resume() throws(ClusterError) {
        guard self.isClosed else { return }
        // The dialing side may have stored a false deletion, which an empty peer of 0.5.0 or older had reported.
        if self.isEnded, !self.dials { throw .refused(.conflict, "\(Self.repair): the peer has deleted the peering") }
        guard self.link != nil else { throw .refused(.conflict, "\(Self.repair): the peering was never established") }
        (self.isClosed, self.isEnded, self.unused, self.trustDomain, self.roots) = (false, false, nil, "", [])
        (self.home, self.formerAddresses) = (nil, nil)
    }

    private func others(in registry: Registry) -> [PeeringRecord] {
        registry.peeringRecords.filter { $0.isOpen && $0.name != self.name }
    }

    private func conflict(_ reason: String) -> ClusterError {
        .refused(.conflict, "cannot create peering with name: \"\(self.name)\"; \(reason)")
    }
}

extension Registry {
    var peeringRecords: [PeeringRecord] {
        self.featureLevel < Self.linksLevel
            ? [] : self.documents(Self.peeringKind).value.compactMap { PeeringRecord($0) }
    }
}
