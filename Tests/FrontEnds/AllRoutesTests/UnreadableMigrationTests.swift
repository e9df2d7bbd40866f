import APIFixtures
import AllRoutes
import Certificates
import HTTPAPI
import Logging
import Migration
import Protocol
import Registry
import Testing

struct UnreadableMigrationTests {
    @Test func aServerThatCannotReadTheRecordTakesNoWrite() async throws {
        let cluster: FakeCluster = .init()
        let fixture: APIFixture = .init(cluster: cluster)
        let empty: Registry = cluster.committed
        var registry: Registry = empty
        registry.load(Document(kind: "migration", name: "consul", body: Array("{".utf8), modifyIndex: 5))
        cluster.replace(registry)
        let logger: Logger = .init(label: "test", factory: { _ in SwiftLogNoOpLogHandler() })
        let migration: ServerMigration = .init(
            cluster: cluster, sealer: Sealer(.generate()), leads: { true }, logger: logger)
        let routes: RouteTable = .complete(agent: fixture.agent, snapshot: fixture.snapshot, migration: migration)
        let api: HTTPAPI = .init(cluster: cluster, routes: routes, relay: migration, logger: logger)
        func ask(_ method: String, _ target: String) async -> Reply {
            var request: PeerHTTPRequest = .init()
            (request.method, request.target) = (method, target)
            return Reply(await api.respond(to: request))
        }
        let running: Task<Void, Never> = Task { await migration.run() }
        defer { running.cancel() }
        for _ in 0..<1000 where cluster.waiterCount == 0 { try await Task.sleep(for: .milliseconds(10)) }

        let refused: [(String, String)] = [
            ("PUT", "/v1/kv/a"), ("GET", "/v1/kv/a"), ("GET", "/v1/operator/migration"),
            ("GET", "/v1/internal/migration/phase"),
        ]
        for (method, target) in refused {
            let reply: Reply = await ask(method, target)
            #expect(reply.short.hasPrefix("500 the record of the migration can't be read"), "\(target)")
        }
        #expect(cluster.proposals.isEmpty)
        let services: Reply = await ask("GET", "/v1/catalog/services")
        #expect(services.status == 200)

        cluster.replace(empty)
        let written: Reply = await ask("PUT", "/v1/kv/a")
        #expect(written.status == 200)
    }
}
