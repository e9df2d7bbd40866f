import Certificates
import Protocol
import Testing
import Transport

@Suite(.oneAtATime) struct CopyTests {
    private func process() -> IdentityGuard { IdentityGuard(host: "host", advice: "") }

    private func isAccepted(_ client: TestClient, by server: TestServer) async -> Bool {
        var request = PeerRequest()
        request.http.method = "GET"
        return (try? await client.pool.connection(to: server.address).call(request, timeout: .seconds(30))) != nil
    }

    @Test(arguments: [NodeRole.server, .agent]) func aQuickRestartIsNoCopy(role: NodeRole) async throws {
        let cluster = try TestCluster()
        let server = try await TestServer(cluster, identities: self.process())
        let credentials = try cluster.credentials(role, "node", 2)
        for _ in 0..<50 {
            let client = try TestClient(credentials, identities: self.process())
            #expect(await self.isAccepted(client, by: server))
            client.pool.shutdown()
        }
        await server.stop()
    }

    @Test func anotherKeyWithTheSameIDKeepsNoAgentOut() async throws {
        let cluster = try TestCluster()
        let server = try await TestServer(cluster, identities: self.process())
        let clients = try (0..<2).map { _ in
            try TestClient(cluster.credentials(.agent, "node", 2), identities: self.process())
        }
        for client in clients + clients { #expect(await self.isAccepted(client, by: server)) }
        for client in clients { client.pool.shutdown() }
        await server.stop()
    }

    @Test func aNodeHasAtMost32Connections() async throws {
        let (cluster, own) = (try TestCluster(), self.process())
        let server = try await TestServer(cluster, identities: self.process())
        let credentials = try cluster.credentials(.agent, "node", 2)
        let clients = try (0...32).map { _ in try TestClient(credentials, identities: own) }
        for (number, client) in clients.enumerated() {
            let isAccepted = await self.isAccepted(client, by: server)
            #expect(isAccepted == (number < 32))
        }
        #expect(own.refusal == nil)
        for client in clients { client.pool.shutdown() }
        await server.stop()
    }

    @Test(arguments: [false, true]) func onlyAServerWithALeaderStopsAnAgentForGood(hasLeader: Bool) async throws {
        let cluster = try TestCluster()
        let credentials = try cluster.credentials(.agent, "node", 2)
        // On a busy machine, the senior may miss its ping. Then nobody is refused.
        for _ in 0..<10 {
            let identities = IdentityGuard(host: "host", advice: "", hasLeader: { hasLeader })
            let server = try await TestServer(cluster, identities: identities)
            let other = try await TestServer(cluster, id: 3, identities: self.process())
            let senior = try TestClient(credentials, identities: self.process())
            let junior = try TestClient(credentials, identities: self.process())
            #expect(await self.isAccepted(senior, by: server))
            let hasTakenOver: Bool = await self.isAccepted(junior, by: server)
            let goesOn: Bool = await self.isAccepted(junior, by: other)
            for client in [senior, junior] { client.pool.shutdown() }
            await server.stop()
            await other.stop()
            if hasTakenOver { continue }
            #expect(goesOn != hasLeader)
            return
        }
        Issue.record("the junior was never refused")
    }
}
