import APIModel
import AccessPolicy
import AgentLink
import Authentication
import ClusterAPI
import FoundationEssentials
import Glibc
import LocalAgent
import Logging
import NIOCore
import NIOPosix
import Protocol
import Registry
import Synchronization
import Units

/// Assigns services to agents. Each service has 17 instances and 10 followers. `Benchmarks/agents --real` does the same.
struct Layout: Sendable {
    let agents: Int

    static let instances: Int = 17
    static let views: Int = 10

    func service(_ place: Int, of agent: Int) -> Int { (agent + place) % self.agents }
    func followed(by agent: Int) -> [Int] { (1...Self.views).map { (agent + 3 * $0) % self.agents } }
    func followers(of service: Int) -> [Int] {
        (1...Self.views).map { (service + 3 * (self.agents - $0)) % self.agents }
    }

    func secret(_ place: Int, of agent: Int) -> String {
        let digits: String = .init(agent * 100 + place)
        return "00000000-0000-4000-8000-1" + String(repeating: "0", count: 11 - digits.count) + digits
    }
}

/// A client agent without listeners and disk. Its link, its views, its rights and its sync are the product's.
final class FleetAgent: Sendable {
    /// Of all agents, during their start.
    static let repeatedRequests: Atomic<Int> = Atomic(0)

    let number: Int
    let link: AgentLink
    let local: LocalAgent
    let callers: AgentCallers
    private let layout: Layout
    private let uses: AccessUses

    init(_ number: Int, _ layout: Layout, servers: [String], joinToken: String, logger: Logger) {
        let (name, address): (String, String) = ("fleet-\(number)", "10.1.\(number / 250).\(number % 250 + 1)")
        var settings: AgentLinkSettings = .init(
            dataDirectory: "", nodeName: name, advertiseAddress: address, join: servers
        ) { reason in
            print("\(name): \(reason)")
            exit(1)
        }
        settings.joinToken = Secret(joinToken)
        settings.beforeSearch = { await SearchQueue.shared.wait() }
        let link: AgentLink = AgentLink.startInMemory(
            settings, group: MultiThreadedEventLoopGroup.singleton.next(), logger: logger)
        var own: LocalAgentSettings = .init(
            nodeName: name, nodeUUID: link.identity.nodeUUID, datacenter: settings.datacenter, address: address,
            seed: UInt64(number), wallClock: { SystemClock.wallTime() })
        // These timers send nothing here, but thousands of them would take a processor.
        (own.reapInterval, own.outputInterval) = (.seconds(30), .seconds(30))
        var access: AccessSettings = .init()
        (access.isEnabled, access.defaultPolicy) = (true, .deny)
        let callers: AgentCallers = .init(
            forwarder: link, node: name, settings: access, slots: own.slots, clock: { SystemClock.wallTime() })
        link.observe { callers.handle($0) }
        let parts: Parts = .init(link: link)
        self.local = LocalAgent(
            settings: own, cluster: link, catalog: parts, store: parts, process: parts, logger: logger)
        (self.number, self.layout, self.link, self.callers) = (number, layout, link, callers)
        self.uses = AccessUses(node: name)
    }

    /// Returns when the catalog has the agent's instances.
    func start(as manager: String) async throws {
        while self.link.serverInUse.isEmpty { try await Task.sleep(for: .milliseconds(20)) }
        try await self.local.start(holdsChecks: true)
        try await withThrowingDiscardingTaskGroup { group in
            for place in 0..<Layout.instances {
                group.addTask {
                    let secret: String = self.layout.secret(place, of: self.number)
                    let name: String = "s\(self.layout.service(place, of: self.number))"
                    let body: String = #"{"SecretID":"\#(secret)","ServiceIdentities":[{"ServiceName":"\#(name)"}]}"#
                    try await Self.patiently { _ = try await self.ask("PUT", "/v1/acl/token", body, token: manager) }
                    try await Self.patiently { _ = try await self.callers.find(secret) }
                }
            }
        }
        // With one token they need few writes, and the catalog is the same.
        try await withThrowingDiscardingTaskGroup { group in
            for place in 0..<Layout.instances {
                let name: String = "s\(self.layout.service(place, of: self.number))"
                group.addTask { try await self.register(name, id: name, token: manager) }
            }
        }
        Task { await self.callers.follow() }
    }

    /// The start fills all processors, so a request may miss its deadline. A real client would wait, and repeat it.
    private static func patiently(_ request: () async throws -> Void) async throws {
        for seconds in [1, 2, 4, 8, 16, 32] {
            do { return try await request() } catch {
                if Self.repeatedRequests.add(1, ordering: .relaxed).oldValue < 10 {
                    Fleet.say("repeated: \(error)", to: 2)
                }
            }
            try await Task.sleep(for: .seconds(seconds))
        }
        try await request()
    }

    func register(_ name: String, id: String, token: String) async throws {
        var (service, check): (ServiceDefinition, CheckDefinition) = (ServiceDefinition(), CheckDefinition())
        (check.ttl, check.status) = (.seconds(86_400), "passing")
        (service.id, service.name, service.port, service.checks, service.token) = (id, name, 8080, [check], token)
        try await self.local.request(.putService(service, replacesChecks: true, configured: false))
    }

    func view(_ service: String) async throws -> ReadView {
        try await self.link.view(of: .service(named: service), timeout: .seconds(10)).view
    }

    /// Asks as a view does, but drops the rows: a thousand copies of a large service would take all processors. Returns after
    /// the first answer, and goes on in the background.
    func followWithoutRows(_ service: String) async throws {
        @Sendable func next(after known: PeerViewAnswer?) async throws -> PeerViewAnswer? {
            var request: PeerRequest = .init()
            let topic: ViewTopic = .service(named: service)
            (request.view.kind, request.view.key) = (topic.kind, .init(topic.key))
            if let known {
                (request.view.digest, request.view.index) = (known.digest, known.index)
                (request.view.applied, request.view.waitMs) = (known.applied, 600_000)
            }
            var response: PeerResponse = try await self.link.call(
                request, at: self.link.serverInUse, timeout: .seconds(610))
            guard response.error.isEmpty else { throw ClusterError.refused(.failed, response.error) }
            if response.view.difference.isEmpty { return known }
            response.view.difference = .init()
            return response.view
        }
        let first: PeerViewAnswer? = try await next(after: nil)
        // It ends with its connection.
        Task {
            var known: PeerViewAnswer? = first
            while true { known = try await next(after: known) }
        }
    }

    /// A real agent does this at intervals: it uses the tokens of its services, and reports that. Its clients use the views.
    func work() async {
        for service in self.layout.followed(by: self.number) { _ = try? await self.view("s\(service)") }
        for place in 0..<Layout.instances {
            guard let caller = try? await self.callers.find(self.layout.secret(place, of: self.number)) else {
                continue
            }
            self.uses.note(
                .write(.service, "s\(self.layout.service(place, of: self.number))"), by: caller, .registration)
        }
        _ = await self.link.send(.accessUses(self.uses.collect(at: SystemClock.wallTime() / 1_000_000_000)))
    }

    func ask(_ method: String, _ path: String, _ body: String, token: String = "") async throws -> [UInt8] {
        var request: PeerHTTPRequest = .init()
        (request.method, request.target, request.body) = (method, path, .init(body.utf8))
        request.headers = token.isEmpty ? [] : [PeerHeader("X-Consul-Token", token)]
        let answer: PeerHTTPResponse = try await self.link.forward(request, retry: .numbered, timeout: .seconds(60))
        guard answer.status == 200 else {
            throw ClusterError.refused(FailureKind(status: answer.status), String(decoding: answer.body, as: UTF8.self))
        }
        return Array(answer.body)
    }
}

/// The surroundings of the local agent.
private struct Parts: CatalogReader, LocalStateStore, ProcessControlAPI {
    let link: AgentLink

    func node(_ name: String) async throws -> CatalogNode? {
        CatalogNode(try await self.link.nodeCatalog(name), intervalFactor: self.link.intervalFactor)
    }

    func load() -> [StoredRow] { [] }
    func apply(_ changes: [StoredChange]) {}
    func renew(check id: String, _ renewal: StoredRenewal) {}

    func members(wide: Bool) -> [Member] { [] }
    func description(outOfSync: Int) -> AgentDescription { AgentDescription(version: "", revision: "", buildDate: "") }
    func metricsOfNode() -> [Metric] { [] }
    func join(_ address: String) {}
    func leave() {}
    func forceLeave(_ name: String, prune: Bool) {}
    func reload() -> ReloadOutcome { ReloadOutcome() }
}
