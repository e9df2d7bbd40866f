import Protocol
import Succession
import Units

/// One cluster.
struct Site {
    struct Server {
        let id: NodeID
        var core: SuccessionCore<Decision>

        init(id: NodeID, decision: Decision?) {
            (self.id, self.core) = (id, SuccessionCore(own: decision, newest: decision, follows: false))
        }
    }

    var servers: [Server]
    /// A server that has been recovered alone is still among them.
    let members: [NodeID]
    let original: [NodeID]
    let history: UInt64
    /// In seconds.
    let began: UInt64
    var isOn: Bool = true
    /// True if it reaches no other cluster. Followers still reach it.
    var isWalled: Bool = false

    var isLed: Bool { self.isOn && 2 * self.servers.count { $0.core.successor == nil } > self.members.count }
    var addresses: [String] { self.members.map { "\($0.rawValue)" } }

    var unconfirmed: [NodeID] {
        self.original.filter { !self.members.contains($0) && self.servers[0].core.own?.lost.contains($0) != true }
    }

    func cluster(at second: UInt64) -> PeerCluster {
        var cluster = PeerCluster()
        (cluster.founding, cluster.history, cluster.isLed) = (1, self.history, self.isLed)
        cluster.ageNs = Nanoseconds.seconds(second - self.began).rawValue
        cluster.lost = self.servers[0].core.own?.lost.map(\.rawValue) ?? []
        cluster.original = self.unconfirmed.map(\.rawValue)
        for id in self.members {
            var member = PeerMember()
            member.id = id.rawValue
            cluster.members.append(member)
        }
        return cluster
    }
}

/// A client agent, or a link or peering. Only an agent hears decisions.
struct Follower {
    private let isAgent: Bool
    private var core: SuccessionCore<Decision> = .init(own: nil, newest: nil, follows: true)
    private var home: HomeCluster
    /// The site that it has used in the last second.
    private(set) var site: Int?

    init(isAgent: Bool, at second: UInt64) {
        (self.isAgent, self.home) = (isAgent, HomeCluster(datacenter: "", at: Nanoseconds.seconds(second).rawValue))
    }

    /// Asks each site that is on.
    mutating func look(at sites: [Site], _ second: UInt64) {
        self.site = nil
        for (place, site) in sites.enumerated() where site.isOn {
            let server: Site.Server = site.servers[0]
            if self.isAgent, let heard = server.core.newest { self.core.hear(heard, as: NodeID(0), members: []) }
            if server.core.successor != nil { self.home.noteSuperseded("\(server.id.rawValue)") }
            guard site.isLed,
                self.core.standing(of: .init(server.id, members: site.members, decision: server.core.own)) != .lost,
                self.home.judge(
                    site.cluster(at: second), servers: site.addresses, at: Nanoseconds.seconds(second).rawValue) == .use
            else { continue }
            if self.isAgent, let own = server.core.own { self.core.adopt(own) }
            self.site = place
        }
    }
}
