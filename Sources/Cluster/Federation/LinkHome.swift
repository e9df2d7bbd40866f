import AgentLink
import ClusterAPI
import Protocol
import Units

/// Tells a datacenter from a restored copy of it, which has the same key.
public struct FarHistory: Codable, Sendable, Equatable {
    var founding: UInt64
    var history: UInt64
    var ageNs: UInt64

    public init(_ cluster: PeerCluster) {
        (self.founding, self.history, self.ageNs) = (cluster.founding, cluster.history, cluster.ageNs)
    }
}

/// Applies the agents' rule for two clusters to a link. Each server judges what it hears, and the leader stores its result in the
/// link's record for the others. This value has no clock.
public struct LinkHome: Sendable {
    private var home: HomeCluster
    private var recorded: HomeCluster.Stored?
    private let name: String

    public init(_ link: Link, at now: Instant) {
        var stored: HomeCluster.Stored = link.home ?? .init()
        // The record has no times. So each other cluster may have run beside this one.
        let time: UInt64 = Self.time(now)
        stored.present?.lastLease = time
        stored.present?.servers = link.servers.flatMap(\.addresses)
        stored.former?.lastLease = time
        self.home = HomeCluster(stored, datacenter: link.name, knowsGenerations: false, at: time)
        (self.recorded, self.name) = (link.home, link.name)
    }

    /// A history may be older than this machine's monotonic clock.
    private static func time(_ now: Instant) -> UInt64 { now.rawValue &+ (1 << 61) }

    /// For `Link.home`. It changes only when the link moves. Nil before the first response.
    public var record: HomeCluster.Stored? {
        var stored: HomeCluster.Stored = self.home.stored
        guard var present = stored.present else { return nil }
        (present.began, present.lastLease, present.servers) = (0, 0, [])
        stored.present = present
        stored.former?.began = 0
        stored.former?.lastLease = 0
        return stored
    }

    /// False for a response from before the link has moved.
    func isCurrent(_ far: FarHistory?) -> Bool { far.map { $0.history == self.home.stored.present?.history } ?? true }

    /// Takes the leader's result if that is new.
    public mutating func update(_ link: Link, at now: Instant) {
        guard exchange(&self.recorded, with: link.home) != link.home, link.home != self.record else { return }
        self = LinkHome(link, at: now)
    }

    /// A far server has responded, and has described its datacenter as `own`.
    /// - Returns: why the link must not use that server.
    public mutating func refusal(of far: FarHistory, own: Link, hasLeader: Bool, at now: Instant) -> String? {
        var cluster: PeerCluster = .init()
        (cluster.founding, cluster.history, cluster.ageNs) = (far.founding, far.history, far.ageNs)
        cluster.datacenter = self.name
        var judged: HomeCluster = self.home
        let verdict: HomeCluster.Verdict = judged.judge(
            cluster, servers: own.servers.flatMap(\.addresses), at: Self.time(now))
        // Servers without a leader don't end the silence of their cluster.
        if hasLeader { self.home = judged }
        return verdict == .use ? nil : "it is a copy of \(self.name), and the link waits for the original"
    }

    /// The server at this address has stopped for other servers.
    mutating func noteSuperseded(_ address: String) { self.home.noteSuperseded(address) }
}
