import Protocol
import Units

/// Decides whether a client agent, or a link from another datacenter, may use a server. The key alone does not identify a
/// cluster: new servers may have founded an empty one, or restored a copy. This value has no clock. Times are nanoseconds since
/// 1970, by a clock that does not jump.
public struct HomeCluster: Sendable {
    /// A cluster that the agent has used.
    public struct Known: Sendable, Equatable, Codable {
        public var founding: UInt64
        public var history: UInt64
        public var began: UInt64
        public var lastLease: UInt64
        public var isEmpty: Bool
        public var servers: [String]
    }

    /// The part that outlasts a restart.
    public struct Stored: Sendable, Equatable, Codable {
        public var present: Known?
        /// The cluster that the agent has left only because it was silent. The agent returns to it.
        public var former: Known?
        /// The founding id of the last cluster that was judged `empty`. A restore of its own backup brings it no data.
        public var refused: UInt64?

        public init() {}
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
    /// After this time, the writes since the move count more than those before it.
    public static let returnTime: Nanoseconds = .seconds(24 * 3600)

    public private(set) var stored: Stored
    private let datacenter: String
    private let knowsGenerations: Bool
    /// The last lease, or the start of the process.
    private var silentSince: UInt64
    /// True if the last server had another datacenter than this agent.
    private var isMismatched: Bool = false
    private var isReleased: Bool = false

    /// - Parameter knowsGenerations: true for an agent, whose `GenerationGate` refuses servers that a restore has replaced.
    public init(_ stored: Stored = Stored(), datacenter: String, knowsGenerations: Bool = true, at now: UInt64) {
        self.knowsGenerations = knowsGenerations
        (self.stored, self.datacenter, self.silentSince) = (stored, datacenter, now)
    }

    /// Judges a server that grants the lease. With `use`, its cluster becomes the agent's.
    public mutating func judge(_ cluster: PeerCluster, servers: [String], at now: UInt64) -> Verdict {
        let offered = Known(
            founding: cluster.founding, history: cluster.history, began: now - min(now, cluster.ageNs), lastLease: now,
            isEmpty: cluster.isEmpty, servers: servers)
        let isMismatched: Bool = cluster.datacenter != self.datacenter
        if isMismatched, !self.isMismatched, !self.isSilent(for: Self.moment, at: now) { return .notYet }
        if let present = self.stored.present, present.history != offered.history, !self.isReleased {
            let verdict: Verdict = self.judge(offered, cluster, after: present, at: now)
            guard verdict == .use else { return verdict }
        }
        if self.isReleased, self.stored.present?.history != offered.history { self.stored.former = nil }
        (self.silentSince, self.isReleased, self.isMismatched) = (now, false, isMismatched)
        // A history gets its id within a second.
        if offered.history != 0 { self.stored.present = offered }
        if let former = self.stored.former, now - min(now, former.lastLease) > Self.returnTime.rawValue {
            self.stored.former = nil
        }
        return .use
    }

    private mutating func judge(_ offered: Known, _ cluster: PeerCluster, after present: Known, at now: UInt64)
        -> Verdict
    {
        if self.isFormer(founding: offered.founding, history: offered.history) {
            self.stored.former = nil
            return .use
        }
        let isRelated: Bool = offered.founding == present.founding
        // These are the same servers after a restore, or the old ones are gone.
        let isInPlace: Bool = 2 * present.servers.count(where: offered.servers.contains) > present.servers.count
        let hasRunBeside: Bool = !isInPlace && offered.began + Self.moment.rawValue < present.lastLease
        let isOlder: Bool = offered.began < present.began
        if hasRunBeside {
            guard self.isSilent(for: .seconds(isOlder ? 10 : 60), at: now) else { return .secondCluster }
        } else if !isInPlace, offered.history == 0 || !self.isSilent(for: Self.moment, at: now) {
            return .notYet
        }
        if !isRelated, !present.isEmpty {
            // Programs may write there before the restore.
            let lacksData: Bool =
                cluster.isEmpty || !isOlder && (cluster.isUnrestored || offered.founding == self.stored.refused)
            if lacksData, !cluster.isAccepted {
                if offered.founding != 0 { self.stored.refused = offered.founding }
                return .empty
            }
            if cluster.isAccepted, !isOlder { return .use }
        }
        if !isInPlace, hasRunBeside || !isRelated || !self.knowsGenerations, !present.isEmpty {
            self.stored.former = self.stored.former ?? present
        }
        return .use
    }

    private func isSilent(for time: Nanoseconds, at now: UInt64) -> Bool { now >= self.silentSince + time.rawValue }

    private func isFormer(founding: UInt64, history: UInt64) -> Bool {
        guard let former = self.stored.former else { return false }
        return history == former.history || founding == former.founding && founding != self.stored.present?.founding
    }

    /// The server at this address has stopped for a newer generation. If it is one of the agent's, the wait for them ends.
    public mutating func noteSuperseded(_ address: String) {
        if self.stored.present?.servers.contains(address) == true { self.isReleased = true }
    }

    /// A server of the former cluster has responded.
    /// - Returns: true if that cluster is the agent's again. The server in use is then refused at its next lease.
    public mutating func returns(to cluster: PeerCluster, servers: [String], at now: UInt64) -> Bool {
        guard cluster.isLed, self.isFormer(founding: cluster.founding, history: cluster.history) else { return false }
        return self.judge(cluster, servers: servers, at: now) == .use
    }
}
