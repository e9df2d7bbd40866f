import ClusterAPI
import Raft
import Replica
import Server
import Units

/// The connections of a server to addresses, in runs that change them. The product's own code finds out which server is
/// where (`PeerDirectory`, `PeerSearch`).
// Unchecked: a world and everything in it use only one thread.
final class SimulatedPeers: PeerSearchPorts, @unchecked Sendable {
    struct Remote {
        var slot: Int
        var epoch: Int
        var id: NodeID
    }
    private struct Connection {
        /// Distinguishes this connection from earlier ones to the same address, whose attempts no longer count.
        var number: Int
        /// The server at the other end. Nil until it has answered.
        var remote: Remote?
    }

    /// The tokens of this server's own membership changes begin here.
    private static let firstToken: UInt64 = 1 << 59

    private unowned let world: World
    private unowned let node: ReplicaNode
    private let time: ServerTime
    let nodeID: NodeID
    let ownAddress: String
    let peers = PeerDirectory()
    private var connections: [String: Connection] = [:]
    private var connectionsMade = 0
    private var change: (token: UInt64, waiter: CheckedContinuation<Void, Never>)?
    private var changesAsked: UInt64 = 0

    init(node: ReplicaNode, world: World, time: ServerTime) {
        self.node = node
        self.world = world
        self.time = time
        self.nodeID = node.id
        self.ownAddress = world.addresses.address(of: node.slot)
    }

    func begin() { Task(executorPreference: self.time.tasks) { await PeerSearch(self).run() } }

    /// Called when the process ends, before its `ServerTime` does.
    func end() { if let token = self.change?.token { self.answered(token) } }

    // MARK: - Connections

    /// The server at the other end of the connection to an address. Nil while there is none. Opens the connection if
    /// necessary.
    func reach(_ address: String) -> Remote? {
        if self.time.isOver || address == self.ownAddress { return nil }
        guard let connection = self.connections[address] else {
            self.connect(to: address)
            return nil
        }
        guard let remote = connection.remote else { return nil }
        let other = self.world.nodes[remote.slot]
        if other.isUp, other.epoch == remote.epoch { return remote }
        // The connection was lost when the process at its other end ended.
        self.connect(to: address)
        self.node.handle(.peerUnreachable(remote.id))
        return nil
    }

    private func connect(to address: String) {
        self.connectionsMade += 1
        self.connections[address] = Connection(number: self.connectionsMade, remote: nil)
        self.greet(address, self.connectionsMade, after: self.roundTrip)
    }

    private var roundTrip: Nanoseconds {
        Nanoseconds(100_000 + self.time.draw(self.world.isHealed ? 1_000_000 : 2 * self.world.options.delay))
    }

    /// Both ends report their addresses. Repeats this until a server answers.
    private func greet(_ address: String, _ number: Int, after pause: Nanoseconds) {
        self.time.later(pause) {
            guard !self.time.isOver, self.connections[address]?.number == number else { return }
            guard let other = self.world.listener(at: address, from: self.node.slot) else {
                return self.greet(address, number, after: .milliseconds(200))
            }
            self.connections[address]?.remote = Remote(slot: other.slot, epoch: other.epoch, id: other.id)
            self.peers.introduce(other.id, at: address, level: 1)
            other.peers?.peers.introduce(self.nodeID, at: self.ownAddress, level: 1)
        }
    }

    func send(_ message: Raft.Message, frame: [UInt8]) {
        guard let address = self.address(of: message.to), let remote = self.reach(address) else { return }
        self.world.send(message, from: self.node.slot, to: remote.slot, address: address, frame: frame)
    }

    // MARK: - The interface for the search

    var surroundings: ClusterSurroundings { self.time.surroundings }
    var isRunning: Bool { !self.time.isOver }

    var standing: PeerHealth {
        PeerHealth(
            configuration: self.node.configuration, isLeader: self.node.replica?.isLeader ?? false,
            knowsLeader: self.node.replica?.raft.leader != nil)
    }

    func server(at address: String) -> NodeID? { self.reach(address)?.id }
    var connectedAddresses: [String] { self.connections.keys.sorted() }
    func close(_ address: String) { self.connections[address] = nil }

    func places(_ addresses: [String]) async -> [String] {
        self.world.addresses.all + addresses.filter { !self.world.addresses.all.contains($0) }
    }

    func servers(knownAt address: String) async -> [String] {
        let end = self.time.now + .seconds(1)
        do {
            while self.time.now < end {
                if let remote = self.reach(address) {
                    try await self.surroundings.pause(self.roundTrip)
                    let other = self.world.nodes[remote.slot] as? ReplicaNode
                    return other?.peers?.currentConfiguration.allMembers.map(\.address) ?? []
                }
                try await self.surroundings.pause(.milliseconds(50))
            }
        } catch {
            // The process has ended.
        }
        return []
    }

    func record(_ moved: [Member]) async {
        self.changesAsked += 1
        let token = Self.firstToken + self.changesAsked
        await withCheckedContinuation { waiter in
            self.change = (token, waiter)
            self.time.later(.seconds(5)) { self.answered(token) }
            self.node.handle(.changeMembership(token: token, MembershipChange(readdress: moved)))
        }
    }

    /// The replica has made or refused a membership change. Ignores the tokens of changes that others requested.
    func answered(_ token: UInt64) {
        guard let change = self.change, change.token == token else { return }
        self.change = nil
        change.waiter.resume()
    }
}
