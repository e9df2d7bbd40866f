/// The datacenters of a federated Consul, and the order of their steps. It does no I/O.
///
/// Each has its own migration, and its mirror serves the far views of the others. So all start and link before a machine moves.
/// Consul's agents would read the frozen data of a finished datacenter. So all machines move before the first finish. Consul's
/// primary takes the shared writes of every unfinished datacenter. So it finishes last.
public struct ConsulFederation: Sendable, Equatable, Codable {
    /// What the servers of another datacenter say of their migration.
    public struct Standing: Sendable, Codable {
        /// Nil without a migration.
        public var phase: MigrationPhase?
        public var primary: String?
        public var hasCopy: Bool = false
        public var isFinishing: Bool = false
        /// The number of Consul's client agents. Nil unless a finish asks, and the copy is in order.
        /// At the primary, that copy began after the question.
        public var agents: Int?
        /// The id of the mesh's active root.
        var root: String?

        public init() {}

        var isUnderWay: Bool { self.phase != nil && self.phase != .finished }
    }

    public enum Reply: Sendable {
        case silence
        case response(Standing)

        var standing: Standing? { if case .response(let standing) = self { standing } else { nil } }
    }

    let own: String
    var primary: String
    var others: [String]

    public init(own: String, primary: String, others: [String]) {
        (self.own, self.primary, self.others) = (own, primary, others)
    }

    var isSecondary: Bool { self.own != self.primary }

    /// - Parameter replies: those of all linked datacenters.
    public func obstaclesToMove(_ replies: [String: Reply]) -> [String] {
        self.others.compactMap { self.obstacle(at: $0, replies[$0]) }
    }

    public func obstaclesToFinish(_ replies: [String: Reply]) -> [String] {
        let migrating: [String] = replies.filter { $0.value.standing?.isUnderWay ?? true }.map(\.key)
        return Set(self.others + migrating).sorted().compactMap { name -> String? in
            if let obstacle = self.obstacle(at: name, replies[name]) { return obstacle }
            guard let standing = replies[name]?.standing, standing.isUnderWay else { return nil }
            guard let agents = standing.agents else {
                return "The migration of \(name) has a problem. Run serai migrate status there"
            }
            if agents > 0 { return "Consul still has client agents in \(name). Run serai migrate node there" }
            return self.isSecondary ? nil : "The primary finishes last. Run serai migrate finish in \(name) first"
        }
    }

    /// An older copy at the primary would bring revoked tokens back to a secondary.
    /// - Parameter reply: the primary's, to a question after the secondary's last read of Consul.
    public func obstacleToFollow(_ reply: Reply?) -> String? {
        if let standing = reply?.standing {
            if standing.phase == .finished || (standing.agents != nil && standing.primary == self.primary) {
                return nil
            }
        }
        return "Serai in \(self.primary) has not confirmed a new copy. Run serai migrate status there, and try again"
    }

    /// A primary that has finished first can't confirm that it has all revocations of this datacenter's Consul.
    /// - Parameter reply: the primary's.
    public func doubtAboutRevocations(_ reply: Reply?) -> String? {
        guard reply?.standing?.phase == .finished else { return nil }
        return "\(self.primary) has finished first, so it may have tokens that are revoked here. Compare both with "
            + "serai datacenter accept -dry-run, repeat the revocations there, and add -leave-out"
    }

    private func obstacle(at name: String, _ reply: Reply?) -> String? {
        guard let reply else {
            let joining: String = name == self.primary ? self.own : name
            return "Serai has no link to \(name). Run serai migrate start there, then serai datacenter token in "
                + "\(self.primary), and serai datacenter join in \(joining)"
        }
        guard let standing = reply.standing else {
            return "Serai in \(name) does not respond. See serai datacenter list"
        }
        if standing.phase == .finished || (standing.hasCopy && standing.primary == self.primary) { return nil }
        return "Serai in \(name) has no copy of this federation. Run serai migrate start there"
    }
}
