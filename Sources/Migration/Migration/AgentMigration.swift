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
    /// - Parameter ended: is called each time the servers say that Serai is the owner.
    public func run(ended: () async -> Void) async {
        for await _ in self.news.stream {
            repeat {
                let news: MigrationNews
                do { news = try await MigrationNews(from: self.forwarder) } catch { continue }
                let isOver: Bool = news.phase == nil || news.phase == .finished
                self.isActive.store(!isOver || news.isFederated, ordering: .relaxed)
                if isOver { await ended() }
                if isOver, !news.isFederated { break }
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
    /// True while the catalog counts the node as one of Serai's.
    public private(set) var hasLease: Bool = false
    /// True once the tokens, the intentions and the CA are copied.
    public private(set) var hasCopy: Bool = false
    /// True if the copy became the owner because Consul was lost.
    public private(set) var isConsulLost: Bool = false
    /// False if Serai certainly sends no requests to a server of Consul with the agent's name.
    public private(set) var isFollowed: Bool = true
    /// True while a write for another datacenter may reach a Consul.
    private(set) var isFederated: Bool = false
    /// Why a moved machine would lose another datacenter; "" if it would not. It needs `asksOthers`.
    public private(set) var obstacle: String = ""

    public init(from forwarder: any RequestForwarder, asksOthers: Bool = false) async throws {
        let answer: PeerHTTPResponse = try await forwarder.forward(
            MigrationPath.request("GET", MigrationPath.phase, asksOthers ? "?others" : ""), timeout: .seconds(10))
        guard answer.status == 200 else { throw ConsulFailure(answer.text) }
        let json: JSONValue = try answer.json
        (self.phase, self.hasNode) = (MigrationPhase(rawValue: json.text("Phase")), json.text("Node") == "known")
        self.hasLease = json.text("Lease") == "yes"
        self.hasCopy = json.text("Copy") == "made"
        self.isConsulLost = json.text("Copy") == "promoted"
        self.isFollowed = json.text("Followed") != "no"
        self.isFederated = !json.text("Primary").isEmpty
        self.obstacle = json.text("Obstacle")
    }
}
