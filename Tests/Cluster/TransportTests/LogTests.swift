import Certificates
import Logging
import NIOConcurrencyHelpers
import Testing
import Transport

/// Nodes that can't connect retry many times a minute, but the log must report it only once.
@Suite(.oneAtATime) struct LogTests {
    /// Stores messages of level info and higher, with their reasons.
    private struct Keeper: LogHandler {
        let lines: NIOLockedValueBox<[String]>
        var logLevel = Logger.Level.info
        var metadata: Logger.Metadata = [:]

        subscript(metadataKey key: String) -> Logger.Metadata.Value? {
            get { self.metadata[key] }
            set { self.metadata[key] = newValue }
        }

        func log(event: LogEvent) {
            let reason = event.metadata?["reason"].map { ": \($0)" } ?? ""
            self.lines.withLockedValue { $0.append("\(event.message)\(reason)") }
        }
    }

    private let lines = NIOLockedValueBox<[String]>([])

    private var logger: Logger {
        let lines = self.lines
        return Logger(label: "test") { _ in Keeper(lines: lines) }
    }

    @Test func aConnectionThatIsMadeAnewAgainAndAgainIsNoNews() async throws {
        let cluster = try TestCluster()
        let server = try await TestServer(cluster)
        let client = try TestClient(cluster.credentials(.server, "server-2", 2), logger: self.logger)
        for _ in 0..<3 {
            _ = try await client.pool.connection(to: server.address).call(httpRequest(), timeout: .seconds(30))
            client.pool.close(server.address)
        }
        await server.stop()
        for _ in 0..<3 {
            _ = try await callFailure(client.pool.connection(to: server.address))
            client.pool.close(server.address)
        }
        client.pool.shutdown()
        #expect(
            self.lines.withLockedValue { $0 } == [
                "connected", "no connection: can't reach \(server.address): connection refused",
            ])
    }

    @Test func aNodeOfAnotherClusterIsToldOfOnceWithWhatItNeeds() async throws {
        let server = try await TestServer(TestCluster(), logger: self.logger)
        let client = try TestClient(TestCluster())
        for _ in 0..<3 {
            _ = try await callFailure(client.pool.connection(to: server.address))
            client.pool.close(server.address)
        }
        let lines = self.lines
        let text = "it belongs to another cluster and needs a new join token"
        try await eventually("the server's line") { lines.withLockedValue { $0.contains { $0.contains(text) } } }
        client.pool.shutdown()
        await server.stop()
        let told = lines.withLockedValue { $0 }
        #expect(told.count { $0.contains(text) } == 1)
        #expect(!told.contains { $0.contains(".cc:") }, "\(told)")
    }

    @Test func aTakenPortIsNamedWithTheFlagThatChoosesAnother() async throws {
        let cluster = try TestCluster()
        let server = try await TestServer(cluster)
        let error = await #expect(throws: TransportError.self) {
            try await PeerListener.start(
                address: "127.0.0.1", port: server.listener.port, security: server.security,
                local: LocalPeer(featureLevel: 3), handler: server.handler, group: group, logger: silent)
        }
        #expect(
            error?.description
                == "can't listen on \(server.address): address already in use; stop the program that uses it, "
                + "or choose another port (-server-port)")
        await server.stop()
    }
}
