import Certificates
import NIOConcurrencyHelpers
import Protocol
import Testing
import Transport
import Units

/// A listener does not repeat its work for connections that nothing has happened to.
@Suite(.oneAtATime) struct ManyAgentsTests {
    @Test func aKeyIsJudgedAgainOnlyAfterItsVersionHasChanged() async throws {
        let cluster = try TestCluster()
        let keys = NIOLockedValueBox<(version: UInt128?, refusal: String?, questions: Int)>((1, nil, 0))
        let server = try await TestServer(
            cluster,
            keyRefusal: { _, _ in
                keys.withLockedValue { keys in
                    keys.questions += 1
                    return keys.refusal
                }
            }, keysVersion: { keys.withLockedValue { $0.version } })
        let client = try TestClient(cluster.credentials(.agent, "agent", 9))
        let connection = try client.pool.connection(to: server.address)
        func questions(for calls: Int) async -> Int {
            keys.withLockedValue { $0.questions = 0 }
            for _ in 0..<calls { #expect(await callFailure(connection) == nil) }
            return keys.withLockedValue { $0.questions }
        }
        #expect(await questions(for: 10) == 1)
        keys.withLockedValue { $0.version = nil }
        #expect(await questions(for: 10) >= 10)
        keys.withLockedValue { $0.version = 2 }
        #expect(await questions(for: 10) == 1)
        keys.withLockedValue { $0 = (3, "the id belongs to another key", 0) }
        #expect(await callFailure(connection)?.description.contains("belongs to another key") == true)
        #expect(server.handler.seen.requests == 30)
        client.pool.shutdown()
        await server.stop()
    }

    @Test func aListenerNamesThePeersThatAreNew() async throws {
        let cluster = try TestCluster()
        let server = try await TestServer(cluster)
        let clients = try (1...3).map { try TestClient(cluster.credentials(.agent, "agent-\($0)", 10 + $0)) }
        for client in clients { #expect(await callFailure(try client.pool.connection(to: server.address)) == nil) }
        #expect(server.listener.peers(greetedAfter: 1).map(\.remote.identity.name).sorted() == ["agent-2", "agent-3"])
        #expect(server.listener.peers(greetedAfter: server.listener.greetingCount).isEmpty)
        for client in clients { client.pool.shutdown() }
        await server.stop()
    }
}
