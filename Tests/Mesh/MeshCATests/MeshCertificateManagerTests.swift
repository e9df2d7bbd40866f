import Certificates
import ClusterAPI
import FoundationEssentials
import Logging
import MeshCA
import Protocol
import Synchronization
import TestSupport
import Testing
import Units

/// The warnings of a log, each with its reason.
private final class Warnings: Sendable {
    struct Handler: LogHandler {
        let warnings: Warnings
        var metadata: Logger.Metadata = [:]
        var logLevel = Logger.Level.warning

        subscript(metadataKey key: String) -> Logger.Metadata.Value? {
            get { self.metadata[key] }
            set { self.metadata[key] = newValue }
        }

        func log(event: LogEvent) {
            self.warnings.lines.withLock { $0.append("\(event.message): \(event.metadata?["reason"] ?? "")") }
        }
    }

    let lines = Mutex<[String]>([])
    var all: [String] { self.lines.withLock { $0 } }
}

/// A server's CA that signs everything, a disk, and a clock that tests set.
private final class MeshWorld: MeshStore {
    private struct State {
        var authority: MeshAuthority
        var index: UInt64 = 10
        var now = UnixSeconds(1_700_000_000)
        /// How far the server's clock is ahead of the agent's, in seconds.
        var ahead: Int64 = 0
        var uptime: Nanoseconds = .zero
        var isDown = false
        var refusal: String?
        var signed: [String] = []
        var hosts: [String] = []
        var disk: [UInt8]?
        var tokens: [String] = []
        var gone: Set<String> = []
    }

    private let state: Mutex<State>
    let log = Warnings()

    init() throws {
        let secret = ClusterSecret.generate(now: UnixSeconds(1_700_000_000))
        self.state = Mutex(
            State(
                authority: try MeshAuthority(
                    clusterID: secret.clusterID, sealer: Sealer(secret), now: UnixSeconds(1_700_000_000))))
    }

    var signed: [String] { self.state.withLock { $0.signed } }
    /// The tokens of the requests that were signed.
    var tokens: [String] { self.state.withLock { $0.tokens } }
    var disk: [UInt8]? { self.state.withLock { $0.disk } }
    func setDown(_ isDown: Bool) { self.state.withLock { $0.isDown = isDown } }
    /// Sets the host names that the servers put into leaf certificates.
    func name(_ hosts: [String]) { self.state.withLock { $0.hosts = hosts } }
    func setServerAhead(hours: Int64) { self.state.withLock { $0.ahead = hours * UnixSeconds.hour } }
    func refuse(_ text: String?) { self.state.withLock { $0.refusal = text } }
    func pass(hours: Int64) { self.state.withLock { $0.now = $0.now.adding(seconds: hours * UnixSeconds.hour) } }
    /// Moves the clock of the deadlines.
    func passMinute() { self.state.withLock { $0.uptime = $0.uptime + .seconds(60) } }

    /// Gives the CA a new root.
    /// - Parameter step: 0 for a CA of another history, whose index may be the same.
    func rotate(step: UInt64 = 1) throws {
        try self.state.withLock { state in
            let isRotated = try state.authority.configure(
                MeshAuthoritySettings(), MeshAuthorityMaterial(privateKey: MeshKey().pem), at: state.index,
                now: state.now)
            try #require(isRotated)
            state.index += step
        }
    }

    func load() async throws -> [UInt8]? { self.disk }
    func save(_ bytes: [UInt8]) async throws { self.state.withLock { $0.disk = bytes } }

    func set(_ service: String, isRegistered: Bool) {
        self.state.withLock { $0.gone = isRegistered ? $0.gone.subtracting([service]) : $0.gone.union([service]) }
    }

    func manager(mostLeaves: Int = MeshCertificateManager.usualMostLeaves, hasGateway: Bool = false)
        -> MeshCertificateManager
    {
        // Pauses are short to make the tests fast. Deadlines use the real clock.
        let surroundings = ClusterSurroundings(
            now: { SystemClock.now() + self.state.withLock { $0.uptime } },
            pause: { _ in try await Task.sleep(for: .milliseconds(3)) }, random: { _ in 0 },
            executor: nil)
        return MeshCertificateManager(
            store: self,
            isRegistered: { name in !name.hasPrefix("stranger") && !self.state.withLock { $0.gone.contains(name) } },
            hasTerminatingGateway: { hasGateway }, clock: { self.state.withLock { $0.now } },
            surroundings: surroundings, mostLeaves: mostLeaves,
            logger: Logger(label: "test", factory: { _ in Warnings.Handler(warnings: self.log) }),
            servers: ForwardedMeshQuestions { request, _ throws(ClusterError) in try await self.answer(request) })
    }

    private func answer(_ request: PeerHTTPRequest) async throws(ClusterError) -> PeerHTTPResponse {
        var response = PeerHTTPResponse()
        response.status = 200
        if request.target.hasPrefix(NodePath.meshRoots.description) {
            response.body = .init(MeshWire.encode(try await self.roots(after: request.target)))
            return response
        }
        let result: Result<[UInt8], ClusterError> = self.state.withLock { state in
            if state.isDown { return .failure(.noServers) }
            if let refusal = state.refusal { return .failure(.refused(.denied, refusal)) }
            guard let wanted = MeshWire.decode(MeshSignRequest.self, request.body) else {
                return .failure(.refused(.invalid, "no request"))
            }
            let uri = "spiffe://\(state.authority.state.trustDomain)/ns/default/dc/dc1/svc/\(wanted.service)"
            guard
                let leaf = try? state.authority.issuer().sign(
                    csrDER: [UInt8](wanted.request), uri: uri, service: wanted.service, dnsNames: state.hosts,
                    now: state.now.adding(seconds: state.ahead))
            else { return .failure(.refused(.failed, "not signed")) }
            state.signed.append(wanted.service)
            state.tokens += request.headers.filter { $0.name == "X-Consul-Token" }.map(\.value)
            return .success(MeshWire.encode(MeshSignAnswer(leaf: leaf, identity: uri, index: state.index)))
        }
        response.body = .init(try result.get())
        return response
    }

    /// Waits like a server as long as the client has the newest roots.
    private func roots(after target: String) async throws(ClusterError) -> MeshRoots {
        while true {
            let (roots, isDown) = self.state.withLock { (try? $0.authority.state.roots(at: $0.index), $0.isDown) }
            guard !isDown, let roots else { throw .noServers }
            if !target.contains("index=\(roots.index)&") { return roots }
            do { try await Task.sleep(for: .milliseconds(3)) } catch { throw .shuttingDown }
        }
    }
}

@Suite struct MeshCertificateManagerTests {
    private let long = Nanoseconds.seconds(30)

    @Test func anotherCAWithTheSameIndexArrivesInANewHistory() async throws {
        let world: MeshWorld = try MeshWorld()
        let manager: MeshCertificateManager = world.manager()
        let before: MeshRoots = try await manager.roots(after: 0, timeout: self.long)
        try world.rotate(step: 0)
        await manager.startAnew()
        let after: MeshRoots = try await manager.roots(after: before.index, timeout: self.long)
        #expect(after.activeID != before.activeID && after.index != before.index)
        await manager.stop()
    }

    @Test func aLeafThatCameWhileTheClockWasAheadIsRenewedByItsOwnDates() async throws {
        let world = try MeshWorld()
        let manager = world.manager()
        world.pass(hours: 48)
        world.setServerAhead(hours: -48)
        let first = try await manager.leaf(of: "web", after: 0, timeout: self.long)
        world.setServerAhead(hours: 0)
        world.pass(hours: -48 + 55)
        #expect(try await manager.leaf(of: "web", after: first.index, timeout: self.long).notAfter > first.notAfter)
        await manager.stop()
    }

    @Test func aLeafThatIsNotValidYetDoesNotReplaceAValidOne() async throws {
        let world = try MeshWorld()
        let manager = world.manager()
        let first = try await manager.leaf(of: "web", after: 0, timeout: self.long)
        world.setServerAhead(hours: 48)
        world.pass(hours: 40)
        try await eventually("the agent asks again") { world.signed.count >= 3 }
        #expect(try await manager.leaf(of: "web", after: 0, timeout: self.long).serial == first.serial)
        world.setServerAhead(hours: 0)
        let next = try await manager.leaf(of: "web", after: first.index, timeout: self.long)
        #expect(next.notAfter == first.notAfter.adding(seconds: 40 * UnixSeconds.hour))
        await manager.stop()
    }

    @Test func aServiceGetsALeafWithItsNameAndTheRootsThatLeadToIt() async throws {
        let manager = try MeshWorld().manager()
        let leaf = try await manager.leaf(of: "Web", after: 0, timeout: self.long)
        let roots = try await manager.roots(after: 0, timeout: self.long)
        #expect(leaf.service == "web")
        #expect(leaf.identity == "spiffe://\(roots.trustDomain)/ns/default/dc/dc1/svc/web")
        #expect(leaf.privateKey.contains("PRIVATE KEY"))
        #expect(!"\(leaf)".contains("PRIVATE"))
        // A second request returns the same certificate.
        #expect(try await manager.leaf(of: "web", after: 0, timeout: self.long).serial == leaf.serial)
        #expect(await manager.isThere("web", after: 0))
        #expect(await manager.isThere("web", after: leaf.index) == false)
        #expect(try await manager.readyLeaf(of: "Web", token: "", after: 0)?.serial == leaf.serial)
        #expect(try await manager.readyLeaf(of: "web", token: "", after: leaf.index)?.serial == nil)
        #expect(try await manager.readyLeaf(of: "other", token: "", after: 0)?.serial == nil)
        #expect(await manager.certificates().map(\.kind) == [.root, .leaf])
        await manager.stop()
    }

    @Test func aServiceThatIsNotOfThisNodeIsRefusedWithoutAskingAServer() async throws {
        let world = try MeshWorld()
        let manager = world.manager()
        await #expect(throws: ClusterError.self) {
            try await manager.leaf(of: "stranger", after: 0, timeout: self.long)
        }
        #expect(world.signed.isEmpty)
    }

    @Test func whoWaitsGetsTheNextLeafWhenTheOldOneIsHalfThrough() async throws {
        let world = try MeshWorld()
        let manager = world.manager()
        let first = try await manager.leaf(of: "web", after: 0, timeout: self.long)
        async let next = manager.leaf(of: "web", after: first.index, timeout: self.long)
        world.pass(hours: 37)
        let renewed = try await next
        #expect(renewed.index > first.index)
        #expect(renewed.serial != first.serial)
        #expect(renewed.privateKey != first.privateKey)
        await manager.stop()
    }

    /// The first server may not know the gateway's host names yet.
    @Test func aLeafThatLacksWantedNamesIsRenewedUntilItHasThem() async throws {
        let world = try MeshWorld()
        let manager = world.manager()
        let first = try await manager.leaf(of: "edge", after: 0, timeout: self.long)
        await manager.want(["www.example.com"], inLeafOf: "edge")
        let second = try await manager.leaf(of: "edge", after: first.index, timeout: self.long)
        #expect(second.hostNames.isEmpty)
        world.name(["www.example.com"])
        world.pass(hours: 1)
        let third = try await manager.leaf(of: "edge", after: second.index, timeout: self.long)
        #expect(third.hostNames == ["www.example.com"])
        // The certificate has all names, so it is not renewed.
        await manager.want(["www.example.com"], inLeafOf: "edge")
        world.pass(hours: 1)
        #expect(
            try await manager.leaf(of: "edge", after: third.index, timeout: .milliseconds(50)).serial == third.serial)
        await manager.stop()
    }

    @Test func whenTheTimeIsOverTheOldLeafComesAgain() async throws {
        let manager = try MeshWorld().manager()
        let first = try await manager.leaf(of: "web", after: 0, timeout: self.long)
        let again = try await manager.leaf(of: "web", after: first.index, timeout: .milliseconds(20))
        #expect(again.serial == first.serial)
        await manager.stop()
    }

    @Test func anotherRootBringsNewLeavesUnderIt() async throws {
        let world = try MeshWorld()
        let manager = world.manager()
        let first = try await manager.leaf(of: "web", after: 0, timeout: self.long)
        let roots = try await manager.roots(after: 0, timeout: self.long)
        try world.rotate()
        let others = try await manager.roots(after: roots.index, timeout: self.long)
        #expect(others.roots.count == 2)
        #expect(others.activeID != roots.activeID)
        let next = try await manager.leaf(of: "web", after: first.index, timeout: self.long)
        // The leaf, its intermediate, and the certificate that connects the new root to the old one.
        #expect(next.certificateChain.split(separator: "BEGIN CERTIFICATE").count == 4)
        await manager.stop()
    }

    @Test func aRestartWithoutServersFindsLeafAndRootsOnDisk() async throws {
        let world = try MeshWorld()
        let before = world.manager()
        let leaf = try await before.leaf(of: "web", after: 0, timeout: self.long)
        let roots = try await before.roots(after: 0, timeout: self.long)
        await before.stop()
        world.setDown(true)
        let after = world.manager()
        await after.start()
        #expect(try await after.leaf(of: "web", after: 0, timeout: .milliseconds(50)).serial == leaf.serial)
        #expect(try await after.roots(after: 0, timeout: .milliseconds(50)) == roots)
        // An expired certificate is not returned.
        world.pass(hours: 73)
        await #expect(throws: ClusterError.noServers) {
            try await after.leaf(of: "web", after: 0, timeout: .milliseconds(50))
        }
        // Indexes increase across restarts, too.
        world.setDown(false)
        #expect(try await after.leaf(of: "web", after: 0, timeout: self.long).index > leaf.index)
        await after.stop()
    }

    @Test func whatIsNoSavedStateIsMadeAnew() async throws {
        let world = try MeshWorld()
        try await world.save(Array("junk".utf8))
        let manager = world.manager()
        await manager.start()
        #expect(try await manager.leaf(of: "web", after: 0, timeout: self.long).service == "web")
        await manager.stop()
    }

    @Test func aServerThatRefusesIsBelievedAfterSomeAttempts() async throws {
        let world = try MeshWorld()
        world.refuse("no service \"web\" is registered on node \"n1\"")
        let manager = world.manager()
        await #expect(
            throws: ClusterError.refused(.denied, "no service \"web\" is registered on node \"n1\"")
        ) {
            try await manager.leaf(of: "web", after: 0, timeout: self.long)
        }
        // A service that was just registered soon appears in the catalog.
        world.refuse(nil)
        #expect(try await manager.leaf(of: "web", after: 0, timeout: self.long).service == "web")
        await manager.stop()
    }

    @Test func leavesAreRenewedAgainAfterATimeWithoutAny() async throws {
        let world = try MeshWorld()
        world.refuse("not yet")
        let manager = world.manager()
        await #expect(throws: ClusterError.refused(.denied, "not yet")) {
            try await manager.leaf(of: "web", after: 0, timeout: self.long)
        }
        // The refusal removes the only entry, so the renewal task ends.
        try await Task.sleep(for: .milliseconds(100))
        world.refuse(nil)
        _ = try await manager.leaf(of: "web", after: 0, timeout: self.long)
        // The manager must renew the leaf by itself, without a request for it.
        let before = world.signed.count
        world.pass(hours: 37)
        for _ in 0..<3000 where world.signed.count == before { try await Task.sleep(for: .milliseconds(10)) }
        #expect(world.signed.count > before)
        await manager.stop()
    }

    @Test func beyondTheBoundTheLeafGoesThatNobodyAskedForTheLongest() async throws {
        let world = try MeshWorld()
        let manager = world.manager(mostLeaves: 2)
        for service in ["a", "b", "a", "c"] { _ = try await manager.leaf(of: service, after: 0, timeout: self.long) }
        #expect(world.signed == ["a", "b", "c"])
        #expect(await manager.isThere("a", after: 0))
        #expect(await manager.isThere("b", after: 0) == false)
        #expect(
            await manager.certificates().filter { $0.kind == .leaf }.map(\.name) == ["a", "c"])
        await manager.stop()
    }

    // MARK: - Services that are not registered

    @Test func aTokenGetsALeafThatIsRenewedWhileItsClientAsks() async throws {
        let world = try MeshWorld()
        let manager = world.manager()
        let first = try await manager.leaf(of: "stranger", token: "a", after: 0, timeout: self.long)
        world.pass(hours: 37)
        let second = try await manager.leaf(of: "stranger", token: "b", after: first.index, timeout: self.long)
        #expect(second.serial != first.serial)
        #expect(world.tokens == ["a", "b"])
        // A proxy needs a registration, even if the leaf is here.
        await #expect(throws: ClusterError.self) {
            try await manager.leaf(of: "stranger", after: 0, timeout: self.long)
        }
        world.pass(hours: 37)
        try await eventually("nobody asks, so the leaf is gone") { await !manager.isThere("stranger", after: 0) }
        #expect(world.signed.count == 2)
        await manager.stop()
    }

    @Test func suchLeavesHaveABoundAndNeverDisplaceThoseOfRegisteredServices() async throws {
        let manager = try MeshWorld().manager(mostLeaves: 4)
        for name in ["a", "b", "c"] { _ = try await manager.leaf(of: name, after: 0, timeout: self.long) }
        for number in 1...5 {
            _ = try await manager.leaf(of: "stranger\(number)", token: "t", after: 0, timeout: self.long)
        }
        #expect(await manager.certificates().filter { $0.kind == .leaf }.map(\.name) == ["a", "b", "c", "stranger5"])
        _ = try await manager.leaf(of: "d", after: 0, timeout: self.long)
        let error = await #expect(throws: ClusterError.self) {
            try await manager.leaf(of: "stranger6", token: "t", after: 0, timeout: self.long)
        }
        guard case .refused(let kind, _)? = error else { throw CancellationError() }
        #expect(kind.status == 429)
        #expect(await manager.certificates().filter { $0.kind == .leaf }.map(\.name) == ["a", "b", "c", "d"])
        await manager.stop()
    }

    @Test(arguments: [4, 32])
    func theLeavesOfServicesThatHaveLeftGiveWayFirst(mostLeaves: Int) async throws {
        let world = try MeshWorld()
        let manager = world.manager(mostLeaves: mostLeaves)
        let first = try await manager.leaf(of: "stays", after: 0, timeout: self.long)
        for number in 1...70 {
            _ = try await manager.leaf(of: "job-\(number)", after: 0, timeout: self.long)
            world.set("job-\(number)", isRegistered: false)
        }
        #expect(try await manager.leaf(of: "stays", after: 0, timeout: self.long).serial == first.serial)
        // A service that comes back soon needs no server.
        world.set("job-70", isRegistered: true)
        _ = try await manager.leaf(of: "job-70", after: 0, timeout: self.long)
        #expect(world.signed.count == 71)
        await manager.stop()
        let later = world.manager()
        await later.start()
        let saved = await later.certificates().filter { $0.kind == .leaf }.map(\.name)
        #expect(saved.contains("stays") && saved.contains("job-70") && saved.count <= 12)
        await later.stop()
    }

    @Test(arguments: [false, true])
    func theLeafOfAServiceThatHasLeftLeavesTheFileWithinAMinute(hasGateway: Bool) async throws {
        let world = try MeshWorld()
        let manager = world.manager(hasGateway: hasGateway)
        let staying: String = hasGateway ? "stranger" : "stays"
        for name in [staying, "job"] { _ = try await manager.leaf(of: name, after: 0, timeout: self.long) }
        let isSaved = { (name: String) in String(decoding: world.disk ?? [], as: UTF8.self).contains("\"\(name)\"") }
        try await eventually("the leaf is saved") { isSaved("job") }
        world.set("job", isRegistered: false)
        try await eventually("the leaf is no longer saved") {
            world.passMinute()
            return !isSaved("job")
        }
        #expect(isSaved(staying))
        await manager.stop()
    }

    @Test func onlyTheLeavesThatATerminatingGatewayStillAsksForAreRenewed() async throws {
        let world = try MeshWorld()
        let manager = world.manager(hasGateway: true)
        _ = try await manager.leaf(of: "stranger-gone", after: 0, timeout: self.long)
        let first = try await manager.leaf(of: "stranger", after: 0, timeout: self.long)
        async let next = manager.leaf(of: "stranger", after: first.index, timeout: self.long)
        world.pass(hours: 37)
        #expect(try await next.serial != first.serial)
        try await eventually("the other leaf is gone") { await !manager.isThere("stranger-gone", after: 0) }
        #expect(world.signed.count { $0 == "stranger-gone" } == 1)
        await manager.stop()
    }

    @Test func hundredsOfRegisteredServicesKeepTheirLeaves() async throws {
        let world = try MeshWorld()
        let manager = world.manager()
        for number in 1...520 { _ = try await manager.leaf(of: "service-\(number)", after: 0, timeout: self.long) }
        #expect(await manager.isThere("service-1", after: 0))
        await manager.stop()
    }

    @Test func aClientThatAsksBeforeTheStartGetsTheSavedLeaf() async throws {
        let world = try MeshWorld()
        let earlier = world.manager()
        let saved = try await earlier.leaf(of: "web", after: 0, timeout: self.long)
        await earlier.stop()
        world.setDown(true)
        let manager = world.manager()
        async let early = manager.leaf(of: "web", token: "t", after: 0, timeout: self.long)
        try await Task.sleep(for: .milliseconds(50))
        await manager.start()
        #expect(try await early.serial == saved.serial)
        await manager.stop()
    }

    @Test func aLeafThatCantBeHadIsOneWarningHoweverOftenAClientAsks() async throws {
        let world = try MeshWorld()
        world.refuse("ACL not found")
        let manager = world.manager()
        for _ in 0..<2 {
            await #expect(throws: ClusterError.refused(.denied, "ACL not found")) {
                try await manager.leaf(of: "stranger", token: "t", after: 0, timeout: self.long)
            }
        }
        #expect(world.log.all == ["a service gets no mesh certificate, so it can't call or be called: ACL not found"])
        await manager.stop()
    }
}
