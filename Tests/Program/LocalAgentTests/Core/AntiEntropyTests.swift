import APIModel
import ClusterAPI
import HealthChecks
import LocalAgent
import Protocol
import Testing
import Units

/// When the agent reads and writes the catalog.
@Suite struct AntiEntropyTests {
    /// An agent with one service that is in the catalog.
    private func withWeb(_ change: (inout LocalAgentSettings) -> Void = { _ in }) -> Script {
        var agent = Script.synced(change)
        _ = agent.register(service("web") { $0.checks = [ttlCheck("c")] }, 1)
        _ = agent.stored()
        _ = agent.proposed()
        return agent
    }

    /// All rows of the agent, as the catalog shows them.
    private func rows(_ agent: Script) -> CatalogNode {
        catalogNode(services: agent.core.state.services, checks: agent.core.state.checks)
    }

    @Test func nothingIsWrittenBeforeTheCatalogWasRead() {
        var agent = Script()
        #expect(agent.start() == ["answer 0", "read"])
        _ = agent.register(service("web"), 1)
        #expect(agent.stored() == [])
        #expect(agent.read(nil) == ["propose +web"])
        #expect(agent.proposed() == ["answer 1"])
    }

    @Test func aReadFromBeforeARegistrationDoesNotConfirmIt() {
        var agent = Script.synced()
        _ = (agent.register(service("web"), 1), agent.stored(), agent.proposed())
        #expect(agent.pass(.seconds(120)) == ["read"])
        #expect(agent.register(service("web"), 2) == [])
        #expect(agent.read(self.rows(agent)) == ["propose +web"])
        #expect(agent.proposed() == ["answer 2"])
    }

    @Test func tagsAreNotWrittenUntilThoseOfTheCatalogAreKnown() {
        var agent = Script.synced()
        let web = service("web") { $0.enableTagOverride = true }
        _ = (agent.register(web, 1), agent.stored(), agent.proposed())
        #expect(agent.register(web, 2) == ["read"])
        #expect(agent.tell { $0.catalogNotRead("no leader", at: $1) } == [])
        #expect(agent.pass(.seconds(1)) == ["read"])
    }

    @Test func anInstanceThatOutlivesItsRemovalIsWrittenAgainAtOnce() {
        var agent = self.withWeb()
        var order = RemovalOrder(id: "web", service: "web", time: 1, isAwaited: false)
        order.age = 1_000_000_000
        #expect(agent.tell { $0.obey(order, token: 2, at: $1) }.last == "read")
        #expect(agent.core.state.services.count == 1)
    }

    @Test func aFullSyncComesLessOftenInALargeCluster() {
        var agent = self.withWeb()
        #expect(agent.pass(.seconds(120)) == ["read"])
        var rows = self.rows(agent)
        rows.intervalFactor = 5
        #expect(agent.read(rows) == [])
        #expect(agent.pass(.seconds(299)) == [])
        #expect(agent.pass(.seconds(301)) == ["read"])
    }

    @Test func aFullSyncComesOnceAMinuteAndPutsRightWhatDiffers() {
        var agent = self.withWeb()
        #expect(agent.pass(.seconds(59)) == [])
        #expect(agent.pass(.seconds(61)) == ["read"])
        #expect(agent.read(self.rows(agent)) == [])
        #expect(agent.pass(.seconds(120)) == ["read"])
        var changed = self.rows(agent)
        changed.services[0].port = 99
        #expect(agent.read(changed) == ["propose +web"])
        _ = agent.proposed()
        #expect(agent.pass(.seconds(120)) == ["read"])
        #expect(agent.read(nil) == ["propose +web +c=critical"])
    }

    @Test func whatOthersPutUnderThisNodeIsNotTouched() {
        var agent = self.withWeb()
        var found = self.rows(agent)
        var theirs = LogService()
        theirs.id = "external"
        found.services.append(theirs)
        _ = agent.pass(.seconds(120))
        #expect(agent.read(found) == [])
    }

    @Test func aNewHistoryIsReadAtOnceAndAgainIfAReadWasUnderWay() {
        var agent: Script = self.withWeb()
        #expect(agent.tell { $0.startAnew(at: $1) } == ["read"])
        #expect(agent.tell { $0.startAnew(at: $1) } == [])
        #expect(agent.read(self.rows(agent)) == ["read"])
        #expect(agent.tell { $0.catalogNotRead("no leader", at: $1) } == [])
        #expect(agent.pass(.seconds(1)) == ["read"])
        #expect(agent.read(nil) == ["propose +web +c=critical"])
    }

    @Test func whatWasDeregisteredDoesNotComeBackWithABackup() {
        var agent: Script = self.withWeb()
        var backup: CatalogNode = self.rows(agent)
        var theirs: LogService = .init()
        theirs.id = "external"
        backup.services.append(theirs)
        _ = agent.request(.removeService("web"), 2)
        let removal: [String] = agent.stored().filter { $0.hasPrefix("propose") }
        #expect(removal.count == 1)
        _ = agent.proposed()
        _ = agent.stored()
        #expect(agent.tell { $0.startAnew(at: $1) } == ["read"])
        #expect(agent.read(backup) == removal)
    }

    @Test func aNodeThatTheCatalogHasLostIsBackWithinSeconds() {
        var agent = self.withWeb()
        #expect(agent.pass(.seconds(3), isInCatalog: false) == [])
        #expect(agent.pass(.seconds(2), isInCatalog: false) == ["read"])
    }

    @Test func aWriteThatFailsIsTriedAgainLessAndLessOften() {
        var agent = Script.synced { $0.syncInterval = .seconds(100_000) }
        _ = agent.register(service("web"), 1)
        _ = agent.stored()
        var limit = Nanoseconds.milliseconds(250)
        for _ in 0..<8 {
            #expect(agent.failed() == [])
            #expect(agent.pass(Nanoseconds(limit.rawValue - 1)).filter { $0.hasPrefix("propose") } == [])
            // The pause also has a random part of up to the same length.
            let said = agent.pass(Nanoseconds(limit.rawValue + 1)).filter { !$0.hasPrefix("answer") }
            #expect(said == ["propose +web"])
            limit = min(Nanoseconds(limit.rawValue * 2), .seconds(15))
        }
    }

    @Test func whatTheCatalogRefusesWaitsForTheNextFullSync() {
        var agent = Script.synced()
        _ = agent.register(service("web"), 1)
        _ = agent.stored()
        // The agent checks whether another node has its name.
        #expect(agent.refused("not wanted") == ["read"])
        let said = agent.read(catalogNode())
        #expect(said.count == 1 && said[0].hasPrefix("refuse 1") && said[0].hasSuffix("not wanted"))
        #expect(agent.core.outOfSync == 1)
        #expect(agent.pass(.seconds(14)) == [])
        #expect(agent.pass(.seconds(16)) == ["read"])
        #expect(agent.read(catalogNode()) == ["propose +web"])
    }

    @Test func aRefusalWhoseReasonIsNotKnownIsNoAnswer() {
        var agent = Script.synced()
        _ = agent.register(service("web"), 1)
        _ = agent.stored()
        #expect(agent.refused("reserved") == ["read"])
        #expect(agent.tell { $0.catalogNotRead("no leader", at: $1) } == [])
        #expect(agent.pass(.milliseconds(500)) == ["propose +web"])
        #expect(agent.proposed() == ["answer 1"])
    }

    @Test func aRefusalStopsNeitherWhatCameWithItNorWhatFollows() {
        var agent = Script.synced { $0.maximumSyncBatch = 2 }
        for (token, name) in ["a", "b", "c"].enumerated() {
            _ = agent.register(service(name), UInt64(token + 1))
        }
        _ = agent.stored()
        _ = agent.stored()
        #expect(agent.proposed() == ["answer 1", "propose +b, +c"])
        var result = LogResult()
        var failure = LogResult()
        failure.failure.text = "not wanted"
        result.batch.results = [failure, LogResult()]
        #expect(agent.tell { $0.proposed(.success(result), at: $1) } == ["answer 3", "read"])
        #expect(agent.read(catalogNode()).map { $0.prefix(8) } == ["refuse 2"])
    }

    @Test func anAnswerAboutARemovedServiceSaysNothingAboutItsSuccessor() {
        var agent = Script.synced()
        _ = agent.register(service("web") { $0.port = 1 }, 1)
        _ = agent.stored()
        _ = agent.request(.removeService("web"), 2)
        _ = agent.stored()
        _ = agent.register(service("web") { $0.port = 2 }, 3)
        _ = agent.stored()
        // This answer belongs to the first registration.
        #expect(agent.proposed() == ["propose +web"])
        #expect(agent.proposed() == ["answer 1", "answer 2", "answer 3"])
    }

    @Test func aRemovalOutlivesARestart() throws {
        var disk: [StoredRow] = []
        func keep(_ directives: [AgentDirective]) {
            for case .store(let changes) in directives {
                for case .put(let row) in changes where row.kind == .removal { disk.append(row) }
            }
        }
        var agent = self.withWeb()
        keep(agent.core.request(.removeService("web"), token: 2, at: agent.now))
        #expect(disk.count == 2)
        var next = Script()
        _ = next.start(disk)
        // The catalog does not have the rows, but an earlier registration may still arrive.
        #expect(next.read(catalogNode()) == ["propose -web, -c"])
        #expect(next.proposed() == [])
        #expect(next.core.outOfSync == 0)
        // The registration may have arrived since.
        #expect(next.pass(.seconds(15)) == ["read"])
        #expect(next.read(catalogNode()) == ["propose -web, -c"])
        #expect(next.proposed() == ["store -removal:s:web -removal:c:c"])
    }

    @Test func aLateWriteOfThePreviousProcessIsCorrected() throws {
        var disk: [StoredRow] = []
        var agent = Script.synced()
        for case .store(let changes) in agent.core.request(
            .putService(service("web"), replacesChecks: false, configured: false), token: 1, at: agent.now)
        {
            for case .put(let row) in changes { disk.append(row) }
        }
        #expect(agent.stored() == ["propose +web"])
        let sent = self.rows(agent)
        // The agent crashes. Its next process changes the service, and later removes it.
        var next = Script()
        _ = next.start(disk)
        #expect(next.read(catalogNode()) == ["propose +web"])
        _ = next.proposed()
        _ = next.register(service("web") { $0.port = 7 }, 1)
        _ = next.stored()
        #expect(next.proposed() == ["answer 1"])
        var other = next
        // Only now the first write arrives.
        #expect(next.pass(.seconds(15)) == ["read"])
        #expect(next.read(sent) == ["propose +web"])
        _ = other.request(.removeService("web"), 2)
        #expect(other.stored() == ["propose -web"])
        #expect(other.proposed() == ["answer 2"])
        #expect(other.pass(.seconds(15)) == ["read"])
        #expect(other.read(sent) == ["propose -web"])
        #expect(other.proposed() == ["store -removal:s:web"])
        #expect(other.stored() == [])
        #expect(other.core.outOfSync == 0)
    }

    @Test func aRemovalThatIsRefusedIsToldAgainAfterTheNextFullSync() {
        var agent = self.withWeb()
        _ = agent.request(.removeCheck("c"), 2)
        #expect(agent.stored().last == "propose -c")
        #expect(agent.refused("not now") == ["read"])
        #expect(agent.read(self.rows(agent)).map { $0.prefix(8) } == ["refuse 2"])
        #expect(agent.core.outOfSync == 1)
        #expect(agent.pass(.seconds(30)) == ["read"])
        #expect(agent.read(self.rows(agent)) == ["propose -c"])
        #expect(agent.proposed() == ["store -removal:c:c"])
    }

    @Test func tagsOfTheCatalogWinWhereTheServiceAllowsIt() {
        var agent = Script.synced()
        _ = agent.register(service("web") { $0.enableTagOverride = true }, 1)
        _ = agent.stored()
        _ = agent.proposed()
        var found = self.rows(agent)
        found.services[0].tags = ["theirs"]
        _ = agent.pass(.seconds(120))
        #expect(agent.read(found) == [])
        #expect(agent.core.state.services[0].tags == ["theirs"])
    }

    @Test func metadataThatChangesWhileTheNodeIsWrittenIsWrittenNext() {
        var agent = Script()
        _ = agent.start()
        _ = agent.read(nil)
        #expect(agent.tell { $0.setNodeMeta(["rack": "7"], at: $1) } == [])
        #expect(agent.proposed() == ["propose +node"])
        #expect(agent.proposed() == [])
    }
}

/// Another machine has this node's name in the catalog.
@Suite struct TakenNameTests {
    private var theirs: CatalogNode {
        var web = LogService()
        web.id = "web"
        return catalogNode(id: strangerUUID, services: [web])
    }

    /// An agent that wants to register `web`, and was refused.
    private func refused() -> Script {
        var agent = Script()
        _ = agent.start()
        _ = agent.register(service("web"), 1)
        _ = agent.stored()
        #expect(agent.read(self.theirs) == ["propose +web"])
        #expect(agent.refused("reserved") == ["read"])
        #expect(agent.read(self.theirs) == [])
        return agent
    }

    @Test func theRegistrationIsTriedUntilTheOtherNodeIsGone() {
        var agent = self.refused()
        for _ in 0..<3 {
            #expect(agent.pass(.seconds(1)) == ["propose +web"])
            _ = agent.refused("reserved")
            #expect(agent.read(self.theirs) == [])
        }
        #expect(agent.pass(.seconds(1)) == ["propose +web"])
        #expect(agent.proposed() == ["answer 1"])
    }

    @Test func aNameThatBecomesFreeJustAfterARefusalIsClaimedAtTheNextAttempt() {
        var agent = self.refused()
        #expect(agent.pass(.seconds(1)) == ["propose +web"])
        _ = agent.refused("reserved")
        #expect(agent.read(nil) == [])
        #expect(agent.pass(.seconds(1)) == ["propose +web"])
        #expect(agent.proposed() == ["answer 1"])
    }

    @Test func aNameThatBecomesFreeJustAfterTheFirstRefusalIsClaimedToo() {
        var agent = Script()
        _ = agent.start()
        _ = agent.register(service("web"), 1)
        _ = agent.stored()
        #expect(agent.read(self.theirs) == ["propose +web"])
        _ = agent.refused("reserved")
        #expect(agent.read(nil) == [])
        #expect(agent.pass(.seconds(1)) == ["propose +web"])
        #expect(agent.proposed() == ["answer 1"])
    }

    @Test func aRefusalForAnotherReasonEndsTheAttemptsOnceTheNameIsFree() {
        var agent = self.refused()
        for isLast in [false, true] {
            #expect(agent.pass(.seconds(1)) == ["propose +web"])
            _ = agent.refused("too large")
            #expect(agent.read(nil).contains { $0.hasPrefix("refuse 1") } == isLast)
        }
    }

    @Test func whoeverWaitsForLongLearnsWhoHasTheName() {
        var agent = self.refused()
        var said: [String] = []
        for _ in 0..<20 where said.isEmpty {
            said = agent.pass(.seconds(1)).filter { !$0.hasPrefix("propose") }
            _ = agent.refused("reserved by node 99999999")
            _ = agent.read(self.theirs)
        }
        #expect(said.count == 1 && said[0].hasPrefix("refuse 1") && said[0].contains("reserved by node 99999999"))
        // From now on, the attempts are less frequent.
        #expect(agent.pass(.seconds(14)) == [])
        #expect(agent.pass(.seconds(2)) == ["propose +web"])
    }

    @Test func theOtherNodesServiceOfTheSameIDStays() {
        var agent = self.refused()
        #expect(agent.request(.removeService("web"), 2) == ["store -service:web +removal:s:web"])
        // The catalog has no rows of this agent.
        #expect(agent.stored() == ["answer 2"])
        #expect(agent.pass(.seconds(1)) == ["propose +node"])
        _ = agent.refused("reserved")
        #expect(agent.read(self.theirs) == ["answer 1"])
        // When this node has the name, the removal is sent, because an earlier registration may have arrived.
        _ = agent.pass(.seconds(1))
        #expect(agent.proposed() == ["propose -web"])
        #expect(agent.proposed() == ["store -removal:s:web"])
    }

    @Test func aLostAnswerMayHaveBroughtTheNameBack() {
        var agent = self.refused()
        #expect(agent.pass(.seconds(1)) == ["propose +web"])
        _ = agent.failed(.outcomeUnknown("the connection broke"))
        _ = agent.request(.removeService("web"), 2)
        // The catalog may have the service already.
        #expect(agent.stored() == [])
        #expect(agent.pass(.milliseconds(500)) == ["propose +node"])
        #expect(agent.proposed() == ["propose -web"])
        #expect(agent.proposed() == ["answer 1", "answer 2", "store -removal:s:web"])
    }

    @Test func aNameThatMayHaveBeenTakenMeanwhileIsClaimedBeforeAnythingIsRemoved() {
        var agent = Script.synced()
        _ = agent.register(service("web"), 1)
        _ = agent.stored()
        _ = agent.proposed()
        _ = agent.request(.removeService("web"), 2)
        #expect(agent.stored() == ["propose -web"])
        _ = agent.failed()
        #expect(agent.pass(.milliseconds(500)) == ["propose +node"])
        _ = agent.refused("reserved")
        #expect(agent.read(self.theirs) == ["answer 2"])
    }
}

/// How long callers wait for the catalog.
@Suite struct PatienceTests {
    @Test func withoutServersOnlyTheFirstCallersWaitLong() {
        var agent = Script.synced()
        _ = agent.register(service("a"), 1)
        _ = agent.stored()
        _ = agent.failed()
        #expect(!agent.pass(.milliseconds(4_999)).contains("answer 1"))
        #expect(agent.pass(.milliseconds(1)).contains("answer 1"))
        _ = agent.failed()
        _ = agent.register(service("b"), 2)
        _ = agent.stored()
        #expect(!agent.pass(.milliseconds(249)).contains("answer 2"))
        #expect(agent.pass(.milliseconds(1)).contains("answer 2"))
        #expect(agent.core.outOfSync == 2)
    }
}

/// Outputs that change while the status does not.
@Suite struct OutputReportTests {
    /// An agent whose check is passing with the output "one", as the catalog knows.
    private func passing(_ change: (inout LocalAgentSettings) -> Void = { _ in }) -> Script {
        var agent = Script.synced {
            $0.syncInterval = .seconds(100_000)
            change(&$0)
        }
        _ = agent.request(.putCheck(ttlCheck("c"), configured: false), 1)
        _ = agent.stored()
        _ = agent.proposed()
        _ = agent.update("c", "passing", output: "one", token: 2)
        _ = agent.stored()
        _ = agent.proposed()
        return agent
    }

    private func noted(life: UInt64) -> Result<PeerOutputsNoted, ClusterError> {
        var noted = PeerOutputsNoted()
        noted.life = life
        return .success(noted)
    }

    @Test func theServersHearOfThemOutsideTheLog() {
        var agent = self.passing()
        #expect(
            agent.update("c", "passing", output: "two", token: 3) == ["start c", "answer 3", "store +check_state:c"])
        #expect(agent.pass(.seconds(1)) == ["report c=two"])
        // A server with another `life` gets everything again.
        #expect(agent.tell { $0.reported(self.noted(life: 1), at: $1) } == [])
        #expect(agent.pass(.seconds(1)) == ["report c=two"])
        #expect(agent.tell { $0.reported(self.noted(life: 1), at: $1) } == [])
        // Empty reports show whether the server has restarted. Nothing is written to the catalog.
        for _ in 0..<60 {
            #expect(agent.pass(.seconds(10)) == ["report"])
            #expect(agent.tell { $0.reported(self.noted(life: 1), at: $1) } == [])
        }
        _ = agent.pass(.seconds(10))
        #expect(agent.tell { $0.reported(self.noted(life: 2), at: $1) } == [])
        #expect(agent.pass(.seconds(1)) == ["report c=two"])
    }

    @Test func anOutputThatNoServerTakesIsWrittenInTheEnd() {
        var agent = self.passing()
        _ = agent.update("c", "passing", output: "two", token: 3)
        #expect(agent.pass(.seconds(1)) == ["report c=two"])
        let refusal = Result<PeerOutputsNoted, ClusterError>.failure(.refused(.invalid, "unknown request"))
        #expect(agent.tell { $0.reported(refusal, at: $1) } == [])
        // The next attempt is a minute later.
        #expect(agent.pass(.seconds(60)) == [])
        #expect(agent.pass(.seconds(230)) == ["report c=two"])
        #expect(agent.pass(.seconds(160)) == ["propose +c=passing"])
    }

    @Test func anOutputThatDiffersAloneIsNoReasonToWrite() {
        var agent = self.passing { $0.syncInterval = .seconds(60) }
        let found = catalogNode(checks: agent.core.state.checks)
        _ = agent.update("c", "passing", output: "two", token: 3)
        #expect(agent.pass(.seconds(120)).contains("read"))
        #expect(agent.read(found) == [])
    }

    @Test func withoutAnIntervalEachIsWrittenAtOnce() {
        var agent = self.passing { $0.checkUpdateInterval = .zero }
        #expect(
            agent.update("c", "passing", output: "two", token: 3)
                == ["start c", "answer 3", "store +check_state:c", "propose +c=passing"])
        #expect(agent.pass(.seconds(60)) == [])
    }
}
