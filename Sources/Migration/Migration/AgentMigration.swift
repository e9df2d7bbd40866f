import ClusterAPI
import ConsulImport
import ConsulRecords
import HTTPAPI
import JSON
import Protocol
import Synchronization
import Units

/// A client agent's part in a migration: it sends to its server what Consul must answer. It asks whether there is a migration
/// when it starts, and when the cluster begins another history, as it does with the first copy.
public final class AgentMigration: Relay {
    private let forwarder: any RequestForwarder
    private let isActive: Atomic<Bool>
    private let news: (stream: AsyncStream<Void>, continuation: AsyncStream<Void>.Continuation) =
        AsyncStream.makeStream(bufferingPolicy: .bufferingNewest(1))

    /// - Parameter isExpected: true on a machine that has moved.
    public init(cluster: any NodeAPI, forwarder: any RequestForwarder, isExpected: Bool) {
        self.forwarder = forwarder
        self.isActive = Atomic(isExpected)
        cluster.observeHistory { [news = self.news.continuation] in news.yield() }
        self.news.continuation.yield()
    }

    public func takes(_ route: Route) -> Bool { self.isActive.load(ordering: .relaxed) && RelayedRoute(route) != nil }

    public func answer(_ request: APIRequest, _ api: HTTPAPI) async throws(APIError) -> APIResponse? { nil }

    /// Runs until cancelled.
    /// - Parameter ended: is called when the servers say that Serai is the owner.
    public func run(ended: () async -> Void) async {
        for await _ in self.news.stream {
            repeat {
                let phase: MigrationPhase?
                do { phase = try await MigrationNews(from: self.forwarder).phase } catch { continue }
                self.isActive.store(phase != nil && phase != .finished, ordering: .relaxed)
                if phase == nil || phase == .finished {
                    await ended()
                    break
                }
            } while await pause(.seconds(5))
        }
    }
}

/// The servers' answer to a client agent that asks for the migration.
public struct MigrationNews: Sendable {
    /// Nil if the cluster has no migration.
    public private(set) var phase: MigrationPhase?
    /// True if Serai's catalog has the agent's node. Tokens, intentions and the CA are copied before the catalog.
    public private(set) var hasNode: Bool = false

    public init(from forwarder: any RequestForwarder) async throws {
        let answer: PeerHTTPResponse = try await forwarder.forward(
            MigrationPath.request("GET", MigrationPath.phase), timeout: .seconds(10))
        // Servers of older versions don't know the path.
        if answer.status == 404 { return }
        guard answer.status == 200 else { throw ConsulFailure(answer.text) }
        let json: JSONValue = try answer.json
        (self.phase, self.hasNode) = (MigrationPhase(rawValue: json.text("Phase")), json.text("Node") == "known")
    }
}
