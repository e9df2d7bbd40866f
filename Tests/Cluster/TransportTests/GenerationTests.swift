import Certificates
import Protocol
import Raft
import Testing
import Transport
import Units

/// Who may tell a server that it is from before a recovery.
@Suite(OneAtATime())
struct GenerationTests {
    enum Word: CaseIterable { case ofServer, ofAgent, aboutAnotherServer }

    @Test(arguments: Word.allCases)
    func onlyAServerThatNamesItStopsAServer(_ word: Word) async throws {
        let cluster = try TestCluster()
        let (survivor, agent) = (
            try cluster.credentials(.server, "server-3", 3), try cluster.credentials(.agent, "a", 9)
        )
        let generation = Generation(
            madeBy: survivor.identity, address: "", now: 7,
            former: [Member(id: NodeID(word == .aboutAnotherServer ? 2 : 1))])
        let gate = GenerationGate(follows: false)
        let listener = try await PeerListener.start(
            address: "127.0.0.1", port: 0, security: try TransportSecurity(cluster.credentials(.server, "server-1", 1)),
            local: LocalPeer(featureLevel: 5, generations: gate), handler: Recorder(), group: group, settings: patient,
            logger: silent)
        let pool = try PeerPool(
            security: try TransportSecurity(word == .ofAgent ? agent : survivor),
            local: LocalPeer(featureLevel: 5, generations: GenerationGate(own: generation, follows: word == .ofAgent)),
            group: group, settings: patient, logger: silent)
        let error = await #expect(throws: TransportError.self) {
            try await pool.connection(to: "127.0.0.1:\(listener.port)").call(httpRequest(), timeout: .seconds(60))
        }
        let reason = word == .aboutAnotherServer ? "two clusters" : "server-1 is from before the recovery"
        #expect(error?.description.contains(reason) == true)
        #expect((gate.successor != nil) == (word == .ofServer))
        pool.shutdown()
        await listener.shutdown()
    }

    /// Server 3 was removed, has recovered itself, and has a new follower in the place of a voter. That one must not vouch for it.
    @Test func aFollowerOfARevokedSurvivorGivesNoAnswer() async throws {
        let cluster = try TestCluster()
        let generation = Generation(
            madeBy: try cluster.credentials(.server, "server-3", 3).identity, address: "", now: 7,
            former: [Member(id: NodeID(1)), Member(id: NodeID(2))])
        let listener = try await PeerListener.start(
            address: "127.0.0.1", port: 0, security: try TransportSecurity(cluster.credentials(.server, "server-2", 4)),
            local: LocalPeer(featureLevel: 5, generations: GenerationGate(own: generation, follows: false)),
            handler: Recorder(), group: group, settings: patient, logger: silent)
        let security = try TransportSecurity(
            cluster.credentials(.server, "server-1", 1),
            refusal: { $0.nodeID == NodeID(3) ? NodeRefusal(.removed, "removed") : nil })
        let gate = GenerationGate(follows: false)
        let pool = try PeerPool(
            security: security, local: LocalPeer(featureLevel: 5, generations: gate), group: group, settings: patient,
            logger: silent)
        let error = await #expect(throws: TransportError.self) {
            try await pool.connection(to: "127.0.0.1:\(listener.port)").call(httpRequest(), timeout: .seconds(60))
        }
        #expect(error?.description.contains("server-1 is from before the recovery") == true)
        #expect(gate.successor == nil)
        pool.shutdown()
        await listener.shutdown()
    }
}
