import Certificates
import Protocol
import TestSupport
import Testing
import Transport
import Units

@Suite(.oneAtATime) struct RefusalTests {
    private func failure(calling address: String, with credentials: NodeCredentials) async throws -> TransportError {
        let client = try TestClient(credentials)
        defer { client.pool.shutdown() }
        return try #require(await callFailure(client.pool.connection(to: address)))
    }

    @Test func aServerThatRefusesTheCertificateIsNotSilent() async throws {
        let cluster = try TestCluster()
        let server = try await TestServer(cluster)
        let early = try cluster.credentials(.server, "server-2", 2, now: .now().adding(seconds: 3 * UnixSeconds.day))
        switch try await self.failure(calling: server.address, with: early) {
        case .refused(_, _, .distrusted), .unreachable(_, _, .node): break
        case let other: Issue.record("\(other)")
        }
        await server.stop()
    }

    @Test func theDatesOfAServersCertificateHaveACode() async throws {
        let cluster = try TestCluster()
        let early = try cluster.credentials(.server, "server-1", 1, now: .now().adding(seconds: 3 * UnixSeconds.day))
        let server = try await TestServer(cluster, credentials: early)
        let error = try await self.failure(calling: server.address, with: cluster.credentials(.agent, "agent-1", 2))
        if case .refused(_, _, .dates) = error {} else { Issue.record("\(error)") }
        await server.stop()
    }

    @Test(arguments: [false, true]) func aRevokedServerCannotStopALeader(isRevoked: Bool) async throws {
        let cluster = try TestCluster()
        let security = try TransportSecurity(
            cluster.credentials(.server, "server-1", 1), refusal: { _ in NodeRefusal(.outlived, "it was removed") })
        let listener = try await PeerListener.start(
            address: "127.0.0.1", port: 0, security: security, local: LocalPeer(featureLevel: 3), handler: Recorder(),
            group: group, settings: patient, logger: silent)
        let own = try TransportSecurity(
            cluster.credentials(.server, "server-2", 2),
            refusal: { _ in isRevoked ? NodeRefusal(.shutOut, "it was shut out") : nil })
        let pool = try PeerPool(security: own, local: LocalPeer(featureLevel: 3), group: group, logger: silent)
        var code: RefusalCode?
        do throws(TransportError) {
            _ = try await pool.connection(to: "127.0.0.1:\(listener.port)").call(PeerRequest(), timeout: .seconds(30))
        } catch {
            if case .refused(_, _, let given) = error { code = given }
        }
        #expect(code != nil && (code == .outlived) == !isRevoked)
        pool.shutdown()
        await listener.shutdown()
    }

    @Test func theCodeCountsWhateverTheTextSays() async throws {
        let cluster = try TestCluster()
        let security = try TransportSecurity(
            cluster.credentials(.server, "server-1", 1),
            refusal: { _ in NodeRefusal(.shutOut, "it was removed from the cluster") })
        let listener = try await PeerListener.start(
            address: "127.0.0.1", port: 0, security: security, local: LocalPeer(featureLevel: 3), handler: Recorder(),
            group: group, settings: patient, logger: silent)
        let address = "127.0.0.1:\(listener.port)"
        let error = try await self.failure(calling: address, with: cluster.credentials(.agent, "agent-1", 2))
        #expect(error == .refused(address: address, reason: "it was removed from the cluster", code: .shutOut))
        await listener.shutdown()
    }

    /// The caller is a server unless `address` is empty. Servers describe their cluster since 0.6.0.
    @Test(arguments: [
        (UInt32(6), "", false, false), (6, "127.0.0.1:8300", false, false), (7, "127.0.0.1:8300", false, false),
        (7, "127.0.0.1:8300", true, true), (7, "", false, true), (8, "127.0.0.1:8300", true, true),
    ])
    func aNodeFromBeforeThePreviousReleaseIsToldTheStep(
        level: UInt32, address: String, describes: Bool, isAccepted: Bool
    ) async throws {
        let cluster: TestCluster = try TestCluster()
        let listener: PeerListener = try await PeerListener.start(
            address: "127.0.0.1", port: 0, security: TransportSecurity(cluster.credentials(.server, "server-1", 1)),
            local: LocalPeer(featureLevel: 8, oldestLevel: 7), handler: Recorder(), group: group, settings: patient,
            logger: silent)
        let gate = ClusterGate(datacenter: "dc1", isDrill: false) { describes ? PeerCluster() : nil }
        let pool: PeerPool = try PeerPool(
            security: TransportSecurity(cluster.credentials(address.isEmpty ? .agent : .server, "caller", 2)),
            local: LocalPeer(featureLevel: level, rpcAddress: address, clusters: gate), group: group, logger: silent)
        let target: String = "127.0.0.1:\(listener.port)"
        let failure: TransportError? = try await callFailure(pool.connection(to: target))
        let text: String = NodeRefusal(ofOldNode: "caller", by: "server-1").text
        #expect(failure == (isAccepted ? nil : .refused(address: target, reason: text, code: .other)))
        pool.shutdown()
        await listener.shutdown()
    }
}
