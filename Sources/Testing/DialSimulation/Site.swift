import Dialing
import Units

/// A cluster. Raft is a model: all servers share one record, and a majority that is connected soon has a leader.
final class Site {
    enum Record {
        case open
        /// The servers are empty.
        case missing
        /// Only a restored backup had it, so it waits for `resume`.
        case suspended
        /// An operator here has deleted it, and that is recorded.
        case deleted
        /// The peer has deleted it.
        case ended
    }

    let name: String
    let servers: [Server]
    /// The address of a load balancer in front of all servers.
    let balancer: String?
    var record: Record = .open
    /// The far addresses in the record.
    var stored: [String] = []
    var backup: [String] = []
    var leader: Server?

    init(_ name: String, size: Int, hasBalancer: Bool) {
        self.servers = (1...size).map { Server("\(name)\($0)") }
        (self.name, self.balancer) = (name, hasBalancer ? "\(name)-balancer" : nil)
    }

    var addresses: [String] { self.balancer.map { [$0] } ?? self.servers.map(\.address) }

    func hasLeader(_ server: Server) -> Bool { self.leader != nil && server.isUp && !server.isIsolated }
}

final class Server {
    let name: String
    var address: String
    var isUp: Bool = true
    /// Counts its starts. A connection ends with its process.
    var life: Int = 0
    /// It accepts connections of the other site, and responds to none.
    var hangs: Bool = false
    /// It reaches none of its siblings.
    var isIsolated: Bool = false
    /// It has not applied the record yet.
    var lags: Bool = false
    /// It has had a leader since its start.
    var hasState: Bool = false
    /// The names of the far servers that its packets don't reach.
    var cuts: Set<String> = []
    /// Nil unless it runs with an open record.
    var shell: Shell?

    init(_ name: String) { (self.name, self.address) = (name, name) }
}

/// What a server keeps for one open link or peering. It stands for `Contact`, `Channel` and their `Dialer`.
final class Shell {
    /// The answer is the far side's addresses.
    var core: DialCore<[String]>
    /// The addresses that the core was given.
    var stored: [String] = []
    var source: RowSource = .init()
    /// When the peer has confirmed the rows that this server has.
    var rows: Instant?
    var jobs: [DialJob] = []
    var connections: [Connection] = []
    let began: Instant

    // The checks keep their own notes, so they don't rely on the core.
    var lastResponse: Instant
    var lastProbes: [String: Instant] = [:]
    var wasActive: Bool = false

    init(_ settings: DialSettings, now: Instant) {
        (self.core, self.began, self.lastResponse) = (DialCore(settings, now: now), now, now)
    }

    func age(at now: Instant) -> Nanoseconds? { self.rows.map(now.since) }
}

final class Connection {
    enum Use { case probes, rows, visit }

    let address: String
    let use: Use
    /// Nil until the handshake.
    var far: (server: Server, life: Int)?
    /// A firewall has forgotten it, so it stays silent after the faults.
    var isDead: Bool = false

    init(_ address: String, _ use: Use) { (self.address, self.use) = (address, use) }
}
