import ClusterAPI
import Raft
import Server
import Synchronization
import Testing
import Units

@Suite struct PeerSearchTests {
    @Test func serversThatHaveAllMovedFindEachOther() async {
        // Only the new address of server 2 was given to this one. Server 2 knows where server 3 is.
        let server = Server(given: ["old2:1", "new2:1", "elsewhere:1"])
        server.network = ["new2:1": (NodeID(2), ["new3:1"]), "new3:1": (NodeID(3), []), "elsewhere:1": (NodeID(9), [])]
        await server.search(for: .seconds(3))
        #expect(server.address(of: NodeID(2)) == "new2:1")
        #expect(server.address(of: NodeID(3)) == "new3:1")
        #expect(!server.connectedAddresses.contains("elsewhere:1"), "a connection to a stranger stays open")
    }

    @Test func anOldConfigurationHidesNoServerThatIsConnected() async {
        let server = Server(given: ["new2:1"])
        server.network = ["new2:1": (NodeID(2), []), "old3:1": (NodeID(3), [])]
        await server.search(for: .seconds(3))
        #expect(server.address(of: NodeID(2)) == "new2:1")
        // The configuration now has an old address of server 2, where no server answers.
        await server.record([Member(id: NodeID(2), address: "older2:1")])
        await server.search(for: .seconds(3))
        #expect(server.address(of: NodeID(2)) == "new2:1")
    }

    @Test func theLeaderWritesOnlyAddressesAtWhichTheServerAnswers() async {
        let server = Server(given: [])
        server.isLeader = true
        server.network = ["new2:1": (NodeID(2), []), "new3:1": (NodeID(9), [])]
        server.peers.introduce(NodeID(2), at: "new2:1", level: 1)
        server.peers.introduce(NodeID(3), at: "new3:1", level: 1)
        await server.search(for: .seconds(3))
        #expect(server.standing.configuration.voters.map(\.address) == ["new1:1", "new2:1", "old3:1"])
    }

    @Test func aSearchForOneServerBecomesRareWhileALeaderIsKnown() async {
        let server = Server(given: ["old2:1"])
        server.network = ["old2:1": (NodeID(2), [])]
        server.knowsLeader = true
        await server.search(for: .seconds(125))
        // Pauses of 2, 4, 8, 16, and then 30 seconds.
        #expect(server.searches == 8)
        server.knowsLeader = false
        await server.search(for: .seconds(10))
        #expect(server.searches >= 15)
    }
}

/// Server 1 of three, which has moved from `old1:1` to `new1:1`. Its clock advances only while it pauses.
private final class Server: PeerSearchPorts {
    private struct State {
        var now = Instant.start
        var end = Instant.start
        var network: [String: (id: NodeID, knows: [String])] = [:]
        var connections: Set<String> = []
        var standing = PeerHealth(
            configuration: Configuration(voters: (1...3).map { Member(id: NodeID($0), address: "old\($0):1") }),
            isLeader: false, knowsLeader: false)
        var searches = 0
    }

    private let state = Mutex(State())
    private let given: [String]
    let nodeID = NodeID(1)
    let ownAddress = "new1:1"
    let peers = PeerDirectory()
    let isRunning = true

    init(given: [String]) { self.given = given }

    /// Who answers at each address, and which addresses that server knows.
    var network: [String: (id: NodeID, knows: [String])] {
        get { self.state.withLock { $0.network } }
        set { self.state.withLock { $0.network = newValue } }
    }
    var isLeader: Bool {
        get { self.standing.isLeader }
        set { self.state.withLock { ($0.standing.isLeader, $0.standing.knowsLeader) = (newValue, newValue) } }
    }
    var knowsLeader: Bool {
        get { self.standing.knowsLeader }
        set { self.state.withLock { $0.standing.knowsLeader = newValue } }
    }
    var searches: Int { self.state.withLock { $0.searches } }

    func search(for time: Nanoseconds) async {
        self.state.withLock { $0.end = $0.now + time }
        await PeerSearch(self).run()
    }

    var surroundings: ClusterSurroundings {
        ClusterSurroundings(
            now: { self.state.withLock { $0.now } },
            pause: { time in
                try self.state.withLock { state in
                    state.now = state.now + time
                    if state.now > state.end { throw CancellationError() }
                }
            }, random: { _ in 0 }, executor: nil)
    }

    var standing: PeerHealth { self.state.withLock { $0.standing } }
    var connectedAddresses: [String] { self.state.withLock { $0.connections.sorted() } }
    func close(_ address: String) { self.state.withLock { _ = $0.connections.remove(address) } }

    func server(at address: String) -> NodeID? {
        let (id, isNew) = self.state.withLock { state in
            (state.network[address]?.id, state.connections.insert(address).inserted)
        }
        // Servers report their addresses only when a connection begins.
        if isNew, let id { self.peers.introduce(id, at: address, level: 1) }
        return id
    }

    func places(_ addresses: [String]) async -> [String] {
        self.state.withLock { $0.searches += 1 }
        return self.given + addresses
    }

    func servers(knownAt address: String) async -> [String] {
        self.server(at: address) == nil ? [] : self.network[address]?.knows ?? []
    }

    func record(_ moved: [Member]) async {
        self.state.withLock { state in
            for member in moved {
                for place in state.standing.configuration.voters.indices
                where state.standing.configuration.voters[place].id == member.id {
                    state.standing.configuration.voters[place].address = member.address
                }
            }
        }
    }
}
