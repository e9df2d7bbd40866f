// Facts travel between nodes as JSON. A new field must be optional, because nodes of 0.6.0 don't send it.
// All times are in milliseconds.

/// A server's place in the cluster. It costs nothing to find out, and each node of the cluster may know it.
public struct ServerStatus: Sendable, Equatable, Codable {
    public struct Member: Sendable, Equatable, Codable {
        public var id: String
        public var name: String
        /// `host:port`.
        public var address: String
        public var isVoter: Bool

        public init(id: String, name: String, address: String, isVoter: Bool) {
            self.id = id
            self.name = name
            self.address = address
            self.isVoter = isVoter
        }
    }

    public var id: String
    public var name: String
    public var version: String = ""
    /// Raft's configuration. Empty until the server has joined a cluster.
    public var members: [Member] = []
    /// `bootstrap_expect`.
    public var expectedVoters: Int = 0
    /// The number of voters below which autopilot removes no dead server. Nil until the cluster has had three servers.
    public var intendedVoters: Int?
    /// The id of the leader, if the server has heard from it in the last seconds.
    public var leader: String?
    /// The names of the servers that have taken the lead from another one in the last `memory`.
    public var newLeaders: [String] = []
    public var term: UInt64 = 0
    public var applied: UInt64 = 0
    /// The time since the server last had all that a leader had committed.
    public var behind: UInt64 = 0
    public var isQuarantined: Bool = false
    /// What the server found wrong with its files at its start.
    public var damage: String?
    /// The flaw of the newest snapshot, until the server has written another one.
    public var damagedSnapshot: String?
    /// Damage to the log that only a restart heals.
    public var damagedLog: String?
    /// True while it serves nothing, because the leader lacks entries that it has committed.
    public var hasConflict: Bool?
    /// True if the catalog's failed agents are probably those of production.
    public var isDrill: Bool?
    /// True while its data directory has `lostWritesFile`.
    public var hasLostWrites: Bool?
    public static let lostWritesFile: String = "lost-writes.txt"
    /// The ids of the servers that lacked acknowledged entries in the last `memory`, as this one saw while it led.
    public var rolledBack: [String]?
    /// The hosts of the copies of nodes that this server has refused.
    public var copyHosts: [String]?
    public var folder: String = ""
    /// True while the log waits for free space.
    public var isFull: Bool = false
    /// The ids of the servers to which this one has opened a connection.
    public var connected: [String] = []
    public var uptime: UInt64 = 0
    /// The time by the server's clock, since 1970.
    public var wallTime: Int64 = 0

    /// For this long, a report tells of things that are over, such as an election.
    public static let memory: UInt64 = 12_000

    public init(id: String, name: String) {
        self.id = id
        self.name = name
    }
}

/// Why a call to a server has failed.
public struct CallFailure: Error, Sendable, Equatable, Codable {
    /// Why a server wants nothing to do with the node that calls.
    public enum Refusal: Sendable, Equatable, Codable {
        case beforeRecovery, shutOut(id: String), removed, notJoined
        case oldKey(role: String)
    }

    /// Something answers at the server's address, but the two can't work together.
    public enum Mismatch: String, Sendable, Codable {
        /// The server has missed a replacement of the cluster's key.
        case oldKey
        /// By the caller's clock, the server's certificate has expired or is not valid yet.
        case dates
        /// The server does not accept the caller's certificate.
        case distrust
        /// Another server has the address.
        case replaced
    }

    public var reason: String
    public var refusal: Refusal?
    public var mismatch: Mismatch?
    /// True if the machine answers that nothing listens at the port.
    public var isClosed: Bool

    public init(_ reason: String, isClosed: Bool = false, mismatch: Mismatch? = nil) {
        self.mismatch = mismatch
        self.reason = reason
        self.isClosed = isClosed
    }
}
