import Certificates
import Protocol
import Raft
import Testing
import Transport
import Units

/// Who may tell a server that it is from before a recovery.
@Suite(OneAtATime())
struct GenerationTests {
    enum Word: CaseIterable { case ofServer, signedByServer, signedByAgent, aboutAnotherServer, toEmptyServer }

    @Test(arguments: Word.allCases)
    func anAgentSupersedesAServerOnlyWithTheSurvivorsSignature(_ word: Word) async throws {
        let cluster = try TestCluster()
        let (survivor, agent) = (
            try cluster.credentials(.server, "server-3", 3), try cluster.credentials(.agent, "a", 9)
        )
        let isNamed = word == .signedByServer || word == .signedByAgent
        let generation = try Generation(
            signedWith: word == .signedByAgent ? agent : survivor, address: "", time: 7, index: LogIndex(1),
            former: [Member(id: NodeID(isNamed ? 1 : 2))], invited: [])
        let gate = GenerationGate(follows: false, historyBegan: { word == .toEmptyServer ? 0 : 1 })
        let listener = try await PeerListener.start(
            address: "127.0.0.1", port: 0, security: try TransportSecurity(cluster.credentials(.server, "server-1", 1)),
            local: LocalPeer(featureLevel: 5, generations: gate), handler: Recorder(), group: group, settings: patient,
            logger: silent)
        let pool = try PeerPool(
            security: try TransportSecurity(word == .ofServer ? survivor : agent),
            local: LocalPeer(featureLevel: 5, generations: GenerationGate(own: generation, follows: word != .ofServer)),
            group: group, settings: patient, logger: silent)
        let error = await #expect(throws: TransportError.self) {
            try await pool.connection(to: "127.0.0.1:\(listener.port)").call(httpRequest(), timeout: .seconds(60))
        }
        let reason = word == .toEmptyServer ? "shows no history yet" : "is from before the recovery"
        #expect(error?.description.contains("server-1 \(reason)") == true)
        #expect((gate.successor != nil) == (word == .ofServer || word == .signedByServer))
        pool.shutdown()
        await listener.shutdown()
    }

    /// Server 3 was removed, has recovered itself, and has a new follower in the place of a voter. That one must not vouch for it.
    @Test func aFollowerOfARevokedSurvivorGivesNoAnswer() async throws {
        let cluster = try TestCluster()
        let generation = try Generation(
            signedWith: cluster.credentials(.server, "server-3", 3), address: "", time: 7, index: LogIndex(1),
            former: [Member(id: NodeID(1)), Member(id: NodeID(2))], invited: [])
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
