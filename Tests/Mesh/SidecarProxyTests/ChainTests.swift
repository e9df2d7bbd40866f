import Logging
import NIOCore
import NIOPosix
import SidecarProxy
import Synchronization
import Testing

/// Several services with a proxy each, and `web`, whose upstream is `api`.
private struct Chained {
    let mesh: FakeMesh
    let notes = Notes()
    let web: SidecarProxy
    let port: Int
    let proxies: [String: (proxy: SidecarProxy, port: Int)]
    private let program: (channel: any Channel, port: Int)

    init(_ services: [String]) async throws {
        self.mesh = try FakeMesh()
        self.program = try await startEcho()
        self.port = try await freePort()
        let notes = self.notes
        self.web = SidecarProxy(api: self.mesh, group: group, logger: Logger(label: "web") { _ in notes })
        var proxies: [String: (proxy: SidecarProxy, port: Int)] = [:]
        for service in services {
            let port = try await freePort()
            let proxy = SidecarProxy(
                api: self.mesh, group: group, logger: Logger(label: service) { _ in SwiftLogNoOpLogHandler() })
            try self.mesh.tellLeaf(service)
            try self.mesh.tellRules(service, ["web": true])
            self.mesh.tellInstances(service, [port])
            await proxy.apply(
                ProxyDefinition(
                    service: service, listen: .port(host: "127.0.0.1", port),
                    application: .port(host: "127.0.0.1", self.program.port)))
            proxies[service] = (proxy, port)
            #expect(await Self.isOpen(port))
        }
        self.proxies = proxies
        try self.mesh.tellLeaf("web")
    }

    /// After the chain and the instances are told.
    func begin() async {
        await self.web.apply(
            ProxyDefinition(
                service: "web", upstreams: [.init(service: "api", listen: .port(host: "127.0.0.1", self.port))]))
        #expect(await Self.isOpen(self.port))
        await self.isIdle()
    }

    private static func isOpen(_ port: Int) async -> Bool {
        await eventually {
            guard let caller = try? await Caller(port: port) else { return false }
            try? await caller.channel.close().get()
            return true
        }
    }

    private func isIdle() async {
        for (proxy, _) in self.proxies.values { #expect(await eventually { await proxy.connections.inbound == 0 }) }
    }

    func port(of service: String) throws -> Int { try #require(self.proxies[service]).port }

    /// The service that answers a new connection. Nil if none does.
    func reached() async throws -> String? {
        let caller = try await Caller(port: self.port)
        guard try await caller.ping() else { return nil }
        var found: [String] = []
        for (name, one) in self.proxies where await one.proxy.connections.inbound > 0 { found.append(name) }
        try? await caller.channel.close().get()
        await self.isIdle()
        #expect(found.count == 1)
        return found.first
    }

    func end() async throws {
        await self.web.stop()
        for (proxy, _) in self.proxies.values { await proxy.stop() }
        try await self.program.channel.close().get()
    }
}

/// Keeps the messages of a log.
private struct Notes: LogHandler {
    private final class Lines: Sendable { let all = Mutex<[String]>([]) }
    private let lines = Lines()
    var metadata = Logger.Metadata()
    var logLevel = Logger.Level.info
    var all: [String] { self.lines.all.withLock { $0 } }

    subscript(metadataKey key: String) -> Logger.Metadata.Value? {
        get { self.metadata[key] }
        set { self.metadata[key] = newValue }
    }

    func log(event: LogEvent) { self.lines.all.withLock { $0.append("\(event.message)") } }
}

/// The answer of `/v1/discovery-chain/api` with one resolver. The service `far` is in another datacenter.
func chain(
    _ targets: [(service: String, filter: String)], timeout: String = "5s", onlyPassing: Bool = false
) -> String {
    let places = targets.enumerated().map { place, target in
        """
        "t\(place)":{"ID":"t\(place)","Service":"\(target.service)","MeshGateway":{},
        "Datacenter":"\(target.service == "far" ? "dc2" : "dc1")",
        "Subset":{"Filter":"\(target.filter)","OnlyPassing":\(onlyPassing)},"ConnectTimeout":"\(timeout)"}
        """
    }
    let failover = (1..<max(targets.count, 1)).map { #""t\#($0)""# }.joined(separator: ",")
    return """
        {"Chain":{"ServiceName":"api","Datacenter":"dc1","Protocol":"tcp","StartNode":"r",
        "Nodes":{"r":{"Type":"resolver","Name":"r","Resolver":{"ConnectTimeout":"5s","Target":"t0",
        "Failover":{"Targets":[\(failover)]}}}},"Targets":{\(places.joined(separator: ","))}}}
        """
}

@Suite struct ChainTests {
    @Test func aSilentDatacenterHoldsUpNoOtherTarget() async throws {
        let place = try await Chained(["api"])
        place.mesh.hold("/v1/health/connect/far")
        place.mesh.tellChain("api", chain([("far", ""), ("api", "")]))
        await place.begin()
        #expect(try await place.reached() == "api")
        try await place.end()
    }

    @Test func refusedReportsOfCallsAreOneWarning() async throws {
        let place = try await Chained(["api"])
        place.mesh.refuseCalls()
        place.mesh.tellChain("api", chain([("api", "")]))
        await place.begin()
        #expect(try await place.reached() == "api")
        let warning = "the agent refuses this proxy's reports: the record of calls lacks them"
        #expect(await eventually { place.notes.all.contains(warning) })
        try await place.end()
        #expect(place.notes.all.count { $0 == warning } == 1)
    }

    @Test func aTargetInAnotherDatacenterNeedsACertificateFromThere() async throws {
        let place = try await Chained(["far"])
        place.mesh.tellChain("api", chain([("far", "")]))
        await place.begin()
        #expect(try await place.reached() == nil)
        try await place.end()
    }

    @Test func aRedirectLeadsToTheOtherServiceAndExpectsItsCertificate() async throws {
        let place = try await Chained(["api", "billing"])
        place.mesh.tellChain("api", chain([("billing", "")]))
        await place.begin()
        #expect(try await place.reached() == "billing")
        // At the address of `billing` answers `api`, the service that was asked for.
        place.mesh.tellInstances("billing", [try place.port(of: "api")])
        #expect(try await eventually { try await place.reached() == nil })
        // Without the redirect, the same address is right.
        place.mesh.tellChain("api", chain([("api", "")]))
        #expect(try await eventually { try await place.reached() == "api" })
        try await place.end()
    }

    @Test func aSubsetHasTheInstancesThatFitItsFilter() async throws {
        let place = try await Chained(["api", "billing"])
        let port = try place.port(of: "api")
        place.mesh.tellInstances("api", [], filter: "Service.Meta.version == v1")
        place.mesh.tellChain("api", chain([("api", "Service.Meta.version == v1")]))
        await place.begin()
        #expect(try await place.reached() == nil)
        place.mesh.tellInstances("api", [port], filter: "Service.Meta.version == v1")
        #expect(try await eventually { try await place.reached() == "api" })
        try await place.end()
    }

    @Test func failoverLastsAsLongAsTheFirstTargetHasNoHealthyInstance() async throws {
        let place = try await Chained(["api", "spare", "last"])
        place.mesh.tellChain("api", chain([("api", ""), ("spare", ""), ("last", "")]))
        await place.begin()
        #expect(try await place.reached() == "api")
        let port = try place.port(of: "api")
        place.mesh.tellInstances("api", [port], status: "critical")
        #expect(try await eventually { try await place.reached() == "spare" })
        place.mesh.tellInstances("spare", [])
        #expect(try await eventually { try await place.reached() == "last" })
        // A warning is no failure.
        place.mesh.tellInstances("api", [port], status: "warning")
        #expect(try await eventually { try await place.reached() == "api" })
        #expect(place.notes.all.contains("a service has no healthy instance: new connections go to its failover"))
        #expect(place.notes.all.last == "failover has ended: the service is healthy again")
        try await place.end()
    }

    @Test func withOnlyPassingAWarningBeginsFailover() async throws {
        let place = try await Chained(["api", "spare"])
        place.mesh.tellInstances("api", [try place.port(of: "api")], status: "warning")
        place.mesh.tellChain("api", chain([("api", ""), ("spare", "")], onlyPassing: true))
        await place.begin()
        #expect(try await place.reached() == "spare")
        try await place.end()
    }

    @Test func untilAChecksResultArrivesAnUnreachableTargetIsPassedOver() async throws {
        let place = try await Chained(["api", "spare"])
        place.mesh.tellInstances("api", [try await freePort()])
        place.mesh.tellChain("api", chain([("api", ""), ("spare", "")]))
        await place.begin()
        #expect(try await place.reached() == "spare")
        try await place.end()
    }

    @Test func theConnectTimeoutEndsAHandshakeInTime() async throws {
        let place = try await Chained(["api", "spare"])
        // Accepts connections and never answers.
        let silent = try await ServerBootstrap(group: group).bind(host: "127.0.0.1", port: 0).get()
        place.mesh.tellInstances("api", [try #require(silent.localAddress?.port)])
        place.mesh.tellChain("api", chain([("api", ""), ("spare", "")], timeout: "100ms"))
        await place.begin()
        let began = ContinuousClock.now
        #expect(try await place.reached() == "spare")
        #expect(ContinuousClock.now - began < .seconds(4))
        try await silent.close().get()
        try await place.end()
    }

    @Test func aNewChainWaitsForItsInstances() async throws {
        let place = try await Chained(["api", "billing"])
        place.mesh.tellChain("api", chain([("api", "")]))
        await place.begin()
        let port = try place.port(of: "billing")
        place.mesh.hold("/v1/health/connect/billing")
        place.mesh.tellChain("api", chain([("billing", "")]))
        for _ in 0..<10 { #expect(try await place.reached() == "api") }
        place.mesh.tellInstances("billing", [port])
        #expect(try await eventually { try await place.reached() == "billing" })
        try await place.end()
    }

    @Test func aFilterThatTheAgentRefusesHoldsNothingUp() async throws {
        let place = try await Chained(["api", "spare"])
        // The agent has no answer for this question.
        place.mesh.tellChain("api", chain([("api", "nonsense"), ("spare", "")]))
        await place.begin()
        #expect(try await place.reached() == "spare")
        try await place.end()
    }

    @Test func withRoutesOrSplitsConnectionsFollowTheResolverAndThisIsSaidOnce() async throws {
        let place = try await Chained(["api", "billing"])
        let whole = """
            {"Chain":{"ServiceName":"api","Datacenter":"dc1","Protocol":"http","StartNode":"s","Targets":{},
            "Nodes":{"s":{"Type":"splitter","Name":"s","Splits":[{"Weight":100,"NextNode":"r"}]}}}}
            """
        place.mesh.tellChain("api", whole, connections: chain([("api", "")]))
        await place.begin()
        #expect(try await place.reached() == "api")
        place.mesh.tellChain("api", whole, connections: chain([("billing", "")]))
        #expect(try await eventually { try await place.reached() == "billing" })
        let wanted = "this proxy ignores the routes and splits of a service, because they need Envoy"
        #expect(place.notes.all.count { $0 == wanted } == 1)
        try await place.end()
    }
}
