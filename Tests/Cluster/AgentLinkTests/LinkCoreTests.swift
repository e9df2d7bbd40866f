import AgentLink
import ClusterAPI
import NodeParts
import Protocol
import Registry
import Testing
import Transport
import Units

/// A link in virtual time. Names are resolved at once, and servers answer when a test says so.
private final class Link {
    private(set) var core: LinkCore
    private(set) var now: Instant = .start + .seconds(1000)
    private(set) var renewals: [LeaseRenewal] = []
    /// By address: the last request for the lease.
    private(set) var calls: [String: UInt64] = [:]
    private var lines: [String] = []
    private let names: [String: [String]]

    init(_ servers: [String] = ["a", "b"], names: [String: [String]] = [:], seen: HistoryPosition = HistoryPosition()) {
        self.core = LinkCore(candidates: ServerCandidates(given: servers), position: seen, seed: 1)
        self.names = names
        self.obey(self.core.start(at: self.now))
    }

    /// A link that uses the server `a`.
    static func using(history: UInt64 = 0, applied: UInt64 = 0) -> Link {
        let link: Link = .init()
        link.accept("a", history: history, applied: applied)
        _ = link.take()
        return link
    }

    /// A link of a large cluster that has lost `a`, has reached no server in one round, and now asks `b`.
    static func inOutage(haveEnded: Bool, spreadMs: UInt32 = 1000) -> Link {
        let link: Link = .init(["a", "b", "c"])
        link.accept("a") { $0.spreadMs = spreadMs }
        link.cut("a")
        _ = link.take()
        for address in ["b", "c", "a"] {
            #expect(link.nextAsked() == ["ask \(address)"])
            let error: TransportError = .unreachable(
                address: address, reason: "", reached: haveEnded ? .machine : .nothing)
            link.answer(link.calls[address], .failure(error))
        }
        #expect(link.nextAsked() == ["ask b"])
        return link
    }

    /// Passes time until a server is asked.
    func nextAsked() -> [String] {
        for _ in 0..<1000 where !self.lines.contains(where: { $0.hasPrefix("ask") }) { self.pass(milliseconds: 10) }
        return self.take().filter { $0.hasPrefix("ask") }
    }

    /// What has happened since the last call.
    func take() -> [String] {
        defer { self.lines = [] }
        return self.lines
    }

    func pass(milliseconds: UInt64) {
        let end: Instant = self.now + .milliseconds(milliseconds)
        while let due = self.core.nextDeadline, due <= end {
            self.now = max(self.now, due)
            self.obey(self.core.tick(at: self.now))
        }
        self.now = end
    }

    func accept(_ address: String, history: UInt64 = 0, applied: UInt64 = 0, contact: Nanoseconds = .zero) {
        var response: PeerResponse = .init()
        (response.ack.history, response.ack.applied, response.ack.lastContactNs) = (history, applied, contact.rawValue)
        self.answer(self.calls[address], .success(response))
    }

    func accept(_ address: String, _ fill: (inout PeerAck) -> Void) {
        var response: PeerResponse = .init()
        fill(&response.ack)
        self.answer(self.calls[address], .success(response))
    }

    func refuse(_ address: String, _ code: UInt32 = 503, _ text: String = "no leader") {
        var response: PeerResponse = .init()
        (response.errorCode, response.error) = (code, text)
        self.answer(self.calls[address], .success(response))
    }

    func show(_ index: UInt64) { self.core.note(shown: LogIndex(index)) }
    func fail(_ address: String) { self.answer(self.calls[address], .failure(.timedOut(sent: true))) }
    func cut(_ address: String) { self.obey(self.core.lost(address, reason: "reset", at: self.now)) }

    func answer(_ number: UInt64?, _ result: Result<PeerResponse, TransportError>) {
        #expect(number != nil, "this server was never asked")
        self.obey(self.core.answered(number ?? 0, result, at: self.now))
    }

    private func obey(_ directives: [LinkCore.Directive]) {
        var later: [LinkCore.Directive] = []
        for directive in directives {
            switch directive {
            case .lookUp(let name, let number):
                later += self.core.lookedUp(number, places: self.names[name] ?? [name], at: self.now)
            case .askLease(let address, let isFirst, let number):
                self.calls[address] = number
                self.lines.append("\(isFirst ? "ask" : "renew") \(address)")
            case .close(let address): self.lines.append("close \(address)")
            case .announce(.using(let address)): self.lines.append("using \(address)")
            case .announce(.renewed(let renewal)): self.renewals.append(renewal)
            case .announce(.lost): self.lines.append("lost")
            case .announce(.away): self.lines.append("away")
            case .announce(.newHistory): self.lines.append("new history")
            case .trace(.notAccepted(let address, _)): self.lines.append("warn of \(address)")
            case .trace(.noServer): self.lines.append("warn of all")
            case .maintain, .trace: break
            }
        }
        if !later.isEmpty { self.obey(later) }
    }
}

private func position(_ history: UInt64, _ applied: UInt64) -> HistoryPosition {
    HistoryPosition(history: HistoryID(history), applied: LogIndex(applied))
}

@Suite struct LinkCoreTests {
    @Test func aBusyServerStaysInUse() {
        let link = Link.using()
        link.pass(milliseconds: 2000)
        for _ in 0..<100 {
            #expect(link.take() == ["renew a"])
            link.answer(link.calls["a"], .failure(.overloaded("busy")))
            link.pass(milliseconds: 100)
        }
        #expect(link.core.server == "a" && link.renewals.count == 1)
    }

    // MARK: - The search

    @Test func serversAreAskedInOrderAndTheFirstThatAgreesIsUsed() {
        let link = Link(["a", "b", "c"])
        link.pass(milliseconds: 49)
        #expect(link.take() == ["lost", "ask a"])
        link.pass(milliseconds: 1)
        #expect(link.take() == ["ask b"])
        link.accept("b")
        link.pass(milliseconds: 1000)
        #expect(link.take() == ["using b", "close a"])
        #expect(link.core.standing == .using("b"))
    }

    @Test func theNextSearchBeginsWithAnotherServer() {
        let link = Link.using()
        link.cut("a")
        link.pass(milliseconds: 50)
        #expect(link.take() == ["close a", "lost", "ask b", "ask a"])
    }

    @Test func aServerWithTwoNamesIsAskedOnceAndANameWithoutAddressStopsNothing() {
        let link = Link(["none", "one", "both"], names: ["none": [], "one": ["a"], "both": ["a", "b"]])
        link.pass(milliseconds: 1000)
        #expect(link.take() == ["lost", "ask a", "ask b"])
    }

    @Test func anAgentThatIsNotAcceptedSaysWhyAndWarnsOnce() {
        let link = Link(["a"])
        for _ in 0..<3 {
            link.refuse("a", 403, "revoked")
            link.pass(milliseconds: 100)
        }
        #expect(link.take().count { $0 == "warn of a" } == 1)
        #expect(link.core.withoutServer == .notAccepted("The connection to the server at a is refused: revoked"))
        link.accept("a")
        #expect(link.core.withoutServer == .noServers)
    }

    @Test func aLongSearchSlowsDownAndWarnsOnce() {
        let link = Link(["a"])
        var pauses: [Nanoseconds] = []
        for _ in 0..<60 {
            link.fail("a")
            pauses.append(link.core.nextDeadline?.since(link.now) ?? .zero)
            link.pass(milliseconds: (pauses.last?.rawValue ?? 0) / 1_000_000 + 1)
        }
        #expect(pauses.prefix(45).allSatisfy { $0 == .milliseconds(100) })
        #expect(pauses.suffix(5).allSatisfy { $0 >= .milliseconds(500) && $0 <= .seconds(1) })
        #expect(link.take().count { $0 == "warn of all" } == 1)
    }

    @Test func inALargeClusterTheSearchBeginsLaterAndAsksOneServerAtATime() {
        let link = Link(["a", "b", "c"])
        link.accept("a") { $0.spreadMs = 10_000 }
        link.cut("a")
        #expect(link.take() == ["lost", "ask a", "using a", "close a", "lost"])
        while link.calls["b"] == nil { link.pass(milliseconds: 10) }
        link.pass(milliseconds: 2000)
        #expect(link.take() == ["ask b"])
        link.fail("b")
        #expect(Array(link.take().prefix(2)) == ["close b", "ask c"])
    }

    @Test func inALargeClusterAnAgentThatIsCutOffAsksOnceMoreBeforeItsLeaseEnds() {
        let link = Link(["a"])
        let renewed = link.now
        link.accept("a") { $0.spreadMs = 10_000 }
        #expect(
            link.core.nextDeadline.map { $0 > renewed + .milliseconds(3900) && $0 <= renewed + .seconds(4) } == true)
        link.cut("a")
        var asked: [Nanoseconds] = []
        for _ in 0..<1200 {
            link.pass(milliseconds: 100)
            guard link.take().contains("ask a") else { continue }
            asked.append(link.now.since(renewed))
            link.fail("a")
        }
        #expect(asked.contains { $0 >= .seconds(11) && $0 <= .milliseconds(12_500) }, "\(asked)")
        #expect(asked.count { $0 > .seconds(40) } <= 7, "\(asked)")
    }

    @Test(arguments: [(1000, 8), (10_000, 15)] as [(UInt32, UInt64)])
    func inALargeClusterAnAgentWaitsAWhileAtAStartingServerWithOneConnection(spreadMs: UInt32, seconds: UInt64) {
        let link = Link.inOutage(haveEnded: true, spreadMs: spreadMs)
        let end = link.now + .seconds(seconds)
        while link.now < end {
            link.refuse("b")
            #expect(link.take().allSatisfy { $0 == "warn of all" })
            #expect(link.nextAsked() == ["ask b"])
        }
        #expect(link.now <= end + .milliseconds(10))
        link.refuse("b")
        link.accept("c")
        #expect(link.take() == ["ask c", "using c", "close b"])
    }

    @Test func anAgentWhoseLeaseMayEndDoesNotWaitAtAStartingServer() {
        let link = Link.inOutage(haveEnded: false)
        for address in ["b", "c", "a"] { link.refuse(address) }
        #expect(link.take() == ["ask c", "ask a", "close c", "close a"])
        #expect(link.nextAsked() == ["ask b"])
        link.accept("b")
        #expect(link.take() == ["using b"])
    }

    @Test func aKeptConnectionThatEndsIsClosed() {
        let link = Link.inOutage(haveEnded: true)
        link.refuse("b")
        link.cut("b")
        #expect(link.take() == ["close b"])
        #expect(link.nextAsked() == ["ask c"])
    }

    @Test(arguments: [true, false]) func anAgentMovesOnlyIfTheOtherServerAgrees(agrees: Bool) {
        let link = Link()
        link.accept("a") { $0.moveTo = "b" }
        #expect(link.take().suffix(2) == ["using a", "ask b"])
        if agrees { link.accept("b") } else { link.fail("b") }
        link.pass(milliseconds: 10_000)
        #expect(link.core.server == (agrees ? "b" : "a") && link.take().last == (agrees ? "close a" : "close b"))
    }

    // MARK: - The server in use

    @Test func aRenewalCountsFromWhenItsRequestLeft() {
        let link = Link.using()
        link.pass(milliseconds: 1999)
        #expect(link.take().isEmpty)
        link.pass(milliseconds: 1)
        let sent = link.now
        link.pass(milliseconds: 700)
        link.accept("a", history: 5, applied: 9, contact: .seconds(1))
        #expect(link.take() == ["renew a"])
        #expect(link.renewals.last == LeaseRenewal(sent: sent, serverContact: .seconds(1), position: position(5, 9)))
        #expect(link.core.nextDeadline == sent + NodeProtocol.leaseInterval)
    }

    @Test func aNodeThatIsNotInTheCatalogKeepsItsServer() {
        let link = Link()
        link.refuse("a", 404, "")
        #expect(link.core.server == "a" && !link.core.isInCatalog)
        link.pass(milliseconds: 2000)
        link.accept("a")
        #expect(link.core.isInCatalog)
    }

    @Test func aServerThatRefusesTheLeaseIsUsedUntilAnotherAgreesAndMayThenFinishItsAnswers() {
        let link = Link.using()
        link.pass(milliseconds: 2000)
        link.refuse("a")
        #expect(link.take() == ["renew a", "ask b"])
        #expect(link.core.server == "a" && link.renewals.count == 1)
        link.accept("b")
        link.pass(milliseconds: 9999)
        #expect(link.take() == ["using b", "renew b"])
        link.pass(milliseconds: 1)
        #expect(link.take() == ["close a"])
    }

    @Test func aServerThatAgreesAgainEndsTheSearch() {
        let link = Link.using()
        link.pass(milliseconds: 2000)
        link.refuse("a")
        link.pass(milliseconds: 100)
        link.accept("a")
        link.accept("b")
        #expect(link.take() == ["renew a", "ask b", "renew a", "close b"])
        #expect(link.core.server == "a")
    }

    @Test func aSilentServerIsLeftAtOnce() {
        let link = Link.using()
        link.pass(milliseconds: 4000)
        link.fail("a")
        #expect(link.take() == ["renew a", "close a", "lost", "ask b"])
        #expect(link.core.standing == .lost)
    }

    @Test func theEndOfAnotherConnectionChangesNothing() {
        let link = Link.using()
        link.cut("b")
        #expect(link.take().isEmpty && link.core.server == "a")
    }

    // MARK: - Away

    @Test func theServersAreAwayAfterThreeSecondsWithoutOne() {
        let link = Link.using()
        link.cut("a")
        link.pass(milliseconds: 50)
        link.fail("a")
        link.fail("b")
        link.pass(milliseconds: 2949)
        #expect(link.core.standing == .lost)
        link.pass(milliseconds: 1)
        #expect(link.core.standing == .away)
        link.pass(milliseconds: 10_000)
        #expect(link.take().count { $0 == "away" } == 1)
        link.accept("b")
        #expect(link.core.standing == .using("b") && !link.core.isAway)
    }

    @Test func aQuickChangeOfTheServerIsNoAbsence() {
        let link = Link.using()
        link.cut("a")
        link.accept("b")
        link.pass(milliseconds: 10_000)
        #expect(!link.take().contains("away"))
    }

    @Test(arguments: [false, true])
    func anAgentThatStartsWaitsBeyondItsFirstRoundOnlyIfAServerHasAnswered(hasAnswered: Bool) {
        let link = Link(["a"])
        if hasAnswered { link.refuse("a") } else { link.fail("a") }
        #expect(link.core.isAway == !hasAnswered)
    }

    // MARK: - Histories

    @Test func anotherIDIsANewHistoryEvenWithAHigherIndexAtTheSameServer() {
        let link = Link.using(history: 1, applied: 100)
        // After a restore, the history has no id for a moment.
        for (history, applied): (UInt64, UInt64) in [(0, 110), (2, 111), (2, 112)] {
            link.pass(milliseconds: 2000)
            link.accept("a", history: history, applied: applied)
        }
        #expect(link.take() == ["renew a", "renew a", "new history", "renew a"])
        #expect(link.renewals.last?.position == position(2, 112))
    }

    @Test func theFirstIDIsNoNewHistory() {
        let link = Link.using(applied: 100)
        link.pass(milliseconds: 2000)
        link.accept("a", history: 1, applied: 101)
        #expect(link.take() == ["renew a"])
    }

    @Test(arguments: [UInt64(0), 1])
    func aLowerIndexAtANewServerIsANewHistoryAndIsToldBeforeTheServerIsUsed(history: UInt64) {
        let link = Link.using(history: 1, applied: 100)
        link.cut("a")
        _ = link.take()
        link.accept("b", history: history, applied: 99)
        #expect(link.take() == ["new history", "using b"])
        #expect(link.renewals.last?.position == position(1, 99))
        link.cut("b")
        link.accept("a", history: 2, applied: 120)
        #expect(link.take().contains("new history"))
    }

    @Test(arguments: [(119, true), (120, false)] as [(UInt64, Bool)])
    func whatAViewHasShownSinceTheLastRenewalCountsAsSeen(applied: UInt64, isNew: Bool) {
        let link = Link.using(history: 1, applied: 100)
        link.show(120)
        // A view has taken the rows of a server that was set back.
        link.show(110)
        link.cut("a")
        link.accept("b", history: 1, applied: applied)
        #expect(link.take().contains("new history") == isNew)
        link.cut("b")
        link.accept("a", history: 1, applied: applied)
        #expect(!link.take().contains("new history"))
    }

    @Test(arguments: [(1, 100, true), (1, 99, false), (2, 200, false)] as [(UInt64, UInt64, Bool)])
    func aServerWithoutALeaderIsUsedIfItHasAllThatWasSeen(history: UInt64, applied: UInt64, isUsed: Bool) {
        var core = LinkCore(candidates: ServerCandidates(given: ["a"]), position: position(1, 100), seed: 1)
        var refusal = PeerResponse()
        (refusal.errorCode, refusal.error) = (503, "this server has no leader")
        (refusal.ack.history, refusal.ack.applied) = (history, applied)
        _ = core.start(at: .start)
        _ = core.lookedUp(1, places: ["a"], at: .start)
        var restarted = core
        _ = restarted.answered(2, .success(refusal), at: .start)
        #expect(restarted.server == nil && restarted.withoutServer == .noLeader)
        var lease: PeerResponse = .init()
        (lease.ack.history, lease.ack.applied) = (1, 100)
        _ = core.answered(2, .success(lease), at: .start)
        _ = core.lost("a", reason: "reset", at: .start)
        _ = core.lookedUp(3, places: ["a"], at: .start)
        _ = core.answered(4, .success(refusal), at: .start)
        #expect(core.server == (isUsed ? "a" : nil))
        // It must still catch up before its lease counts.
        let asksAsNew = core.tick(at: .start + .seconds(1)).contains {
            if case .askLease("a", isFirst: true, _) = $0 { true } else { false }
        }
        #expect(asksAsNew == isUsed)
    }

    @Test func whatWasSeenBeforeARestartCounts() {
        for (history, applied, isNew): (UInt64, UInt64, Bool) in [(1, 100, false), (1, 99, true), (2, 200, true)] {
            let link = Link(seen: position(1, 100))
            link.accept("a", history: history, applied: applied)
            #expect(link.take().contains("new history") == isNew)
        }
    }

    // MARK: - Late answers

    @Test func theLateAnswerOfAServerThatHasLostTheRaceIsIgnored() {
        let link = Link()
        link.pass(milliseconds: 50)
        link.accept("b", history: 1, applied: 100)
        _ = link.take()
        link.accept("a", history: 2, applied: 5)
        #expect(link.take().isEmpty && link.core.server == "b" && link.renewals.count == 1)
    }

    @Test func theLateFailureOfAFormerServerDoesNotEndThePresentOne() {
        let link = Link.using()
        link.pass(milliseconds: 2000)
        link.refuse("a")
        link.pass(milliseconds: 100)
        link.accept("b")
        _ = link.take()
        link.fail("a")
        #expect(link.take().isEmpty && link.core.server == "b")
    }

    @Test func aRenewalThatComesAfterItsConnectionHasEndedBringsNoServerBack() {
        let link = Link.using()
        link.pass(milliseconds: 2000)
        link.cut("a")
        link.accept("a")
        #expect(link.core.standing == .lost && link.renewals.count == 1)
    }
}
