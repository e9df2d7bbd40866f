import AccessPolicy
import Audit
import Authentication
import Certificates
import ClusterAPI
import Foundation
import Glibc
import Leases
import Logging
import NIOCore
import NIOPosix
import NodeParts
import Protocol
import Raft
import Registry
import Replica
import Server
import Storage
import Testing
import Threads
import Transport
import Units

private struct OnlyCallers: ServerServices {
    var links: (datacenters: any DatacenterAPI, peerings: any PeeringAPI, door: any LinkHandler)? { nil }
    let callers: any CallerDirectory
    let audit: AuditTrail? = nil

    func answer(_ request: PeerHTTPRequest, from node: String) -> PeerHTTPResponse { PeerHTTPResponse() }
    func answer(
        _ request: PeerHTTPRequest, from node: String, on loop: any EventLoop,
        reply: @escaping @Sendable (PeerHTTPResponse) -> Void
    ) -> Bool { false }
    func answer(_ question: PeerDNSRequest, from agent: String, token: String) -> [UInt8] { [] }
    func admit(_ request: PeerSignCertificate, with jwt: JoinJWT, from address: String) -> PeerResponse {
        PeerResponse()
    }
}

/// A cluster of one server, with real files.
@Suite(.serialized) struct ServerTests {
    private static let address = "127.\(192 + Int(getpid()) % 60).\(Int(getpid()) / 60 % 250).1"

    private static func freshDirectory() -> String {
        NSTemporaryDirectory() + "serai-server-\(getpid())-\(UInt32.random(in: .min ... .max))"
    }

    private func withServer(
        directory: String = Self.freshDirectory(), hasAccessControl: Bool = false, _ body: (Server) async throws -> Void
    ) async throws {
        var settings = ServerSettings(
            dataDirectory: directory, nodeName: "alone", advertiseAddress: Self.address,
            fatal: { Issue.record("the server ended: \($0)") })
        settings.bindAddress = Self.address
        settings.expect = 1
        settings.hasAccessControl = hasAccessControl
        settings.autopilot.minQuorum = 7
        settings.replica.raft.heartbeatInterval = .milliseconds(20)
        settings.replica.raft.electionTimeoutMin = .milliseconds(100)
        settings.replica.raft.electionTimeoutMax = .milliseconds(200)
        let logger = Logger(label: "test") { label in
            var handler = StreamLogHandler.standardError(label: label)
            handler.logLevel = .critical
            return handler
        }
        let server = try await Server.open(settings, group: MultiThreadedEventLoopGroup.singleton, logger: logger)
        do {
            var access = AccessSettings()
            (access.isEnabled, access.defaultPolicy) = (true, .deny)
            let callers = ServerCallers(
                cluster: server, settings: access, slots: AccessTokenSlots(), uses: nil,
                clock: { SystemClock.wallTime() })
            try await server.start(with: OnlyCallers(callers: callers), group: MultiThreadedEventLoopGroup.singleton)
            try await body(server)
        } catch {
            await server.stop()
            throw error
        }
        await server.stop()
        try FileManager.default.removeItem(atPath: directory)
    }

    private func put(_ key: String, _ value: String) -> LogCommand {
        var command = LogCommand()
        command.kvPut.key = .init(key.utf8)
        command.kvPut.value = .init(value.utf8)
        return command
    }

    private func value(_ server: Server, _ key: String) async throws -> String? {
        let registry = try await server.view(.default, timeout: .seconds(20)).registry
        return registry.kvEntry(ByteKey(key)).value.map { String(decoding: $0.value, as: UTF8.self) }
    }

    /// Autopilot's settings. A new leader writes them as soon as it may. After that, it writes nothing on its own for a while.
    private func firstSettings(_ server: Server) async throws -> AutopilotSettings? {
        for _ in 0..<400 {
            let found = AutopilotSettings.stored(in: try await server.view(.default, timeout: .seconds(20)).registry)
            if found.document != nil { return found.settings }
            try await Task.sleep(nanoseconds: 50_000_000)
        }
        return nil
    }

    @Test func theLeaseOfAnOldAgentCountsOnlyAfterItsUpgrade() async throws {
        try await self.withServer { server in
            _ = try await self.firstSettings(server)
            for (version, alive) in [("0.5.0", []), ("0.6.0", ["old"])] {
                var (command, keep): (LogCommand, PeerLeaseKeep) = (.init(), .init())
                (command.register.node.name, command.register.node.address, keep.node) = ("old", "10.0.0.1", "old")
                command.register.node.meta[SeraiVersion.metaKey] = version
                #expect(try await server.propose(command, identity: "test", timeout: .seconds(20)).ok)
                #expect(await AgentService(server).answer(keep, from: NodeID(7)).error.isEmpty)
                #expect(server.withLeases { $0.alive(at: SystemClock.now()) } == alive)
            }
        }
    }

    @Test func aComparisonConfirmsOnlyViewsThatAreUnchangedAndPermitted() async throws {
        try await self.withServer(hasAccessControl: true) { server in
            _ = try await self.firstSettings(server)
            let registry: Registry = try await server.view(.stale, timeout: .seconds(20)).registry
            let web: ViewTopic = .service(named: "web")
            var request: PeerViewRequest = .init()
            request.compared = [web, web, web, .keys(ByteKey("a/")), .meshNames].map { (topic: ViewTopic) in
                var hash: PeerViewHash = .init()
                (hash.kind, hash.key) = (topic.kind, .init(topic.key))
                (hash.digest, hash.index) = (.init(registry.part(topic).digest), registry.part(topic).index)
                return hash
            }
            request.compared[0].digest = .init([1])
            request.compared[1].index = .max
            request.compared[2].kind = .max
            #expect(await AgentService(server).answer(request).view.unchanged == [4])
            request.applied = .max
            #expect(await AgentService(server).answer(request).view.unchanged.isEmpty)
        }
    }

    @Test func aNodeWithTooManyViewsLeavesWatchesToOthers() async throws {
        try await self.withServer { server in
            _ = try await self.firstSettings(server)
            let quota: Quota = server.watches.views
            let held = (0..<4).compactMap { _ in quota.reserve(quota.limit / 4, for: Owner(address: "greedy")) }
            let (service, web) = (AgentService(server), ViewTopic.service(named: "web"))
            var request = PeerViewRequest()
            (request.kind, request.key, request.waitMs) = (web.kind, .init(web.key), 200)
            let first: PeerResponse = await service.answer(request, from: "greedy")
            #expect(first.error.isEmpty)
            (request.digest, request.index) = (first.view.digest, first.view.index)
            let refused: PeerResponse = await service.answer(request, from: "greedy")
            let served: PeerResponse = await service.answer(request, from: "other")
            #expect(!refused.error.isEmpty)
            #expect(served.error.isEmpty && served.view.heldNs >= 200_000_000)
            for _ in 0..<200 where quota.used > quota.limit / 2 { try await Task.sleep(nanoseconds: 10_000_000) }
            #expect(quota.used == quota.limit / 2)
            withExtendedLifetime(held) {}
        }
    }

    @Test(arguments: [false, true])
    func anAgentNeedsATokenFromTheServersFirstMomentOn(hasAccessControl: Bool) async throws {
        try await self.withServer(hasAccessControl: hasAccessControl) { server in
            _ = try await self.firstSettings(server)
            let key = NodeKey.generate()
            let agent = try NodeIdentity(clusterID: server.clusterID, role: .agent, name: "n1", nodeID: key.nodeID)
            let pool = try PeerPool(
                security: TransportSecurity(server.authority.issue(agent, key: key)),
                local: LocalPeer(featureLevel: NodeProtocol.featureLevel), group: MultiThreadedEventLoopGroup.singleton,
                logger: Logger(label: "test") { _ in SwiftLogNoOpLogHandler() })
            defer { pool.shutdown() }
            var request = PeerRequest()
            request.propose.envelope.format = 1
            request.propose.envelope.command.register.node.name = "n1"
            request.propose.envelope.command.register.node.address = "10.0.0.1"
            request.propose.envelope.command.register.service.id = "web"
            request.propose.envelope.command.register.service.name = "web"
            let response = try await pool.connection(to: "\(Self.address):8300").call(request, timeout: .seconds(20))
            #expect(hasAccessControl ? response.error.hasPrefix("Permission denied") : response.error.isEmpty)
            let registry = try await server.view(.default, timeout: .seconds(20)).registry
            #expect((registry.node(named: "n1").value == nil) == hasAccessControl)
        }
    }

    @Test func theDirectoryStaysLockedWhileTheClusterIsCreated() async throws {
        let directory = Self.freshDirectory()
        try await self.withServer(directory: directory) { server in
            let wasFree = await withCheckedContinuation { continuation in
                Thread.detachNewThread {
                    let end = Date() + 20
                    var wasFree = false
                    while !wasFree, !server.isLeader, Date() < end {
                        wasFree = (try? PosixFileSystem().lock("\(directory)/raft/lock")) != nil
                    }
                    continuation.resume(returning: wasFree)
                }
            }
            #expect(!wasFree)
        }
    }

    @Test func theFirstLeaderStoresAutopilotsSettingsAsItWasToldThem() async throws {
        try await self.withServer { server in
            let settings = try await self.firstSettings(server)
            #expect(settings?.minQuorum == 7 && settings?.serverStabilizationTime == .seconds(10))
        }
    }

    @Test func aServerThatAsksToLeaveAfterItsRemovalHearsThatItHasLeft() async throws {
        try await self.withServer { server in
            _ = try await self.firstSettings(server)
            var request = PeerRaftAdmin()
            request.kind = .remove
            request.nodeID = 77
            let foreign = await server.administer(request, askedBy: NodeID(78), named: "other")
            #expect(foreign.error.hasSuffix("was not found in the Raft configuration"))
            #expect(try await !server.view(.default, timeout: .seconds(20)).registry.isRevoked(NodeID(77)))
            let own = await server.administer(request, askedBy: NodeID(77), named: "gone")
            #expect(own.error == "")
            #expect(try await server.view(.default, timeout: .seconds(20)).registry.isRevoked(NodeID(77)))
        }
    }

    @Test func whatWasProposedIsReadAndBacksUpAndRestores() async throws {
        try await self.withServer { server in
            _ = try await server.propose(self.put("a", "1"), identity: "", timeout: .seconds(20))
            #expect(try await self.value(server, "a") == "1")
            let backup = try await server.backup(stale: false)
            var pieces: [[UInt8]] = []
            while let piece = try await backup.next() { pieces.append(piece) }
            _ = try await server.propose(self.put("a", "2"), identity: "", timeout: .seconds(20))
            let source = Pieces(pieces)
            try await server.restore { await source.next() }
            #expect(try await self.value(server, "a") == "1")
        }
    }

    @Test func theStoredBytesIncludeTheFoldersOfTheLogAndOfTheSnapshots() async throws {
        let directory = Self.freshDirectory()
        try await self.withServer(directory: directory) { server in
            // Sparse files of 1, 2 and 4 GiB need no disk. The server's own files are far smaller.
            for (gibibytes, folder) in [(1, ""), (2, "/raft"), (4, "/raft/snapshots")] {
                let path = "\(directory)\(folder)/sparse"
                try Data().write(to: URL(fileURLWithPath: path))
                try #require(truncate(path, gibibytes << 30) == 0)
            }
            let stored = await server.storedBytes()
            #expect(stored >> 30 == 7)
        }
    }

    @Test func aNumberedWriteThatIsSentTwiceIsAppliedOnce() async throws {
        try await self.withServer { server in
            var request = PeerHTTPRequest()
            request.client = 77
            request.sequence = 1
            request.lowestOutstanding = 1
            let number = try #require(RequestNumber(request))
            let first = try await server.propose(
                self.put("a", "1"), identity: "", timeout: .seconds(20), number: number)
            _ = try await server.propose(self.put("a", "2"), identity: "", timeout: .seconds(20))
            let second = try await server.propose(
                self.put("a", "1"), identity: "", timeout: .seconds(20), number: number)
            #expect(first.index == second.index)
            #expect(try await self.value(server, "a") == "2")
        }
    }

    @Test func aBackupThatWasCutOffOrChangedIsRefusedAndChangesNothing() async throws {
        try await self.withServer { server in
            _ = try await server.propose(self.put("a", "1"), identity: "", timeout: .seconds(20))
            let backup = try await server.backup(stale: true)
            var bytes: [UInt8] = []
            while let piece = try await backup.next() { bytes += piece }
            _ = try await server.propose(self.put("a", "2"), identity: "", timeout: .seconds(20))
            var changed = bytes
            changed[bytes.count / 3] ^= 0xFF
            for damaged in [Array(bytes.dropLast(5000)), changed, Array("not a backup".utf8), []] {
                let source = Pieces([damaged])
                await #expect(throws: ClusterError.self) { try await server.restore { await source.next() } }
            }
            #expect(try await self.value(server, "a") == "2")
        }
    }

    @Test func aRunningLogIsLookedAtWithoutItsValues() async throws {
        try await self.withServer { server in
            _ = try await self.firstSettings(server)
            for number in 0..<30 {
                let command = self.put("key-\(number)", "secret")
                _ = try await server.propose(command, identity: "", timeout: .seconds(20))
            }
            let newest = try await server.logSummary(from: nil, count: 5)
            #expect(
                newest.entries.map(\.index.rawValue) == Array(newest.lastIndex.rawValue - 4...newest.lastIndex.rawValue)
            )
            #expect(newest.entries.last?.text == "kvPut key-29")
            #expect(newest.commitIndex <= newest.lastIndex && newest.appliedIndex <= newest.commitIndex)
            #expect(newest.node == server.identity.nodeUUID && !newest.cluster.isEmpty)
            let first = try await server.logSummary(from: .zero, count: 2)
            #expect(first.entries.map(\.index.rawValue) == [1, 2])
            #expect(first.entries[0].text == "configuration: voters alone")
            #expect(try await server.logSummary(from: LogIndex(.max), count: 1000).entries.isEmpty)
            let all = try await server.logSummary(from: .zero, count: 1000)
            #expect(all.entries.count == Int(all.lastIndex.rawValue))
            #expect(!all.entries.contains { $0.text.contains("secret") })
            #expect(try await server.snapshotSummaries().isEmpty)
            await server.stop()
            await #expect(throws: ClusterError.self) { try await server.logSummary(from: nil, count: 1) }
        }
    }

    @Test func aCertificateIsRenewedAtHalfItsLifeAndKeptOnDisk() async throws {
        let directory = Self.freshDirectory()
        try await self.withServer(directory: directory) { server in
            let before = server.certificateExpiry
            #expect(abs(before - 72 * UnixSeconds.day) < 60)
            var times = RenewalTimes()
            await server.renewCertificateIfDue(&times, now: .now().adding(seconds: 35 * UnixSeconds.day))
            #expect(abs(server.certificateExpiry - before) < 60)
            await server.renewCertificateIfDue(&times, now: .now().adding(seconds: 36 * UnixSeconds.day))
            #expect(abs(server.certificateExpiry - before - 36 * UnixSeconds.day) < 60)
            let kept = try #require(try NodeCredentials.load(from: directory))
            let (earlier, left, later) = (UnixSeconds.now(), server.certificateExpiry, UnixSeconds.now())
            #expect(earlier.rawValue + left <= kept.expiry.rawValue && kept.expiry.rawValue <= later.rawValue + left)
            #expect(try await self.value(server, "a") == nil)
        }
    }

    @Test func aStoppedServerRefusesAllRequestsInTime() async throws {
        try await self.withServer { server in
            _ = try await server.propose(self.put("a", "1"), identity: "", timeout: .seconds(20))
            await server.stop()
            await #expect(throws: ClusterError.self) {
                try await server.propose(self.put("a", "2"), identity: "", timeout: .milliseconds(100))
            }
            await #expect(throws: ClusterError.shuttingDown) {
                try await server.waitForChange(of: [.all(.kv)], after: LogIndex(1_000_000), timeout: .seconds(3600))
            }
            // A read must not look for a leader until its hold time of 7 s is over.
            let began = ContinuousClock.now
            await #expect(throws: ClusterError.noLeader) {
                _ = try await server.view(.default, timeout: .seconds(20))
            }
            #expect(began.duration(to: .now) < .seconds(5))
        }
    }
}

/// The bytes of a backup, in pieces.
private actor Pieces {
    private var left: [[UInt8]]
    init(_ pieces: [[UInt8]]) { self.left = pieces.filter { !$0.isEmpty } }
    func next() -> [UInt8]? { self.left.isEmpty ? nil : self.left.removeFirst() }
}
