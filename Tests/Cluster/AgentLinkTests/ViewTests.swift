import AgentLink
import ClusterAPI
import FoundationEssentials
import Logging
import NIOPosix
import Protocol
import Registry
import Synchronization
import Testing
import Units
import Views

/// A state that grows, with a cache for it. It answers like a server.
private final class Source: Sendable {
    struct State {
        var registry = Registry()
        var refusal: (code: UInt32, text: String)?
        var isCutOff = false
        /// Topics of this kind number and higher are unknown.
        /// True if the next differences are corrupted.
        var isLying = false
        var questions: [PeerViewRequest] = []
        var whole = 0
    }

    let state = Mutex(State())
    let cache: ViewCache

    init(_ settings: ViewCache.Settings = .init()) { self.cache = ViewCache(settings: settings) }

    var registry: Registry { self.state.withLock { $0.registry } }

    func put(_ key: String, _ value: String) {
        var command = LogCommand()
        command.kvPut.key = .init(key.utf8)
        command.kvPut.value = .init(value.utf8)
        self.apply(command)
    }

    /// - Parameter service: the service behind this proxy. "" if this is not a proxy.
    func register(_ name: String, before service: String) {
        var command = LogCommand()
        command.register.node.name = "n1"
        command.register.node.address = "10.0.0.1"
        command.register.service.id = name
        command.register.service.name = name
        if !service.isEmpty {
            command.register.service.kind = ServiceInstance.sidecarKind
            command.register.service.proxyJson = .init(#"{"DestinationServiceName":"\#(service)"}"#.utf8)
        }
        self.apply(command)
    }

    private func apply(_ command: LogCommand) {
        self.state.withLock { state in
            var envelope = LogEnvelope()
            envelope.format = 1
            envelope.command = command
            _ = try? state.registry.apply(envelope, at: state.registry.appliedIndex.next, term: Term(1))
        }
    }

    func ask(_ request: PeerRequest) async throws(ClusterError) -> PeerResponse {
        let view = request.view
        self.state.withLock { $0.questions.append(view) }
        let end = SystemClock.now() + .milliseconds(UInt64(view.waitMs))
        guard let topic = ViewTopic(kind: view.kind, key: Array(view.key))
        else { return .failure(.invalid, "unknown") }
        while true {
            let (registry, refusal, isCutOff) = self.state.withLock { ($0.registry, $0.refusal, $0.isCutOff) }
            if isCutOff { throw .noServers }
            if let refusal { return .failure(FailureKind(status: refusal.code), refusal.text) }
            let version = await self.cache.version(of: topic, in: registry)
            var response = PeerResponse()
            response.view.applied = registry.appliedIndex.rawValue
            response.view.knownLeader = true
            if version.digest != Array(view.digest) || version.part.index != view.index {
                let bytes = await self.cache.difference(to: version, of: topic, from: Array(view.digest))
                guard let bytes else { return .failure(.tooLarge, "too large") }
                let isLying = self.state.withLock { state in
                    state.whole += view.digest.isEmpty ? 1 : 0
                    return state.isLying
                }
                response.view.difference = .init(bytes)
                response.view.digest = isLying ? .init([1]) : .init(version.digest)
                response.view.index = version.part.index
                return response
            }
            if SystemClock.now() >= end || Task.isCancelled { return response }
            try? await Task.sleep(nanoseconds: 1_000_000)
        }
    }
}

extension PeerResponse {
    fileprivate static func failure(_ code: UInt32, _ text: String) -> PeerResponse {
        var response = PeerResponse()
        response.error = text
        response.errorCode = code
        return response
    }
}

@Suite struct ViewTests {
    private let topic = ViewTopic.keys(ByteKey("a/"))

    private func views(of source: Source, _ change: (inout ViewSettings) -> Void = { _ in }) -> AgentViews {
        var settings = ViewSettings()
        change(&settings)
        let views = AgentViews(
            settings, group: MultiThreadedEventLoopGroup.singleton,
            logger: Logger(label: "test", factory: { _ in SwiftLogNoOpLogHandler() }))
        views.start { request, _ async throws(ClusterError) in try await source.ask(request) }
        views.handle(.using("s1"))
        return views
    }

    private func values(_ view: ReadView, _ prefix: String = "a/") -> [String] {
        view.registry.kvEntries(prefix: ByteKey(prefix)).value.map { String(decoding: $0.value, as: UTF8.self) }
    }

    /// Repeats the request until the view contains these values.
    private func await(_ expected: [String], in views: AgentViews, _ topic: ViewTopic) async throws {
        for _ in 0..<40_000 {
            if self.values(try await views.view(of: topic, timeout: .seconds(40)).view) == expected { return }
            try await Task.sleep(nanoseconds: 1_000_000)
        }
        Issue.record("the view never held \(expected)")
    }

    @Test func theFirstQuestionBringsTheRowsAndLaterOnesFindThem() async throws {
        let source = Source()
        source.put("a/1", "one")
        source.put("b/1", "other")
        let views = self.views(of: source)
        defer { views.stop() }
        let first = try await views.view(of: self.topic, timeout: .seconds(40))
        #expect(!first.wasThere && self.values(first.view) == ["one"])
        #expect(first.view.registry.kvEntry(ByteKey("b/1")).value == nil)
        let second = try await views.view(of: self.topic, timeout: .seconds(40))
        #expect(second.wasThere && second.view.knownLeader)
        #expect(views.size.views == 1 && views.size.bytes > 0)
    }

    @Test func aChangeComesAsADifferenceAndWakesWhoWaits() async throws {
        let source = Source()
        source.put("a/1", "one")
        let views = self.views(of: source)
        defer { views.stop() }
        let topic = self.topic
        let seen = try await views.view(of: topic, timeout: .seconds(40)).view
        let waiting = Task {
            try await views.waitForChange(of: topic, after: seen.registry.appliedIndex, timeout: .seconds(60))
        }
        source.put("a/2", "two")
        try await waiting.value
        try await self.await(["one", "two"], in: views, topic)
        #expect(source.state.withLock { $0.whole } == 1)
    }

    @Test func aViewAnswersWithoutAServerAndSaysHowOldItIs() async throws {
        let source = Source()
        source.put("a/1", "one")
        let views = self.views(of: source) { $0.wait = .milliseconds(20) }
        defer { views.stop() }
        _ = try await views.view(of: self.topic, timeout: .seconds(40))
        source.state.withLock { $0.isCutOff = true }
        source.put("a/1", "unseen")
        try await Task.sleep(nanoseconds: 300_000_000)
        let old = try await views.view(of: self.topic, timeout: .seconds(40)).view
        #expect(self.values(old) == ["one"] && old.lastContact > .milliseconds(150))
        source.state.withLock { $0.isCutOff = false }
        try await self.await(["unseen"], in: views, self.topic)
    }

    @Test func withoutAServerTheFirstQuestionFailsSoon() async {
        let source = Source()
        source.state.withLock { $0.isCutOff = true }
        let views = self.views(of: source) { $0.firstTime = .milliseconds(100) }
        defer { views.stop() }
        await #expect(throws: ClusterError.noServers) { try await views.view(of: self.topic, timeout: .seconds(60)) }
    }

    @Test func whatAServerCantTellIsRefusedAtOnceAndForAWhile() async {
        let source = Source()
        source.state.withLock { $0.refusal = (400, "unknown request") }
        let views = self.views(of: source)
        defer { views.stop() }
        for _ in 0..<2 {
            await #expect(throws: ClusterError.refused(.invalid, "unknown request")) {
                try await views.view(of: self.topic, timeout: .seconds(60))
            }
        }
    }

    @Test func aForbiddenViewIsARefusalUntilAnotherServerPermitsIt() async throws {
        let source = Source()
        source.put("a/1", "one")
        source.state.withLock { $0.refusal = (403, "not for agents") }
        let views = self.views(of: source)
        defer { views.stop() }
        await #expect(throws: ClusterError.refused(.denied, "not for agents")) {
            try await views.view(of: self.topic, timeout: .seconds(60))
        }
        source.state.withLock { $0.refusal = nil }
        views.handle(.using("s2"))
        try await self.await(["one"], in: views, self.topic)
    }

    @Test func aServerWithoutALeaderIsNotMissingIfItAnswersInTime() async {
        let source = Source()
        source.state.withLock { $0.refusal = (1, "not the leader") }
        let views = self.views(of: source) { $0.firstTime = .milliseconds(500) }
        defer { views.stop() }
        await #expect(throws: ClusterError.noLeader) { try await views.view(of: self.topic, timeout: .seconds(60)) }
    }

    @Test func rowsThatAreNotWhatTheServerSaysAreNeverShown() async {
        let source = Source()
        source.put("a/1", "one")
        source.state.withLock { $0.isLying = true }
        let views = self.views(of: source)
        defer { views.stop() }
        await #expect(throws: ClusterError.self) { try await views.view(of: self.topic, timeout: .seconds(60)) }
        #expect(source.state.withLock { $0.questions }.count >= 2)
    }

    @Test func aNewerViewGoesWhenThereIsNoRoom() async throws {
        let source = Source()
        for name in ["a", "b", "c"] { source.put("\(name)/1", String(repeating: "x", count: 1000)) }
        let views = self.views(of: source) { $0.bytesMax = ByteCount(2500) }
        defer { views.stop() }
        for name in ["a", "b", "a", "c"] {
            let found = try await views.view(of: .keys(ByteKey("\(name)/")), timeout: .seconds(40))
            #expect(self.values(found.view, "\(name)/").count == 1)
        }
        // The rows are visible before other views are removed.
        for _ in 0..<40_000 where views.size.views != 2 { try await Task.sleep(nanoseconds: 1_000_000) }
        #expect(views.size.views == 2)
        #expect(try await views.view(of: .keys(ByteKey("a/")), timeout: .seconds(40)).wasThere)
        #expect(try await !views.view(of: .keys(ByteKey("b/")), timeout: .seconds(40)).wasThere)
    }

    @Test func aViewThatNobodyAsksForIsGivenUp() async throws {
        let source = Source()
        let views = self.views(of: source) { ($0.idleTime, $0.wait) = (.milliseconds(50), .milliseconds(10)) }
        defer { views.stop() }
        source.put("a/1", "one")
        _ = try await views.view(of: self.topic, timeout: .seconds(40))
        for _ in 0..<40_000 where views.size.views > 0 { try await Task.sleep(nanoseconds: 1_000_000) }
        #expect(views.size.views == 0)
    }

    @Test func anotherServerIsAskedAnew() async throws {
        let source = Source()
        source.put("a/1", "one")
        let views = self.views(of: source)
        defer { views.stop() }
        _ = try await views.view(of: self.topic, timeout: .seconds(40))
        for _ in 0..<40_000 where source.state.withLock({ $0.questions.count }) < 2 {
            try await Task.sleep(nanoseconds: 1_000_000)
        }
        views.handle(.using("s2"))
        for _ in 0..<40_000 where source.state.withLock({ $0.questions.count }) < 3 {
            try await Task.sleep(nanoseconds: 1_000_000)
        }
        let questions = source.state.withLock { $0.questions }
        #expect(questions.count >= 3 && questions.last?.digest.isEmpty == false)
    }

    @Test func aBoardKeepsNoMoreRowsThanItMay() async {
        var settings = ViewCache.Settings()
        settings.rowsMax = 10
        let source = Source(settings)
        for number in 0..<8 {
            for name in ["a", "b", "c"] { source.put("\(name)/\(number)", "x") }
        }
        for name in ["a", "b", "c"] {
            let version = await source.cache.version(of: .keys(ByteKey("\(name)/")), in: source.registry)
            #expect(version.part.rowCount == 8)
            #expect(await source.cache.rows <= 10)
        }
    }

    @Test func aServerForgetsTheTopicsThatNobodyFollows() async {
        let source = Source()
        for key in ["a/1", "b/1", "b/2"] { source.put(key, "x") }
        _ = await source.cache.version(of: .keys(ByteKey("b/")), in: source.registry)
        var rows: [Int] = []
        for minutes in [10, 20, 30, 40] as [UInt64] {
            _ = await source.cache.version(of: self.topic, in: source.registry)
            await source.cache.removeUnused(at: .start + .seconds(60 * minutes))
            rows.append(await source.cache.rows)
        }
        #expect(rows == [3, 3, 3, 1])
    }

    @Test func aSlowFollowerOfABusyTopicGetsOnlyTheDifference() async throws {
        let source = Source()
        for number in 0..<50 { source.put("a/\(number)", String(repeating: "x", count: 100)) }
        let old = await source.cache.version(of: self.topic, in: source.registry)
        for _ in 0..<100 { _ = await source.cache.difference(to: old, of: self.topic, from: []) }
        var newest = old
        for change in 0..<UInt64(500) {
            let now = Instant.start + .milliseconds(10 * change)
            source.put("a/0", "\(change)")
            #expect(await source.cache.pause(of: self.topic, at: now) != nil)
            let view = ReadView(registry: source.registry, lastContact: .zero, knownLeader: true)
            let shared = await source.cache.stateOfRound(offering: view, at: now)
            #expect(shared.lastContact == .milliseconds(10 * change % 250))
            newest = await source.cache.version(of: self.topic, in: shared.registry)
        }
        #expect(try #require(await source.cache.difference(to: newest, of: self.topic, from: old.digest)).count < 300)
        #expect(await source.cache.pause(of: self.topic, at: .start + .seconds(60)) == nil)
        for seconds in [60, 90] as [UInt64] { await source.cache.removeUnused(at: .start + .seconds(seconds)) }
        #expect(await source.cache.rows == 50)
    }

    @Test func aServerForgetsEarlierVersionsOfATopicThatIsStillFollowed() async throws {
        let source = Source()
        for number in 0..<50 { source.put("a/\(number)", String(repeating: "x", count: 100)) }
        let old = await source.cache.version(of: self.topic, in: source.registry)
        var (newest, rows) = (old, [Int]())
        for round in 0..<UInt64(4) {
            if round < 2 { source.put("a/0", "\(round)") }
            newest = await source.cache.version(of: self.topic, in: source.registry)
            await source.cache.removeUnused(at: .start + .seconds(30 * round))
            rows.append(await source.cache.rows)
        }
        #expect(rows == [100, 100, 50, 50])
        var late = PartialRegistry()
        try late.apply(try #require(await source.cache.difference(to: newest, of: self.topic, from: old.digest)))
        #expect(late.digest == newest.digest)
    }

    @Test func fromAVersionThatIsKnownOnlyTheDifferenceIsSent() async throws {
        let source = Source()
        for number in 0..<50 { source.put("a/\(number)", String(repeating: "x", count: 100)) }
        let old = await source.cache.version(of: self.topic, in: source.registry)
        source.put("a/0", "y")
        let new = await source.cache.version(of: self.topic, in: source.registry)
        let short = try #require(await source.cache.difference(to: new, of: self.topic, from: old.digest))
        let whole = try #require(await source.cache.difference(to: new, of: self.topic, from: [1, 2, 3]))
        #expect(short.count < 300 && whole.count > 5000)
        var rows = PartialRegistry()
        try rows.apply(whole)
        #expect(rows.digest == new.digest)
    }
}
