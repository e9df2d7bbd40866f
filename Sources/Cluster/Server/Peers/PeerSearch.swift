import ClusterAPI
import Raft
import Units

/// What `PeerSearch` needs from its server: connections, name lookups, and changes of the configuration.
public protocol PeerSearchPorts: Sendable {
    var nodeID: NodeID { get }
    /// The address at which the others reach this server.
    var ownAddress: String { get }
    var peers: PeerDirectory { get }
    var surroundings: ClusterSurroundings { get }
    /// False before the replica has started and after it has ended.
    var isRunning: Bool { get }
    /// The state of the replica that it last published.
    var standing: PeerHealth { get }

    /// The server that answers at an address. Nil while there is no connection. Opens one if there is none.
    func server(at address: String) -> NodeID?
    /// The addresses of all connections, including those that are not established yet.
    var connectedAddresses: [String] { get }
    func close(_ address: String)
    /// Resolves the operator's addresses and then these. Returns each result once.
    func places(_ addresses: [String]) async -> [String]
    /// Asks the server at an address for the addresses of its peers. If a server answers, it is also added to `peers`.
    /// Returns nothing if there is no answer.
    func servers(knownAt address: String) async -> [String]
    /// Runs on the leader. Writes the addresses of these members into the configuration.
    func record(_ moved: [Member]) async
}

public struct PeerHealth: Sendable {
    public var configuration: Configuration
    public var isLeader: Bool
    /// True if this server is the leader or knows it.
    public var knowsLeader: Bool

    public init(configuration: Configuration, isLeader: Bool, knowsLeader: Bool) {
        self.configuration = configuration
        self.isLeader = isLeader
        self.knowsLeader = knowsLeader
    }
}

extension PeerSearchPorts {
    /// A peer's address: the one that it last reported, or else the one in the configuration.
    public func address(of id: NodeID) -> String? {
        self.peers.address(of: id) ?? self.standing.configuration.member(id)?.address
    }

    /// The configuration with the current addresses.
    public var currentConfiguration: Configuration {
        var configuration = self.standing.configuration
        func moved(_ members: [Member]) -> [Member] {
            members.map { member in
                var member = member
                member.address =
                    member.id == self.nodeID ? self.ownAddress : self.peers.address(of: member.id) ?? member.address
                return member
            }
        }
        configuration.voters = moved(configuration.voters)
        configuration.outgoing = configuration.outgoing.map(moved)
        configuration.learners = moved(configuration.learners)
        return configuration
    }

    /// True if the peer itself answers at its expected address. Opens the connection if there is none.
    func isConnected(to id: NodeID) -> Bool {
        guard let address = self.address(of: id), self.server(at: address) == id else { return false }
        self.peers.reached(id, at: self.surroundings.now())
        return true
    }
}

/// Finds the other servers after their addresses have changed. It does no I/O itself, so the simulator runs it too.
///
/// Peers are identified by their ids, because a server with the same disk may return at another address, and so may all
/// of them at once. Each proves its identity when it connects. The leader writes new addresses into the configuration,
/// so that the next start finds them there. Addresses don't affect the votes.
public struct PeerSearch<Ports: PeerSearchPorts>: Sendable {
    private let ports: Ports

    public init(_ ports: Ports) { self.ports = ports }

    /// How often this server checks whether it reaches the others, as long as it misses one or a leader. Else once a second.
    private static var glance: Nanoseconds { .milliseconds(250) }
    /// The pause between two searches grows only while a leader is known.
    private static var backoff: Backoff { Backoff(from: .seconds(1), to: .seconds(30)) }

    /// Searches while no leader is known, and occasionally while a peer can't be reached. Runs until cancelled.
    public func run() async {
        var attempt: Int = 1
        var nextSearch = Instant.start
        var hasAll = false
        while !Task.isCancelled {
            let surroundings = self.ports.surroundings
            do {
                if hasAll { try await surroundings.nextSecond() } else { try await surroundings.pause(Self.glance) }
            } catch {
                return
            }
            hasAll = false
            guard self.ports.isRunning else { continue }
            let standing = self.ports.standing
            self.ports.peers.follow(standing.configuration)
            if standing.isLeader { await self.recordMoves(standing.configuration) }
            let missing = standing.configuration.allMembers.filter {
                $0.id != self.ports.nodeID && !self.ports.isConnected(to: $0.id)
            }
            if standing.knowsLeader, missing.isEmpty {
                hasAll = true
                attempt = 1
                continue
            }
            let now = surroundings.now()
            if now < nextSearch { continue }
            await self.search()
            attempt = standing.knowsLeader ? attempt + 1 : 1
            nextSearch = surroundings.now() + Self.backoff.shortest(after: attempt)
        }
    }

    /// Asks all known addresses who is there, and then the addresses that the answering servers know. Each server that
    /// answers is remembered.
    private func search() async {
        var next = await self.ports.places(self.ports.peers.addresses)
        let before = self.ports.connectedAddresses
        var asked: Set<String> = [self.ports.ownAddress]
        defer { self.close(asked.subtracting(before)) }
        for _ in 0..<3 {
            next = next.filter { asked.insert($0).inserted }
            if next.isEmpty || Task.isCancelled { return }
            next = await withTaskGroup(of: [String].self) { group in
                for address in next { group.addTask { await self.ports.servers(knownAt: address) } }
                return await group.reduce(into: [String]()) { $0 += $1 }
            }
            // Servers report their addresses only when a connection begins. Since then, an older configuration may have
            // replaced what they said.
            for address in asked.sorted() where address != self.ports.ownAddress {
                if let id = self.ports.server(at: address) { self.ports.peers.confirm(id) }
            }
        }
    }

    /// Closes the connections that the search tried, except those to members. Otherwise they would retry forever.
    public func close(_ tried: Set<String>) {
        let members = self.ports.standing.configuration.allMembers
        let used = Set(members.compactMap { self.ports.address(of: $0.id) })
        for address in tried where !used.contains(address) { self.ports.close(address) }
    }

    /// Runs on the leader. The voters and the majority stay the same, so one entry is enough, without a joint configuration.
    private func recordMoves(_ configuration: Configuration) async {
        guard !configuration.isJoint else { return }
        var moved: [Member] = []
        for var member in configuration.allMembers {
            let isSelf = member.id == self.ports.nodeID
            let address = isSelf ? self.ports.ownAddress : self.ports.peers.address(of: member.id)
            guard let address, address != member.address else { continue }
            // A server that reported an address but does not answer there may have moved on.
            guard isSelf || self.ports.isConnected(to: member.id) else { continue }
            member.address = address
            moved.append(member)
        }
        if !moved.isEmpty { await self.ports.record(moved) }
    }
}
