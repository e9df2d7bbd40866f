import Protocol
import Units

/// Decides whether a client agent may use a server. The key alone does not identify a cluster: new servers may have founded an
/// empty one, or restored a copy. This value has no clock. Times are nanoseconds since 1970, by a clock that does not jump.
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

        public init() {}
    }

    public enum Verdict: Sendable, Equatable {
        case use
        /// The agent's own servers get some seconds to respond.
        case notYet
        /// The server's cluster has run beside the agent's, so it is no successor.
        case secondCluster
        /// The cluster gets the clients' requests, such as a restore. The agent keeps its views, permissions and certificates.
        case empty
    }

    /// An election takes less, and so does the lag of a server that grants leases.
    private static let moment: Nanoseconds = .seconds(3)
    /// How long the agent keeps its views beside an empty cluster.
    public static let emptyTime: Nanoseconds = .seconds(1800)
    /// After this time, the writes since the move count more than those before it.
    public static let returnTime: Nanoseconds = .seconds(24 * 3600)

    public private(set) var stored: Stored
    private let datacenter: String
    /// The last lease, or the start of the process.
    private var silentSince: UInt64
    /// True if the last server had another datacenter than this agent.
    private var isMismatched: Bool = false
    private var emptySince: UInt64?
    private var isReleased: Bool = false

    public init(_ stored: Stored = Stored(), datacenter: String, at now: UInt64) {
        (self.stored, self.datacenter, self.silentSince) = (stored, datacenter, now)
    }

    /// Judges a server that grants the lease. With `use`, its cluster becomes the agent's.
    /// - Parameter lacksEntries: true if this agent's proxies depend on config entries, and that cluster has none. It then counts as empty.
    public mutating func judge(
        _ cluster: PeerCluster, servers: [String], lacksEntries: Bool = false, at now: UInt64
    ) -> Verdict {
        let offered = Known(
            founding: cluster.founding, history: cluster.history, began: now - min(now, cluster.ageNs), lastLease: now,
            isEmpty: cluster.isEmpty, servers: servers)
        let isMismatched: Bool = cluster.datacenter != self.datacenter
        if isMismatched, !self.isMismatched, !self.isSilent(for: Self.moment, at: now) { return .notYet }
        if let present = self.stored.present, present.history != offered.history, !self.isReleased {
            let verdict: Verdict = self.judge(offered, after: present, lacksEntries: lacksEntries, at: now)
            guard verdict == .use else { return verdict }
        }
        if self.isReleased, self.stored.present?.history != offered.history { self.stored.former = nil }
        (self.silentSince, self.isReleased, self.isMismatched, self.emptySince) = (now, false, isMismatched, nil)
        // A history gets its id within a second.
        if offered.history != 0 { self.stored.present = offered }
        if let former = self.stored.former, now - min(now, former.lastLease) > Self.returnTime.rawValue {
            self.stored.former = nil
        }
        return .use
    }

    private mutating func judge(_ offered: Known, after present: Known, lacksEntries: Bool, at now: UInt64) -> Verdict {
        if self.isFormer(founding: offered.founding, history: offered.history) {
            self.stored.former = nil
            return .use
        }
        let isRelated: Bool = offered.founding == present.founding
        // These are the same servers after a restore, or the old ones are gone.
        let isInPlace: Bool = 2 * present.servers.count(where: offered.servers.contains) > present.servers.count
        let hasRunBeside: Bool = !isInPlace && offered.began + Self.moment.rawValue < present.lastLease
        if hasRunBeside {
            let patience: Nanoseconds = .seconds(offered.began < present.began ? 10 : isRelated ? 60 : 600)
            guard self.isSilent(for: patience, at: now) else { return .secondCluster }
        } else if !isInPlace, offered.history == 0 || !self.isSilent(for: Self.moment, at: now) {
            return .notYet
        }
        if offered.isEmpty || lacksEntries, !present.isEmpty, !isRelated {
            self.emptySince = self.emptySince ?? now
            if now < (self.emptySince ?? now) + Self.emptyTime.rawValue { return .empty }
        }
        if !isInPlace, hasRunBeside || !isRelated, !present.isEmpty {
            self.stored.former = self.stored.former ?? present
        }
        return .use
    }

    /// True if new servers have founded this cluster, and have not restored a backup since.
    public func isFoundedAnew(_ cluster: PeerCluster) -> Bool {
        guard let present = self.stored.present else { return false }
        return cluster.founding != present.founding && cluster.history == cluster.founding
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

    /// Somebody uses the empty cluster through this agent, so it is empty on purpose.
    public mutating func acceptEmpty() { self.emptySince = 0 }

    /// A server of the former cluster has responded.
    /// - Returns: true if that cluster is the agent's again. The server in use is then refused at its next lease.
    public mutating func returns(to cluster: PeerCluster, servers: [String], at now: UInt64) -> Bool {
        guard cluster.isLed, self.isFormer(founding: cluster.founding, history: cluster.history) else { return false }
        return self.judge(cluster, servers: servers, at: now) == .use
    }
}
