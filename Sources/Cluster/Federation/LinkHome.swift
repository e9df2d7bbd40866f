import Protocol
import Succession
import Units

/// Tells a cluster from a restored copy of it, which has the same key.
public struct FarHistory: Codable, Sendable, Equatable {
    public var founding: UInt64
    var history: UInt64
    var ageNs: UInt64
    /// Nil from 0.6.0.
    var members: [UInt64]?
    var lost: [UInt64]?
    var original: [UInt64]?

    /// True for a restored copy whose original no operator has declared lost.
    public var isCopy: Bool { self.original?.isEmpty == false }

    public init(_ cluster: PeerCluster) {
        (self.founding, self.history, self.ageNs) = (cluster.founding, cluster.history, cluster.ageNs)
        (self.members, self.lost, self.original) = (cluster.members.map(\.id), cluster.lost, cluster.original)
    }
}

/// Applies the agents' rule for two clusters to a link or a peering. Each server judges what it hears, and one stores its result
/// for the others. This value has no clock.
public struct LinkHome: Sendable {
    private var home: HomeCluster
    private var recorded: HomeCluster.Stored?

    public init(_ recorded: HomeCluster.Stored?, at now: Instant) {
        // The record has no times. So each other cluster may have run beside this one.
        self.home = Self.home(recorded ?? HomeCluster.Stored(), heardAt: Self.time(now))
        self.recorded = recorded
    }

    /// A history may be older than this machine's monotonic clock.
    private static func time(_ now: Instant) -> UInt64 { now.rawValue &+ (1 << 61) }

    private static func home(_ stored: HomeCluster.Stored, heardAt time: UInt64) -> HomeCluster {
        var stored: HomeCluster.Stored = stored
        stored.present?.lastLease = time
        return HomeCluster(stored, datacenter: "", at: time)
    }

    /// What is stored. It changes only with a move, or with the far servers. Nil before the first response.
    public var record: HomeCluster.Stored? {
        var stored: HomeCluster.Stored = self.home.stored
        guard var present = stored.present else { return nil }
        (present.began, present.lastLease) = (0, 0)
        stored.present = present
        for place in stored.formers.indices {
            stored.formers[place].began = 0
            stored.formers[place].lastLease = 0
        }
        return stored
    }

    /// False for a message from before the last move.
    public func isCurrent(_ far: FarHistory?) -> Bool {
        far.map { $0.history == self.home.stored.present?.history } ?? true
    }

    /// Takes the stored result if that is new.
    public mutating func update(_ recorded: HomeCluster.Stored?, at now: Instant) {
        guard exchange(&self.recorded, with: recorded) != recorded, recorded != self.record else { return }
        self = LinkHome(recorded, at: now)
    }

    /// A far server has described its cluster.
    /// - Returns: false if that is a copy, which must wait while the original may still respond.
    public mutating func accepts(_ far: FarHistory, servers: [String], hasLeader: Bool, at now: Instant) -> Bool {
        var cluster: PeerCluster = .init()
        (cluster.founding, cluster.history, cluster.ageNs) = (far.founding, far.history, far.ageNs)
        (cluster.lost, cluster.original) = (far.lost ?? [], far.original ?? [])
        for id in far.members ?? [] {
            var member: PeerMember = .init()
            member.id = id
            cluster.members.append(member)
        }
        var judged: HomeCluster = self.home
        let verdict: HomeCluster.Verdict = judged.judge(cluster, servers: servers, at: Self.time(now))
        // Servers without a leader don't end the silence of their cluster.
        if hasLeader { self.home = judged }
        return verdict == .use
    }

    /// True if that cluster may do what can't be taken back: it is accepted, and no original could return in its place.
    public func isFinal(_ far: FarHistory, servers: [String], at now: Instant) -> Bool {
        var trial: LinkHome = self
        let isAccepted: Bool = trial.accepts(far, servers: servers, hasLeader: true, at: now)
        return isAccepted && trial.home.stored.formers.isEmpty
    }

    /// Another server of this side has heard from the far cluster.
    public mutating func noteHeard(ago age: Nanoseconds, at now: Instant) {
        let time: UInt64 = Self.time(now) - min(Self.time(now), age.rawValue)
        guard let present = self.home.stored.present, time > present.lastLease else { return }
        self.home = Self.home(self.home.stored, heardAt: time)
    }

    /// The server at this address has stopped for other servers.
    mutating func noteSuperseded(_ address: String) { self.home.noteSuperseded(address) }
}
