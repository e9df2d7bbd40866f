import ClusterAPI
import Registry
import Succession
import Transport
import Units

/// All that a cluster stores about other datacenters, and the rules for changing it. It is one document, so each change is one
/// compare-and-set. It does no I/O.
public struct Membership: Codable, Sendable, Equatable {
    /// A token that has not expired.
    struct Invitation: Codable, Sendable, Equatable {
        var name: String
        var id: String
        /// In seconds since 1970.
        var expiry: Int64
    }

    /// The members as the primary tells them to the secondaries.
    public struct Roster: Codable, Sendable, Equatable {
        var members: [Link]
        var removed: [String]
    }

    /// The own cluster. The document in another cluster's backup means nothing here.
    public private(set) var cluster: String
    public private(set) var links: [Link] = []
    private var invitations: [Invitation] = []
    /// The ids of the last links that have ended. Only these remove a member at a secondary, and they never return there. So a
    /// primary that has gone back in time changes nothing.
    private var removed: [String] = []
    /// The number of the promotion that has made the present primary. Nil for the first primary.
    private var promotion: UInt32?
    /// True from the change to another primary until its first roster.
    private var awaitsRoster: Bool?

    public static let linksMax: Int = 31
    private static let removedMax: Int = 256

    public init(cluster: String) { self.cluster = cluster }

    public init(_ document: Document?, cluster: String) throws(ClusterError) {
        self = Membership(cluster: cluster)
        guard let document else { return }
        guard let stored: Membership = LinkJSON.value(document.body) else {
            throw .refused(.failed, "the stored list of datacenters can't be read: upgrade this server")
        }
        if stored.cluster == cluster { self = stored }
    }

    public var document: Document {
        Document(kind: Registry.linksKind, name: Registry.presentLinks, body: LinkJSON.bytes(self))
    }

    /// Nil at the primary.
    public var primary: Link? { self.links.first(where: \.isPrimary) }

    public var roster: Roster { Roster(members: self.links.filter { !$0.isSuspended }, removed: self.removed) }

    public subscript(name: String) -> Link? { self.links.first { $0.name == name } }

    // MARK: - At the primary

    /// - Parameter removed: a primary may remove a datacenter that has promoted itself.
    private func demandPrimary(removing removed: String? = nil) throws(ClusterError) {
        if let successor, successor.name != removed {
            throw .refused(.conflict, "\(successor.name) was promoted to be the primary: do this there")
        }
        guard let primary else { return }
        throw .refused(
            .conflict,
            "this datacenter is a secondary: do this at the primary, \(primary.name), or use serai datacenter leave")
    }

    public mutating func invite(_ name: String, id: String, until expiry: Int64, now: Int64) throws(ClusterError) {
        try self.demandPrimary()
        self.invitations.removeAll { $0.name == name || $0.expiry <= now }
        self.invitations.append(Invitation(name: name, id: id, expiry: expiry))
        if Set(self.links.map(\.name) + self.invitations.map(\.name)).count > Self.linksMax {
            throw .refused(
                .conflict, "a federation has at most \(Self.linksMax + 1) datacenters, with the unused tokens")
        }
    }

    /// - Parameter newcomer: its id is that of its token.
    public mutating func admit(_ newcomer: Link, from peer: LinkPeer, now: Int64) throws(ClusterError) {
        guard let invitation = self.invitations.first(where: { $0.id == newcomer.id && $0.name == newcomer.name })
        else {
            throw .refused(.denied, "the token is unknown, replaced or removed: \(Link.repair)")
        }
        try self.demandPrimary()
        guard now < invitation.expiry else { throw .refused(.denied, "the token has expired: \(Link.repair)") }
        guard newcomer.isWellFormed, newcomer.admits(peer) else { throw .refused(.invalid, "the request is malformed") }
        if let known = self[newcomer.name] {
            if known.id == newcomer.id, !known.admits(peer) {
                throw .refused(.denied, "the token was used by another cluster")
            }
            if known.cluster != peer.cluster {
                throw .refused(
                    .conflict,
                    "the name \(known.name) is taken by another cluster: serai datacenter remove \(known.name) frees it"
                )
            }
        } else if let known = self.links.first(where: { $0.cluster == peer.cluster }) {
            throw .refused(.conflict, "this cluster is linked as \(known.name): remove that name first")
        }
        self.end(self.links.filter { $0.name == newcomer.name && $0.id != newcomer.id }.map(\.id))
        self.links.removeAll { $0.id == newcomer.id }
        guard self.add(newcomer) else { throw .refused(.conflict, "the federation is full") }
    }

    public mutating func remove(_ name: String) throws(ClusterError) {
        try self.demandPrimary(removing: name)
        guard self[name] != nil || self.invitations.contains(where: { $0.name == name }) else { throw Self.unknown }
        self.invitations.removeAll { $0.name == name }
        self.end(self.links.filter { $0.name == name }.map(\.id))
    }

    /// A secondary leaves. A token that it has not used yet stays valid.
    mutating func release(_ peer: LinkPeer) throws(ClusterError) {
        guard let link = self.links.first(where: { $0.cluster == peer.cluster }) else { return }
        if let refusal = link.refusal(of: peer) { throw .refused(.denied, refusal) }
        try self.demandPrimary()
        self.invitations.removeAll { $0.id == link.id }
        self.end([link.id])
    }

    // MARK: - At a secondary

    public mutating func join(_ primary: Link) throws(ClusterError) {
        if primary.cluster == self.cluster {
            throw .refused(.invalid, "this cluster has made the token: use it at the other datacenter")
        }
        if let known = self.primary, known.cluster != primary.cluster {
            throw .refused(.conflict, "this datacenter has the primary \(known.name): run serai datacenter leave first")
        }
        if self.primary == nil, let other = self.links.first {
            throw .refused(.conflict, "this datacenter is the primary of \(other.name): remove its secondaries first")
        }
        self = Membership(cluster: self.cluster)
        self.add(primary, isPrimary: true)
        self.promotion = primary.promotion
    }

    /// - Parameter own: the name of this datacenter.
    public mutating func follow(_ roster: Roster, as own: String) {
        guard let primary else { return }
        if exchange(&self.awaitsRoster, with: nil) == true {
            // The new primary could not remove a member that it knows under another id, or not at all.
            self.links.removeAll { link in
                !link.isPrimary && !roster.members.contains { $0.id == link.id && $0.cluster == link.cluster }
            }
        }
        // An id that was never seen here counts, too. An older roster may still have that member.
        let ended: [String] = roster.removed.suffix(Self.removedMax).filter { id in
            id != primary.id && id.utf8.count <= 128
                && (!self.removed.contains(id) || self.links.contains { $0.id == id })
        }
        self.end(ended)
        for member in roster.members where member.name != own && !self.removed.contains(member.id) {
            if self.add(member) { continue }
            guard member.isWellFormed, let place = self.links.firstIndex(where: { $0.id == member.id && !$0.isPrimary })
            else { continue }
            self.links[place].addresses = member.addresses
            if self.links[place].keyStep < member.keyStep { self.links[place].learn(from: member) }
        }
    }

    // MARK: - Another primary

    /// The promotion that this datacenter tells the others.
    public var ownPromotion: UInt32? { self.primary == nil ? self.promotion : nil }

    /// The datacenter that was promoted after the present primary. Of two at the same time, all members choose the same one.
    public var successor: Link? {
        func rank(_ link: Link) -> (UInt32, String) { (link.promotion ?? 0, link.cluster) }
        let present: (UInt32, String) = (
            max(self.promotion ?? 0, self.primary?.promotion ?? 0), self.primary?.cluster ?? self.cluster
        )
        return self.links.filter { $0.promotion != nil && !$0.isSuspended && rank($0) > present }
            .max { rank($0) < rank($1) }
    }

    /// Makes this datacenter the primary. The old one stays a member, so that it can return as a secondary.
    public mutating func promote() throws(ClusterError) {
        guard self.primary != nil || self.successor != nil else {
            throw .refused(.conflict, "this datacenter is the primary")
        }
        self.promotion = min((self.links.compactMap(\.promotion) + [self.promotion ?? 0]).max() ?? 0, .max - 1) + 1
        self.awaitsRoster = nil
        for place in self.links.indices where self.links[place].isPrimary {
            // So far the link has had the id by which the others know this datacenter.
            (self.links[place].isPrimary, self.links[place].id) = (
                false, LinkToken.id(of: self.links[place].id + self.cluster)
            )
        }
    }

    /// Makes this member the primary, if it is the present one or its successor.
    public mutating func accept(_ name: String) throws(ClusterError) {
        guard (self.successor ?? self.primary)?.name == name else {
            throw .refused(.conflict, "the primary has changed meanwhile: look at the difference again")
        }
        (self.promotion, self.awaitsRoster, self.invitations) = (self[name]?.promotion, true, [])
        for place in self.links.indices { self.links[place].isPrimary = self.links[place].name == name }
    }

    // MARK: - At both

    public mutating func learn(_ said: Link, of id: String, home: HomeCluster.Stored? = nil) {
        for place in self.links.indices where self.links[place].id == id {
            self.links[place].learn(from: said)
            if let home { self.links[place].home = home }
        }
    }

    /// Adds the links that only a restored backup has, unless they belong to another federation than the present ones.
    public mutating func suspend(_ backup: Membership) {
        guard self.links.isEmpty || backup.primary?.cluster == self.primary?.cluster else { return }
        if self.links.isEmpty, backup.promotion ?? 0 > self.promotion ?? 0 { self.promotion = backup.promotion }
        for link in backup.links { self.add(link, isPrimary: link.isPrimary, isSuspended: true) }
        if self.primary != nil { self.invitations = [] }
    }

    public mutating func resume(_ name: String) throws(ClusterError) {
        guard let place = self.links.firstIndex(where: { $0.name == name }) else { throw Self.unknown }
        self.links[place].isSuspended = false
        // Secondaries take a removed member back only under a new id.
        while self.primary == nil, self.removed.contains(self.links[place].id) {
            self.links[place].id = LinkToken.id(of: self.links[place].id)
        }
    }

    private static let unknown: ClusterError = .refused(
        .notFound, "no such datacenter: serai datacenter list shows them")

    /// Each name and each cluster occurs once.
    @discardableResult
    private mutating func add(_ link: Link, isPrimary: Bool = false, isSuspended: Bool = false) -> Bool {
        guard link.isWellFormed, link.cluster != self.cluster, self.links.count < Self.linksMax,
            !self.links.contains(where: { $0.name == link.name || $0.cluster == link.cluster })
        else { return false }
        var link: Link = link.stored
        (link.isPrimary, link.isSuspended, link.home) = (isPrimary, isSuspended, nil)
        self.links = (self.links + [link]).sorted { $0.name < $1.name }
        return true
    }

    private mutating func end(_ ids: [String]) {
        self.links.removeAll { ids.contains($0.id) }
        // A secondary keeps more than one roster has, so that following the same roster again soon changes nothing.
        self.removed = (self.removed.filter { !ids.contains($0) } + ids).suffix(
            (self.primary == nil ? 1 : 2) * Self.removedMax)
    }
}
