import AccessPolicy
import Authentication
import ClusterAPI
import Foundation
import Protocol
import Testing
import Units

/// The rights on an agent in virtual time. A server answers when a test says so. A caller is known by its accessor.
private final class Agent {
    private(set) var callers: KnownCallers
    private(set) var moment: KnownCallers.Moment = .init(.start + .seconds(1000), wallTime: 1_700_000_000_000_000_000)
    /// The questions in the background that are under way.
    var refreshes: [KnownCallers.Question] = []

    static let day: Nanoseconds = .seconds(86_400)

    init(_ policy: AccessSettings.DownPolicy = .extendCache, stored: StoredCallers? = nil) {
        var settings: AccessSettings = .init()
        (settings.isEnabled, settings.defaultPolicy, settings.downPolicy) = (true, .deny, policy)
        self.callers = KnownCallers(settings: settings, stored: stored ?? StoredCallers(lifetime: Self.day))
    }

    func pass(_ seconds: UInt64) {
        self.moment.now = self.moment.now + .seconds(seconds)
        self.moment.wallTime += Nanoseconds.seconds(seconds).rawValue
    }

    func take(_ event: LinkEvent) { self.callers.handle(event) }
    func hear(change index: UInt64) { self.callers.hear(change: index) }
    func see(change index: UInt64) { self.callers.noteChange(at: index) }
    func tidy() { self.callers.tidy(at: self.moment) }
    func prefer(_ secret: String) { self.callers.prefer(secret, at: self.moment) }

    /// What a request gets without a wait: an accessor, "all", "nothing", "unreachable", or else "waits".
    func use(_ secret: String = "s") -> String {
        switch try? self.callers.find(secret, at: self.moment) {
        case nil: return "unreachable"
        case .ask(let question):
            self.callers.abandon(question)
            return "waits"
        case .known(let caller, let refresh):
            if let refresh { self.refreshes.append(refresh) }
            if caller.kind == .token { return caller.accessor }
            return caller.permits(.write(.key, "a")) ? "all" : "nothing"
        }
    }

    func ask(_ secret: String = "s") throws -> KnownCallers.Question {
        var question: KnownCallers.Question?
        if case .ask(let asked) = try self.callers.find(secret, at: self.moment) { question = asked }
        return try #require(question)
    }

    /// - Returns: the accessor for the request that has asked.
    @discardableResult
    func answer(_ question: KnownCallers.Question, _ answer: Result<Caller, ClusterError>) -> String? {
        try? self.callers.answered(question, answer, at: self.moment).accessor
    }

    func repeatIfDue(_ question: KnownCallers.Question) {
        if let again = self.callers.repetition(of: question, at: self.moment) { self.refreshes.append(again) }
    }

    func learn(_ secret: String = "s", _ answer: Result<Caller, ClusterError> = rights("old")) throws {
        self.answer(try self.ask(secret), answer)
    }

    func refresh(_ answer: Result<Caller, ClusterError>) throws {
        try #require(self.refreshes.count == 1)
        self.callers.refreshed(self.refreshes.removeFirst(), answer, at: self.moment)
    }

    func nextChange(wait: Nanoseconds = .seconds(60)) -> KnownCallers.Inquiry { self.callers.nextChange(wait: wait) }

    /// Renews the lease every 2 s.
    func live(_ seconds: UInt64) {
        for _ in 0..<seconds / 2 {
            self.pass(2)
            self.take(.renewed(LeaseRenewal(sent: self.moment.now, serverContact: .zero, position: nil)))
        }
    }

    func nextCheck() -> KnownCallers.Inquiry? { self.callers.nextCheck() }

    /// The server says that the rights with this accessor are outdated.
    func check(_ inquiry: KnownCallers.Inquiry, outdated accessor: String) {
        var answer: PeerHTTPResponse = .init()
        let proofs: [TokenProof] = TokenProof.list([UInt8](inquiry.request.body)) ?? []
        (answer.status, answer.body) = (200, .init(TokenProof.bytes(proofs.filter { $0.accessor == accessor })))
        _ = self.callers.checked(inquiry, answer)
    }

    func heard(_ inquiry: KnownCallers.Inquiry, index: UInt64) {
        var answer: PeerHTTPResponse = .init()
        (answer.status, answer.headers) = (200, [PeerHeader("X-Consul-Index", "\(index)")])
        _ = self.callers.heard(inquiry, answer, isNewMode: false)
    }

    func caughtUp(_ inquiry: KnownCallers.Inquiry, index: UInt64?) {
        var answer = PeerHTTPResponse()
        (answer.status, answer.headers) = (200, [PeerHeader("X-Consul-Index", "\(index ?? 0)")])
        self.callers.caughtUp(inquiry, index == nil ? nil : answer)
    }

    /// An agent that has only the stored rights of this one, and no server.
    func restarted() -> Agent {
        let agent: Agent = .init(stored: self.callers.stored)
        agent.moment = self.moment
        agent.take(.away)
        return agent
    }
}

private func rights(_ accessor: String, label: String = "", expiration: UInt64? = nil) -> Result<Caller, ClusterError> {
    let none: AccessRights = .init([], defaultPolicy: .deny)
    return .success(Caller(.token, accessor: accessor, label: label, expiration: expiration, rights: none))
}

private let deleted: Result<Caller, ClusterError> = .failure(.refused(.denied, "ACL not found"))
private let silence: Result<Caller, ClusterError> = .failure(.noServers)

@Suite struct KnownCallersTests {
    private let agent: Agent = .init()

    // MARK: - In the background

    @Test func aTokenInUseIsAskedForOnceAfterThreeQuartersOfItsTimeAndNoRequestWaits() throws {
        try self.agent.learn()
        self.agent.pass(22)
        #expect(self.agent.use() == "old" && self.agent.refreshes.isEmpty)
        for _ in 0..<3 {
            self.agent.pass(1)
            #expect(self.agent.use() == "old")
        }
        try self.agent.refresh(rights("new"))
        #expect(self.agent.use() == "new" && self.agent.restarted().use() == "new")
    }

    @Test func theWaitNamesTheKnownTokensAndBeginsAgainForANewOne() throws {
        try self.agent.learn()
        let request = self.agent.nextChange().request
        #expect(request.target.hasSuffix("&only") && Array(request.body) == Array("old".utf8))
        #expect(!self.agent.callers.needsNewWait)
        try self.agent.learn("other", rights("new"))
        #expect(self.agent.callers.needsNewWait)
    }

    /// The server says that the change concerns a known token, that it doesn't, or nothing.
    @Test(arguments: [(9, "waits"), (5, "old"), (nil, "old")] as [(UInt64?, String)])
    func aChangeThatComesWithAViewCostsOneQuestion(index: UInt64?, result: String) throws {
        self.agent.hear(change: 5)
        try self.agent.learn()
        self.agent.see(change: 5)
        #expect(self.agent.callers.nextCatchUp() == nil)
        self.agent.see(change: 9)
        #expect(self.agent.callers.isBehindViews && self.agent.use() == "old")
        self.agent.caughtUp(try #require(self.agent.callers.nextCatchUp()), index: index)
        self.agent.see(change: 9)
        #expect(!self.agent.callers.isBehindViews && self.agent.use() == result)
        #expect(self.agent.callers.needsNewWait == (result == "waits"))
        #expect(self.agent.callers.knownThrough == (index == nil ? 5 : 9))
        self.agent.live(2)
        #expect(self.agent.callers.isBehindViews == (index == nil))
    }

    @Test func renewalsConfirmTheTokensOfAnOpenWaitForHalfAnHour() throws {
        try self.agent.learn()
        _ = self.agent.nextChange()
        try self.agent.learn("other", rights("new"))
        self.agent.live(1800)
        #expect(self.agent.use() == "old" && self.agent.use("other") == "waits" && self.agent.refreshes.isEmpty)
        self.agent.live(32)
        #expect(self.agent.use() == "waits")
    }

    @Test(arguments: [true, false]) func renewalsConfirmNothingWithoutAnOpenWait(isLost: Bool) throws {
        try self.agent.learn()
        let inquiry = self.agent.nextChange()
        self.agent.live(10)
        if isLost { self.agent.take(.using("b")) } else { self.agent.heard(inquiry, index: 0) }
        self.agent.live(32)
        #expect(self.agent.use() == "waits")
    }

    @Test func aRefusalInTheBackgroundEndsTheTokenAtOnce() throws {
        try self.agent.learn()
        self.agent.pass(23)
        #expect(self.agent.use() == "old")
        try self.agent.refresh(deleted)
        #expect(self.agent.use() == "waits" && self.agent.restarted().use() == "waits")
    }

    @Test(arguments: AccessSettings.DownPolicy.allCases)
    func afterItsTimeAnIdleTokenWaitsForAServerExceptWithAsyncCache(_ policy: AccessSettings.DownPolicy) throws {
        let agent = Agent(policy)
        try agent.learn()
        agent.pass(30)
        #expect(agent.use() == (policy == .asyncCache ? "old" : "waits"))
        #expect(agent.refreshes.count == (policy == .asyncCache ? 1 : 0))
    }

    @Test(arguments: AccessSettings.DownPolicy.allCases)
    func afterAChangeEveryTokenWaitsForAServer(_ policy: AccessSettings.DownPolicy) throws {
        let agent = Agent(policy)
        try agent.learn()
        agent.hear(change: 7)
        #expect(agent.use() == "waits")
    }

    @Test func aServerThatKeepsTheLeaseButDoesNotAnswerDelaysNoKnownTokenForADay() throws {
        try self.agent.learn()
        self.agent.pass(29)
        for _ in 0..<24 {
            #expect(self.agent.use() == "old")
            self.agent.pass(3)
            #expect(self.agent.use() == "old")
            try self.agent.refresh(silence)
            self.agent.pass(3597)
        }
        #expect(self.agent.use() == "waits")
        #expect(self.agent.answer(try self.agent.ask(), silence) == nil)
    }

    // MARK: - Down policies

    @Test(arguments: [
        (AccessSettings.DownPolicy.extendCache, "old", "waits"), (.asyncCache, "old", "waits"), (.allow, "all", "all"),
        (.deny, "nothing", "nothing"),
    ])
    func whileTheServersAreAwayThePolicyDecidesAfterTheTokensTime(
        _ policy: AccessSettings.DownPolicy, known: String, unknown: String
    ) throws {
        let agent = Agent(policy)
        try agent.learn()
        agent.take(.away)
        agent.pass(29)
        #expect(agent.use() == "old")
        agent.pass(1)
        #expect(agent.use() == known && agent.use("unknown") == unknown && agent.refreshes.isEmpty)
        #expect((agent.callers.stored != nil) == (known == "old"))
        agent.take(.using("a"))
        agent.pass(2)
        #expect(agent.use("unknown") == "waits")
    }

    @Test(arguments: [AccessSettings.DownPolicy.allow, .deny])
    func aSearchForAnotherServerIsNoReasonToAllowOrDenyEverything(_ policy: AccessSettings.DownPolicy) {
        let agent = Agent(policy)
        agent.take(.lost)
        #expect(agent.use() == "waits")
    }

    @Test func afterAFailureNobodyWaitsForTwoSeconds() throws {
        try self.agent.learn("s", silence)
        self.agent.pass(1)
        #expect(self.agent.use("other") == "unreachable")
        self.agent.pass(1)
        #expect(self.agent.use("other") == "waits")
    }

    @Test func aTokenExpiresWithoutServers() throws {
        let end = self.agent.moment.wallTime + Nanoseconds.seconds(100).rawValue
        try self.agent.learn("s", rights("old", expiration: end))
        self.agent.take(.away)
        self.agent.pass(99)
        #expect(self.agent.use() == "old" && self.agent.restarted().use() == "old")
        self.agent.pass(2)
        #expect(self.agent.use() == "waits" && self.agent.restarted().use() == "waits")
    }

    @Test func theOpenAnswerOfAServerWithoutAccessControlIsNotStored() throws {
        try self.agent.learn("s", .failure(.refused(.noAccessControl, "ACL support disabled")))
        #expect(self.agent.use() == "all" && self.agent.restarted().use() == "waits")
    }

    // MARK: - Answers that overlap

    @Test func aSlowAnswerDoesNotBringADeletedTokenBack() throws {
        let (slow, quick) = try (self.agent.ask(), self.agent.ask())
        #expect(self.agent.answer(quick, deleted) == nil)
        #expect(self.agent.answer(slow, rights("old")) == "old")
        #expect(self.agent.use() == "waits" && self.agent.restarted().use() == "waits")
    }

    @Test(arguments: [false, true])
    func ofTwoOverlappingAnswersThatDifferNoneIsKept(isInOrder: Bool) throws {
        let (first, second) = try (self.agent.ask(), self.agent.ask())
        #expect(self.agent.answer(isInOrder ? first : second, rights("one")) == "one")
        #expect(self.agent.answer(isInOrder ? second : first, rights("two")) == "two")
        #expect(self.agent.use() == "waits" && self.agent.restarted().use() == "waits")
        try self.agent.learn("s", rights("new"))
        #expect(self.agent.use() == "new")
    }

    @Test(arguments: [false, true])
    func aTokenThatWasAskedForDuringAChangeWorksInAnOutage(isDeleted: Bool) throws {
        let question = try self.agent.ask()
        self.agent.hear(change: 7)
        #expect(self.agent.answer(question, rights("old")) == "old")
        #expect(self.agent.restarted().use() == "waits")
        for _ in 0..<2 { self.agent.repeatIfDue(question) }
        try self.agent.refresh(isDeleted ? deleted : rights("new"))
        #expect(self.agent.restarted().use() == (isDeleted ? "waits" : "new"))
    }

    @Test func overlappingAnswersThatAgreeAreKept() throws {
        let (first, second) = try (self.agent.ask(), self.agent.ask())
        for question in [second, first] { self.agent.answer(question, rights("old")) }
        #expect(self.agent.use() == "old" && self.agent.restarted().use() == "old")
    }

    // MARK: - Changes and histories

    @Test func afterAChangeTheRightsThatAServerCallsOutdatedAreForgotten() throws {
        try self.agent.learn("s", rights("old"))
        try self.agent.learn("t", rights("kept"))
        self.agent.hear(change: 7)
        self.agent.check(try #require(self.agent.nextCheck()), outdated: "old")
        #expect(self.agent.nextCheck() == nil)
        self.agent.take(.away)
        for agent in [self.agent, self.agent.restarted()] {
            #expect(agent.use() == "waits" && agent.use("t") == "kept")
        }
    }

    @Test func rightsThatAServerHasCheckedAfterAChangeNeedNoQuestion() throws {
        try self.agent.learn()
        self.agent.hear(change: 7)
        #expect(self.agent.use() == "waits")
        self.agent.check(try #require(self.agent.nextCheck()), outdated: "another")
        #expect(self.agent.nextCheck() == nil)
        self.agent.take(.lost)
        #expect(self.agent.use() == "old")
    }

    @Test func aNewHistoryEndsAllRightsAndIndexes() throws {
        self.agent.hear(change: 700)
        try self.agent.learn()
        self.agent.prefer("s")
        let late = try self.agent.ask("t")
        self.agent.take(.newHistory)
        self.agent.answer(late, rights("old"))
        #expect(try self.agent.ask("u").since == 0)
        #expect(self.agent.nextChange(wait: .seconds(1)).request.target.contains("index=0&"))
        self.agent.take(.away)
        for agent in [self.agent, self.agent.restarted()] {
            #expect(agent.use() == "waits" && agent.use("t") == "waits")
        }
    }

    @Test func aNewHistoryEndsAnOutageForTheDownPolicy() {
        let agent = Agent(.allow)
        agent.take(.away)
        agent.take(.newHistory)
        #expect(agent.use() == "waits")
    }

    @Test func aLateReportOfAChangeInTheOldHistoryIsIgnored() throws {
        let inquiry = self.agent.nextChange(wait: .seconds(60))
        self.agent.take(.newHistory)
        self.agent.heard(inquiry, index: 700)
        #expect(try self.agent.ask().since == 0)
    }

    @Test func anAgentWithAThousandTokensWaitsOnlyForThose() throws {
        for number in 0..<1000 { try self.agent.learn("s\(number)", rights("a\(number)")) }
        let request = self.agent.nextChange().request
        #expect(request.target.hasSuffix("&only") && request.body.split(separator: 0x0A).count == 1000)
    }

    @Test func rightsAreForgottenWhenTheyCanNoLongerCountInAnOutage() throws {
        func known() -> [String] {
            self.agent.tidy()
            return String(decoding: self.agent.nextChange().request.body, as: UTF8.self).split(separator: "\n")
                .map(String.init)
        }
        try self.agent.learn("s", rights("idle"))
        try self.agent.learn("t", rights("short", expiration: self.agent.moment.wallTime + 60_000_000_000))
        #expect(known() == ["idle", "short"])
        self.agent.pass(86_399)
        #expect(known() == ["idle"] && self.agent.restarted().use() == "idle")
        self.agent.pass(1801)
        #expect(known() == [])
        #expect(try self.agent.callers.stored?.bytes() == Array("{}".utf8))
    }

    // MARK: - The disk

    @Test func theTokensOfProxiesThatHaveGoneGiveWayAfterAnHour() throws {
        for number in 0..<1024 {
            try self.agent.learn("proxy \(number)")
            self.agent.prefer("proxy \(number)")
            if number == 0 { self.agent.pass(1) }
        }
        self.agent.pass(3600)
        self.agent.prefer("proxy 0")
        self.agent.tidy()
        try self.agent.learn("client")
        let later = self.agent.restarted()
        #expect(later.use("client") == "old" && later.use("proxy 0") == "old")
    }

    @Test func unchangedRightsAreWrittenAgainOnlyOnceAnHour() throws {
        var versions: [UInt64?] = []
        for _ in 0..<3 {
            try self.agent.learn()
            versions.append(self.agent.callers.stored?.version)
            self.agent.pass(1800)
        }
        #expect(versions == [1, 1, 2])
    }

    @Test func aFullStoreTakesAProxysTokenAtOnceAndAClientsOnlyForAnIdleOne() throws {
        try self.agent.learn("first proxy")
        self.agent.prefer("first proxy")
        for number in 1..<1024 {
            self.agent.pass(1)
            try self.agent.learn("client \(number)")
        }
        try self.agent.learn("early client")
        try self.agent.learn("second proxy")
        self.agent.prefer("second proxy")
        self.agent.pass(3600)
        try self.agent.learn("late client")
        let later = self.agent.restarted()
        for kept in ["first proxy", "second proxy", "late client", "client 3"] { #expect(later.use(kept) == "old") }
        for gone in ["early client", "client 1", "client 2"] { #expect(later.use(gone) == "waits") }
    }

    @Test func beyondEightMebibytesOnlyTheTokensOfProxiesAreStored() throws {
        try self.agent.learn("idle")
        self.agent.pass(3600)
        try self.agent.learn("large", rights("large", label: String(repeating: "x", count: 8 << 20)))
        for secret in ["client", "proxy"] { try self.agent.learn(secret) }
        self.agent.prefer("proxy")
        let later = self.agent.restarted()
        #expect(later.use("client") == "waits" && later.use("proxy") == "old")
    }

    @Test func theFileOfAVersionThatStoredOnlyProxiesStillOpens() throws {
        let rules = #"[{"level":"read","match":"name","name":"a","resource":"key"}]"#
        let wire =
            #"{"accessor":"proxy","defaultPolicy":"deny","isAnonymous":false,"label":"","method":"","#
            + #""parts":[{"name":"p","role":"","rules":\#(rules)}]}"#
        // The name is the hash of "secret".
        let file =
            #"{"K7gNU3sdo+OL0wNhqoVWhr3g6s1xYv72ol\/pe\/Unols=":"#
            + #"{"caller":"\#(Data(wire.utf8).base64EncodedString())","confirmed":1700000000000000000}}"#
        let agent = Agent(stored: try StoredCallers(lifetime: Agent.day, bytes: Array(file.utf8)))
        agent.take(.away)
        agent.pass(86_399)
        #expect(agent.use("secret") == "proxy" && agent.use("other") == "waits")
        var callers = agent.callers
        let caller = callers.known(TokenMark("secret"), at: agent.moment)
        #expect(caller?.permits(.read(.key, "a")) == true && caller?.permits(.write(.key, "a")) == false)
        agent.pass(1)
        #expect(agent.use("secret") == "waits")
    }
}

struct BusyServerTests {
    @Test(
        arguments: [AccessSettings.DownPolicy.allow, .deny, .extendCache, .asyncCache],
        [ClusterError.overloaded(leaderOnly: false), .overloaded(leaderOnly: true), .refused(.tooMany, "busy")])
    func aBusyServerIsNoOutage(policy: AccessSettings.DownPolicy, error: ClusterError) throws {
        let agent = Agent(policy)
        try agent.learn("revoked")
        agent.hear(change: 7)
        for secret in ["made up", "revoked"] {
            #expect(agent.answer(try agent.ask(secret), .failure(error)) == nil)
            #expect(agent.use(secret) == "waits")
        }
    }

    @Test(arguments: [false, true]) func aSlowServerThatRenewsTheLeaseOpensNothing(renews: Bool) throws {
        let agent = Agent(.allow)
        let question = try agent.ask()
        if renews { agent.live(4) } else { agent.pass(4) }
        agent.answer(question, .failure(.outcomeUnknown("no answer")))
        #expect(agent.use() == (renews ? "waits" : "all"))
    }

    @Test func madeUpTokensPushOutNoKnownOneInAnOutage() throws {
        let agent = Agent(.deny)
        try agent.learn()
        agent.take(.away)
        #expect((0..<9_000).allSatisfy { agent.use("made up \($0)") == "nothing" })
        #expect(agent.use() == "old")
    }
}
