import APIFixtures
import AllRoutes
import Authentication
import ClusterAPI
import FakeServer
import FoundationEssentials
import HTTPAPI
import LocalAgent
import Logging
import Protocol
import Registry
import Synchronization
import Units

/// The API of a node with access control and a real local agent. Its checks never run.
struct AgentFixture {
    let access = AccessFixture()
    let root: String
    let agent: LocalAgent
    let link: Link
    private let api: HTTPAPI

    /// Admits the agent's writes as a server does.
    final class Link: FakeNode, CatalogReader {
        struct Write {
            var token: String
            var before: Registry
            var after: Registry
        }

        let cluster: FakeCluster
        private let callers: any CallerDirectory
        private let isServer: Bool
        private let writes = Mutex<[Write]>([])

        init(_ fixture: APIFixture, isServer: Bool) {
            (self.cluster, self.callers, self.isServer) = (fixture.cluster, fixture.callers, isServer)
        }

        var identity: LocalIdentity { self.cluster.identity }
        var answerer: ClusterAnswerer { self.cluster.answerer }
        var registry: Registry { self.cluster.currentView?.registry ?? Registry() }

        /// Those since the last call.
        func takeWrites() -> [Write] {
            self.writes.withLock { writes in
                defer { writes = [] }
                return writes
            }
        }

        func propose(_ command: LogCommand, identity: String, timeout: Nanoseconds) async throws(ClusterError)
            -> LogResult
        {
            try await self.propose(command, identity: identity, token: "", timeout: timeout)
        }

        func propose(
            _ command: LogCommand, identity: String, token: String, timeout: Nanoseconds
        ) async throws(ClusterError) -> LogResult {
            do throws(CallerFailure) {
                try await self.callers.admit(command, token: token, to: self.cluster, ofServer: self.isServer)
            } catch {
                throw .refused(.denied, "\(error)")
            }
            let before = self.registry
            let result = self.cluster.apply(command)
            let write = Write(token: token, before: before, after: self.registry)
            self.writes.withLock { $0.append(write) }
            return result
        }

        func view(of topic: ViewTopic, timeout: Nanoseconds) async throws(ClusterError) -> TopicView {
            try await self.cluster.view(of: topic, timeout: timeout)
        }

        func waitForChange(of topic: ViewTopic, after index: LogIndex, timeout: Nanoseconds) async throws(ClusterError)
        {
            try await self.cluster.waitForChange(of: topic, after: index, timeout: timeout)
        }

        func node(_ name: String) async throws -> CatalogNode? { CatalogNode(name, in: self.registry) }
    }

    private struct Surroundings: LocalStateStore, ProcessControlAPI {
        func load() async throws -> [StoredRow] { [] }
        func apply(_ changes: [StoredChange]) async throws {}
        func renew(check id: String, _ renewal: StoredRenewal) {}
        func members(wide: Bool) async -> [Member] { [] }
        func description(outOfSync: Int) async -> AgentDescription {
            AgentDescription(version: "", revision: "", buildDate: "")
        }
        func metricsOfNode() async -> [Metric] { [] }
        func join(_ address: String) async throws(LocalAgentError) {}
        func leave() async throws(LocalAgentError) {}
        func forceLeave(_ name: String, prune: Bool) async throws(LocalAgentError) {}
        func reload() async throws(LocalAgentError) -> ReloadOutcome { ReloadOutcome() }
    }

    init(isServer: Bool = false) async throws {
        let fixture = self.access.fixture
        let logger = Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }
        var settings = LocalAgentSettings(
            nodeName: "s1", nodeUUID: fixture.cluster.identity.nodeUUID, datacenter: "dc1", address: "10.0.0.1",
            seed: 1,
            wallClock: { 0 })
        // Only requests make the agent write, and each waits for the catalog.
        (settings.syncInterval, settings.failedSyncInterval) = (.seconds(3600), .seconds(3600))
        (settings.catalogWait, settings.confirmationLimit, settings.lateWriteLimit) = (
            .seconds(60), .seconds(60), .zero
        )
        self.link = Link(fixture, isServer: isServer)
        self.agent = LocalAgent(
            settings: settings, cluster: self.link, catalog: self.link, store: Surroundings(),
            process: Surroundings(),
            logger: logger)
        self.api = HTTPAPI(
            cluster: fixture.cluster, routes: .complete(agent: self.agent, snapshot: fixture.snapshot),
            callers: fixture.callers,
            logger: logger)
        self.root = await self.access.bootstrap()
        try await self.agent.start(holdsChecks: true)
        // Each of these waits until the catalog has the node.
        for enabled in [true, false] { try await self.agent.request(.maintainNode(enabled: enabled, reason: "")) }
        _ = self.link.takeWrites()
    }

    func token(_ rules: String) async -> String { await self.access.token(rules, by: self.root) }

    func ask(_ method: String, _ target: String, _ body: String = "", as token: String) async -> Reply {
        var request = PeerHTTPRequest()
        (request.method, request.target, request.body) = (method, "/v1/" + target, .init(body.utf8))
        request.headers = [PeerHeader("X-Consul-Token", token)]
        return Reply(await self.api.respond(to: request))
    }

    func put(_ target: String, _ body: String = "", as token: String) async -> Reply {
        await self.ask("PUT", target, body, as: token)
    }
}
