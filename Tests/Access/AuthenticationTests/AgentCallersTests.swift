import AccessPolicy
import Authentication
import ClusterAPI
import FakeServer
import FoundationEssentials
import Protocol
import Synchronization
import Testing
import Units

@Suite("The rights that a client agent knows")
struct AgentCallersTests {
    /// A server that knows one token. It can be lost.
    private final class Link: FakeForwarder {
        let isLost = Mutex(false)
        let failsOnce = Atomic(false)
        let asked = Mutex(0)
        let secret = Mutex("secret")

        func forward(
            _ request: PeerHTTPRequest, retry: ForwardRetry, timeout: Nanoseconds
        ) async throws(ClusterError) -> PeerHTTPResponse {
            if self.isLost.withLock({ $0 }) { throw .noServers }
            if self.failsOnce.exchange(false, ordering: .relaxed) { throw .noServers }
            self.asked.withLock { $0 += 1 }
            var answer = PeerHTTPResponse()
            guard request.headers.first?.value == self.secret.withLock({ $0 }) else {
                answer.status = 403
                answer.body = .init("ACL not found".utf8)
                return answer
            }
            let rules = AccessRules([.init(.key, .exactly(ByteKey("a")), .read)])
            let part = AccessRights.Part(AccessSource(name: "p"), rules)
            let caller = Caller(.token, accessor: "x", rights: AccessRights([part], defaultPolicy: .deny))
            answer.status = 200
            answer.body = .init(caller.wire)
            return answer
        }

        func forward(
            dns packet: [UInt8], overTCP: Bool, client: [UInt8], token: String, settings: [UInt8]
        ) async throws(ClusterError) -> [UInt8] { [] }
    }

    private final class Clock: Sendable {
        let now = Mutex(Instant.start + .seconds(1000))
        func pass(_ seconds: UInt64) { self.now.withLock { $0 = $0 + .seconds(seconds) } }
    }

    private let link = Link()
    private let clock = Clock()

    private func callers(
        stored: StoredCallers? = nil, _ change: (inout AccessSettings) -> Void = { _ in }
    ) -> AgentCallers {
        var settings = AccessSettings()
        (settings.isEnabled, settings.defaultPolicy) = (true, .deny)
        change(&settings)
        return AgentCallers(
            forwarder: self.link, node: "n", settings: settings, slots: AccessTokenSlots(), stored: stored,
            now: { [clock = self.clock] in clock.now.withLock { $0 } },
            clock: { [clock = self.clock] in clock.now.withLock { $0 }.since(.start).rawValue })
    }

    @Test("An answer is used for the token's time, and a refusal is never kept")
    func keepsAnswers() async throws {
        let callers = self.callers()
        #expect(callers.known("secret") == nil)
        let caller = try await callers.find("secret")
        #expect(caller.permits(.read(.key, "a")) && !caller.permits(.write(.key, "a")))
        self.clock.pass(22)
        #expect(callers.known("secret") === caller)
        self.clock.pass(9)
        #expect(callers.known("secret") == nil)
        for _ in 0..<2 {
            await #expect(throws: CallerFailure.refused(.unknownToken)) { try await callers.find("other") }
        }
        #expect(self.link.asked.withLock { $0 } == 3)
    }

    @Test("In a large cluster, the down policy waits for the search for another server")
    func awaitsSearch() async {
        let callers = self.callers { $0.downPolicy = .allow }
        callers.handle(
            .renewed(LeaseRenewal(sent: .start, serverContact: .zero, position: nil, extraTime: .seconds(2))))
        callers.handle(.lost)
        self.link.failsOnce.store(true, ordering: .relaxed)
        await #expect(throws: CallerFailure.refused(.unknownToken)) { try await callers.find("revoked") }
    }

    @Test("A token in use is asked for in the background before its time ends", .timeLimit(.minutes(1)))
    func refreshes() async throws {
        let callers = self.callers()
        let caller = try await callers.find("secret")
        self.clock.pass(29)
        #expect(try await callers.find("secret") === caller)
        while callers.known("secret") === caller { try await Task.sleep(nanoseconds: 1_000_000) }
        self.clock.pass(22)
        #expect(callers.known("secret")?.permits(.read(.key, "a")) == true)
        #expect(self.link.asked.withLock { $0 } == 2)
    }

    @Test("Rights that change while a server is asked for them are good for one request only")
    func changesMeanwhile() throws {
        var settings = AccessSettings()
        (settings.isEnabled, settings.defaultPolicy) = (true, .deny)
        var callers = KnownCallers(settings: settings)
        let (token, moment) = (TokenMark("secret"), KnownCallers.Moment(.start + .seconds(1), wallTime: 0))
        callers.hear(change: 7)
        guard case .ask(let question) = try callers.find("secret", at: moment) else {
            Issue.record("an unknown token needs a server")
            return
        }
        #expect(question.since == 7, "the server must not answer from an older state")
        callers.hear(change: 8)
        let caller = Caller(.token, accessor: "x", rights: AccessRights([], defaultPolicy: .allow))
        #expect(try callers.answered(question, .success(caller), at: moment) === caller)
        #expect(callers.known(token, at: moment) == nil)
        // Nor does it come back without servers.
        guard case .ask(let again) = try callers.find("secret", at: moment) else {
            Issue.record("a changed token needs a server")
            return
        }
        #expect(throws: CallerFailure.unreachable(.noServers)) {
            try callers.answered(again, .failure(.noServers), at: moment)
        }
    }

    @Test("Without servers, a known token keeps its rights for a day and others have none")
    func extendsWithoutServers() async throws {
        let callers = self.callers()
        _ = try await callers.find("secret")
        self.link.isLost.withLock { $0 = true }
        callers.handle(.lost)
        for _ in 0..<23 {
            self.clock.pass(3600)
            // Each request first looks for the caller, and then uses what is known.
            #expect(try await callers.find("secret").permits(.read(.key, "a")))
            #expect(callers.known("secret")?.permits(.read(.key, "a")) == true)
        }
        await #expect(throws: CallerFailure.unreachable(.noServers)) { try await callers.find("new") }
        self.clock.pass(3600)
        await #expect(throws: CallerFailure.unreachable(.noServers)) { try await callers.find("secret") }
        self.link.isLost.withLock { $0 = false }
        self.clock.pass(3)
        #expect(try await callers.find("secret").kind == .token)
    }

    /// An agent that starts with what another one has stored, and finds no server.
    private func restarted(
        _ before: AgentCallers, _ change: (inout AccessSettings) -> Void = { _ in }
    ) throws -> AgentCallers {
        let stored = try StoredCallers(lifetime: .seconds(86_400), bytes: before.stored?.bytes() ?? [])
        self.link.isLost.withLock { $0 = true }
        return self.callers(stored: stored, change)
    }

    @Test("Stored rights outlast a restart without servers, until a day after a server has last confirmed them")
    func storedRights() async throws {
        let callers = self.callers(stored: StoredCallers(lifetime: .seconds(86_400)))
        await #expect(throws: CallerFailure.unreachable(.noServers)) {
            try await self.restarted(callers).find("secret")
        }
        self.link.isLost.withLock { $0 = false }
        _ = try await callers.find("secret")
        let stored = try #require(callers.stored)
        #expect(!String(decoding: try stored.bytes(), as: UTF8.self).contains("secret"))
        self.clock.pass(7200)
        _ = try await callers.find("secret")

        self.clock.pass(86_399)
        let later = try self.restarted(callers)
        let caller = try await later.find("secret")
        #expect(caller.permits(.read(.key, "a")) && !caller.permits(.write(.key, "a")))
        await #expect(throws: CallerFailure.unreachable(.noServers)) { try await later.find("other") }
        let closed = try self.restarted(callers) { $0.downPolicy = .deny }
        #expect(try await closed.find("secret").permits(.read(.key, "a")) == false)
        later.store("secret")
        self.clock.pass(1)
        await #expect(throws: CallerFailure.unreachable(.noServers)) { try await later.find("secret") }
    }

    @Test("A token that a server has refused does not come back with a restart")
    func storedRightsEnd() async throws {
        let callers = self.callers(stored: StoredCallers(lifetime: .seconds(86_400)))
        _ = try await callers.find("secret")
        callers.store("secret")
        self.link.secret.withLock { $0 = "another" }
        self.clock.pass(31)
        await #expect(throws: CallerFailure.refused(.unknownToken)) { try await callers.find("secret") }
        await #expect(throws: CallerFailure.unreachable(.noServers)) {
            try await self.restarted(callers).find("secret")
        }
    }

    @Test("The down policy can allow or deny everything instead")
    func downPolicies() async throws {
        self.link.isLost.withLock { $0 = true }
        let open = self.callers { $0.downPolicy = .allow }
        #expect(try await open.find("new").permits(.write(.key, "a")) && open.known("new") != nil)
        let closed = self.callers { $0.downPolicy = .deny }
        #expect(try await closed.find("new").permits(.read(.key, "a")) == false)
        #expect(closed.known("new") != nil)
    }
}

extension KnownCallers {
    /// A server reports the index of the last change of tokens, policies and roles.
    mutating func hear(change index: UInt64) {
        var answer = PeerHTTPResponse()
        answer.status = 200
        answer.headers = [PeerHeader("X-Consul-Index", "\(index)")]
        let inquiry = self.nextChange(wait: .seconds(60))
        _ = self.heard(inquiry, answer, isNewMode: false)
    }
}
