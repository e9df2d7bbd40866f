import Protocol
import Units

/// Decides whether a client agent, a link or a peering may use a server. The key alone does not identify a cluster: new servers
/// may have founded an empty one, or restored a copy. Whoever leaves a silent cluster returns to it, until a `Decision` has
/// declared it lost.
///
/// This value has no clock. Times set the length of a wait, and tell which of two unrelated clusters is the older one. They are
/// nanoseconds by a clock that does not jump.
public struct HomeCluster: Sendable {
    /// A cluster that the agent has used.
    public struct Known: Sendable, Equatable, Codable {
        public var founding: UInt64
        public var history: UInt64
        public var began: UInt64
        public var lastLease: UInt64
        public var isEmpty: Bool
        public var servers: [String]
        /// The ids of its servers, and those of `PeerCluster.lost` and `PeerCluster.original`. Nil in a file of 0.6.0.
        public var members: [UInt64]?
        public var lost: [UInt64]?
        public var original: [UInt64]?

        /// True if a decision of this cluster has declared the other one lost, and none there says the opposite. A backup may be
        /// older than all servers of its cluster, so the take-over of a copy also counts for those that it could not name.
        fileprivate func replaces(_ other: Known) -> Bool {
            let isConfirmed: Bool =
                self.founding == other.founding && self.lost?.isEmpty == false && self.original?.isEmpty == true
            return (isConfirmed || other.isAmong(self.lost)) && !self.isAmong(other.lost)
        }

        fileprivate func isAmong(_ ids: [UInt64]?) -> Bool {
            (self.members ?? []).contains { ids?.contains($0) == true }
        }
    }

    /// The part that outlasts a restart.
    public struct Stored: Sendable, Equatable, Codable {
        public var present: Known?
        private var former: Known?
        private var laterFormers: [Known]?

        public init() {}

        /// The clusters that were left only because they were silent, the first one first. The agent returns to each of them.
        public var formers: [Known] {
            get { self.former.map { [$0] + (self.laterFormers ?? []) } ?? [] }
            set {
                (self.former, self.laterFormers) = (newValue.first, newValue.count > 1 ? Array(newValue[1...]) : nil)
            }
        }

        /// Where those are called.
        public var formerServers: [String] { self.formers.flatMap(\.servers) }
    }

    public enum Verdict: Sendable, Equatable {
        case use
        /// The agent's own servers get some seconds to respond.
        case notYet
        /// The server's cluster has run beside the agent's, so it is no successor.
        case secondCluster
        /// New servers have founded the cluster, without the data of the agent's. That is an outage until an operator restores a
        /// backup there, or accepts it.
        case empty
    }

    /// An election takes less, and so does the lag of a server that grants leases.
    private static let moment: Nanoseconds = .seconds(3)
    private static let formersMax: Int = 4
    private static let idsMax: Int = 32

    public private(set) var stored: Stored
    private let datacenter: String
    /// The last lease, or the start of the process.
    private var silentSince: UInt64
    /// True if the last server had another datacenter than this agent.
    private var isMismatched: Bool = false
    private var isReleased: Bool = false

    public init(_ stored: Stored = Stored(), datacenter: String, at now: UInt64) {
        (self.stored, self.datacenter, self.silentSince) = (stored, datacenter, now)
    }

    /// Judges a server that grants the lease. With `use`, its cluster becomes the agent's.
    public mutating func judge(_ cluster: PeerCluster, servers: [String], at now: UInt64) -> Verdict {
        let offered = Known(
            founding: cluster.founding, history: cluster.history, began: now - min(now, cluster.ageNs), lastLease: now,
            isEmpty: cluster.isEmpty, servers: servers, members: cluster.members.prefix(Self.idsMax).map(\.id),
            lost: Array(cluster.lost.prefix(Self.idsMax)), original: Array(cluster.original.prefix(Self.idsMax)))
        let isMismatched: Bool = cluster.datacenter != self.datacenter
        if isMismatched, !self.isMismatched, !self.isSilent(for: Self.moment, at: now) { return .notYet }
        if let present = self.stored.present, present.history != offered.history {
            let verdict: Verdict = self.judge(offered, cluster, after: present, at: now)
            guard verdict == .use else { return verdict }
        }
        (self.silentSince, self.isReleased, self.isMismatched) = (now, false, isMismatched)
        // A history gets its id within a second.
        if offered.history != 0 { self.stored.present = offered }
        self.stored.formers.removeAll(where: offered.replaces)
        return .use
    }

    private mutating func judge(_ offered: Known, _ cluster: PeerCluster, after present: Known, at now: UInt64)
        -> Verdict
    {
        if self.goBack(to: offered) { return .use }
        let isRelated: Bool = offered.founding == present.founding
        // These are the same servers after a restore, or the old ones are gone.
        let isInPlace: Bool = 2 * present.servers.count(where: offered.servers.contains) > present.servers.count
        let isGone: Bool = isInPlace || self.isReleased
        let hasRunBeside: Bool = !isGone && offered.began + Self.moment.rawValue < present.lastLease
        let isOlder: Bool = offered.began < present.began
        if hasRunBeside {
            guard self.isSilent(for: .seconds(isOlder ? 10 : 60), at: now) else { return .secondCluster }
        } else if !isGone, offered.history == 0 || !self.isSilent(for: Self.moment, at: now) {
            return .notYet
        }
        if !isRelated, !present.isEmpty {
            // Programs may write there before the restore.
            if cluster.isEmpty || !isOlder && cluster.isUnrestored, !cluster.isAccepted { return .empty }
            if cluster.isAccepted, !isOlder {
                self.stored.formers = []
                return .use
            }
        }
        // Nobody returns from an original to its copy.
        if !isGone, !present.isEmpty, !offered.isAmong(present.original) {
            self.stored.formers = Array((self.stored.formers + [present]).suffix(Self.formersMax))
        }
        return .use
    }

    private func isSilent(for time: Nanoseconds, at now: UInt64) -> Bool { now >= self.silentSince + time.rawValue }

    /// A former cluster may have another history by now. Its servers or its founding id still tell it.
    private func place(ofFormer founding: UInt64, _ history: UInt64, _ members: [UInt64]?) -> Int? {
        let present: Known? = self.stored.present
        return self.stored.formers.firstIndex {
            history == $0.history || founding == $0.founding && founding != present?.founding
                || $0.isAmong(members) && present?.isAmong(members) != true
        }
    }

    /// False unless this is a former cluster. Those that came after it are forgotten.
    private mutating func goBack(to offered: Known) -> Bool {
        guard let place = self.place(ofFormer: offered.founding, offered.history, offered.members) else { return false }
        self.stored.formers.removeSubrange(place...)
        return true
    }

    /// The server at this address has stopped for a newer generation. If it is one of the agent's, the wait for them ends.
    public mutating func noteSuperseded(_ address: String) {
        if self.stored.present?.servers.contains(address) == true { self.isReleased = true }
    }

    /// A server of a former cluster has responded.
    /// - Returns: true if that cluster is the agent's again. The server in use is then refused at its next lease.
    public mutating func returns(to cluster: PeerCluster, servers: [String], at now: UInt64) -> Bool {
        guard cluster.isLed, self.place(ofFormer: cluster.founding, cluster.history, cluster.members.map(\.id)) != nil
        else { return false }
        return self.judge(cluster, servers: servers, at: now) == .use
    }
}
