import Certificates
import Logging
import NIOCore
import NIOSSL
import SidecarProxy
import Testing
import Units

/// Three services on this machine, each with its own proxy. `web` and `batch` reach `api` through their own local ports.
private struct Neighbourhood {
    let mesh: FakeMesh
    let api: SidecarProxy
    let web: SidecarProxy
    let batch: SidecarProxy
    let program: any Channel
    /// The port at which the mesh reaches `api`.
    let apiPort: Int
    let webPort: Int
    let batchPort: Int

    init(rules: [String: Bool] = ["web": true, "batch": true]) async throws {
        self.mesh = try FakeMesh()
        let echo = try await startEcho()
        self.program = echo.channel
        self.apiPort = try await freePort()
        self.webPort = try await freePort()
        self.batchPort = try await freePort()
        for service in ["api", "web", "batch"] { try self.mesh.tellLeaf(service) }
        try self.mesh.tellRules("api", rules)
        self.mesh.tellChain("api", chain([("api", "")]))
        self.mesh.tellInstances("api", [self.apiPort])
        self.api = Self.proxy(self.mesh)
        self.web = Self.proxy(self.mesh)
        self.batch = Self.proxy(self.mesh)
        await self.api.apply(
            ProxyDefinition(
                service: "api", listen: .port(host: "127.0.0.1", self.apiPort),
                application: .port(host: "127.0.0.1", echo.port)))
        await self.web.apply(Self.upstream("web", self.webPort))
        await self.batch.apply(Self.upstream("batch", self.batchPort))
        for port in [self.apiPort, self.webPort, self.batchPort] { #expect(await Self.isOpen(port)) }
    }

    private static func proxy(_ mesh: FakeMesh) -> SidecarProxy {
        SidecarProxy(
            api: mesh, group: group, logger: Logger(label: "test", factory: { _ in SwiftLogNoOpLogHandler() }))
    }

    private static func upstream(_ service: String, _ port: Int) -> ProxyDefinition {
        ProxyDefinition(
            service: service, upstreams: [.init(service: "api", listen: .port(host: "127.0.0.1", port))])
    }

    static func isOpen(_ port: Int) async -> Bool {
        await eventually {
            guard let caller = try? await Caller(port: port) else { return false }
            try? await caller.channel.close().get()
            return true
        }
    }

    func end() async throws {
        for proxy in [self.api, self.web, self.batch] { await proxy.stop() }
        try await self.program.close().get()
    }
}

@Suite struct SidecarProxyTests {
    @Test func whatOneSideSaysTheOtherHearsToTheEndAndAnswers() async throws {
        let place = try await Neighbourhood()
        let caller = try await Caller(port: place.webPort)
        // This is more than all buffers between the two programs can hold.
        var said = ByteBuffer()
        for number in 0..<500_000 { said.writeInteger(UInt64(number)) }
        try await caller.say(said)
        try await caller.finish()
        #expect(await eventually { caller.ear.isOver })
        #expect(caller.ear.bytes == said)
        #expect(await eventually { await place.api.connections.inbound == 0 })
        #expect(await eventually { await place.web.connections.outbound == 0 })
        try await place.end()
    }

    @Test func withoutAnIntentionNotAByteGetsThrough() async throws {
        let place = try await Neighbourhood(rules: ["batch": true])
        #expect(try await Caller(port: place.webPort).ping() == false)
        #expect(try await Caller(port: place.batchPort).ping())
        try await place.end()
    }

    @Test func aChangeOfTheRulesEndsExactlyTheConnectionsThatItDenies() async throws {
        let place = try await Neighbourhood()
        let (web, batch) = (try await Caller(port: place.webPort), try await Caller(port: place.batchPort))
        #expect(try await web.ping())
        #expect(try await batch.ping())
        try place.mesh.tellRules("api", ["web": false, "batch": true])
        #expect(await eventually { web.ear.isOver })
        #expect(try await batch.ping())
        #expect(try await Caller(port: place.webPort).ping() == false)
        // The change back must work too.
        try place.mesh.tellRules("api", ["web": true, "batch": true])
        #expect(try await eventually { try await Caller(port: place.webPort).ping() })
        try await place.end()
    }

    @Test func newCertificatesAndAnotherRootCutNothing() async throws {
        let place = try await Neighbourhood()
        let standing = try await Caller(port: place.webPort)
        #expect(try await standing.ping())
        // In turn, the callee and the caller get a leaf under the new root before the other side knows that root.
        try place.mesh.rotate()
        try place.mesh.tellLeaf("api")
        #expect(try await Caller(port: place.webPort).ping())
        try place.mesh.tellLeaf("web")
        #expect(try await Caller(port: place.webPort).ping())
        #expect(try await Caller(port: place.batchPort).ping())
        #expect(try await standing.ping())
        try await place.end()
    }

    @Test func withoutItsAgentAProxyGoesOnAndThenHearsTheNews() async throws {
        let place = try await Neighbourhood()
        let standing = try await Caller(port: place.webPort)
        #expect(try await standing.ping())
        place.mesh.setAway(true)
        #expect(try await standing.ping())
        #expect(try await Caller(port: place.webPort).ping())
        try place.mesh.tellRules("api", ["web": false])
        place.mesh.setAway(false)
        #expect(await eventually { standing.ear.isOver })
        try await place.end()
    }

    @Test func anInstanceThatDoesNotAnswerIsPassedOver() async throws {
        let place = try await Neighbourhood()
        place.mesh.tellInstances("api", [try await freePort(), place.apiPort])
        for _ in 0..<4 { #expect(try await Caller(port: place.webPort).ping()) }
        place.mesh.tellInstances("api", [])
        #expect(try await eventually { try await !Caller(port: place.webPort).ping() })
        try await place.end()
    }

    @Test func whoeverHasTakenAServicesAddressIsNotSpokenTo() async throws {
        let place = try await Neighbourhood()
        // The program at the address of `api` now has a certificate for another name.
        try place.mesh.tellLeaf("api", as: "impostor")
        #expect(try await eventually { try await !Caller(port: place.webPort).ping() })
        try await place.end()
    }

    // MARK: - Unknown callers

    private func context(_ leaf: (chain: String, key: String, uri: String)?) throws -> NIOSSLContext {
        var client = TLSConfiguration.makeClientConfiguration()
        client.certificateVerification = .none
        if let leaf {
            client.certificateChain = try NIOSSLCertificate.fromPEMBytes(Array(leaf.chain.utf8)).map {
                .certificate($0)
            }
            client.privateKey = .privateKey(try NIOSSLPrivateKey(bytes: Array(leaf.key.utf8), format: .pem))
        }
        return try NIOSSLContext(configuration: client)
    }

    private func isLetIn(_ place: Neighbourhood, _ leaf: (chain: String, key: String, uri: String)?) async throws
        -> Bool
    {
        try await Caller(port: place.apiPort, tls: try self.context(leaf)).ping()
    }

    @Test func onlyAValidCertificateOfThisMeshOpensAProxy() async throws {
        let place = try await Neighbourhood()
        #expect(try await self.isLetIn(place, place.mesh.leaf("web")))
        #expect(try await self.isLetIn(place, nil) == false)
        let old = UnixSeconds.now().adding(seconds: -80 * UnixSeconds.hour)
        #expect(try await self.isLetIn(place, place.mesh.leaf("web", signedAt: old)) == false)
        #expect(try await self.isLetIn(place, FakeMesh().leaf("web")) == false)
        #expect(try await self.isLetIn(place, place.mesh.leaf("nobody")) == false)
        // Connections without TLS are never accepted.
        #expect(try await Caller(port: place.apiPort).ping() == false)
        try await place.end()
    }

    @Test func connectionsAreBounded() async throws {
        let place = try await Neighbourhood()
        await place.web.stop()
        let port = try await freePort()
        await place.web.apply(
            ProxyDefinition(
                service: "web", upstreams: [.init(service: "api", listen: .port(host: "127.0.0.1", port))],
                mostConnections: 2))
        #expect(await Neighbourhood.isOpen(port))
        // Connections are accepted in order, so no earlier one is still waiting after this one.
        let early = try await Caller(port: port)
        #expect(try await early.ping())
        try await early.channel.close().get()
        #expect(await eventually { await place.web.connections.outbound == 0 })
        let (first, second) = (try await Caller(port: port), try await Caller(port: port))
        #expect(try await first.ping())
        #expect(try await second.ping())
        #expect(try await Caller(port: port).ping() == false)
        try await first.channel.close().get()
        #expect(try await eventually { try await Caller(port: port).ping() })
        #expect(try await second.ping())
        try await place.end()
    }
}
