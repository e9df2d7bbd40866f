import APIModel
import HealthChecks
import LocalAgent
import Protocol
import Testing
import Threads
import Units

/// From a request to the agent's disk.
@Suite struct WriteTests {
    @Test func aCallerIsAnsweredWhenDiskAndCatalogHaveTheChange() {
        var agent = Script.synced()
        #expect(agent.register(service("web"), 1) == ["store +service:web -removal:s:web"])
        #expect(agent.core.state.services.isEmpty)
        #expect(agent.stored() == ["propose +web"])
        #expect(agent.core.state.services.map(\.id) == ["web"])
        #expect(agent.proposed() == ["answer 1"])
        #expect(agent.core.outOfSync == 0)
    }

    @Test func aRequestThatComesTooEarlyWaitsForTheStart() {
        var agent = Script()
        #expect(agent.register(service("web"), 1) == [])
        #expect(agent.start() == ["answer 0", "store +service:web -removal:s:web", "read"])
        var other = Script()
        _ = other.register(service("web"), 1)
        #expect(other.tell { $0.stop(at: $1) } == ["refuse 1: this agent is stopping"])
    }

    @Test func aDiskThatFailsChangesNothing() {
        var agent = Script.synced()
        _ = agent.register(service("web"), 1)
        let generation = agent.core.generation
        #expect(agent.stored("no space left") == ["refuse 1: writing the agent's local state failed: no space left"])
        #expect(agent.core.state.services.isEmpty && agent.core.generation == generation)
    }

    @Test func requestsThatComeWhileTheDiskWritesShareTheNextTransaction() {
        var agent = Script.synced()
        #expect(agent.register(service("a"), 1) == ["store +service:a -removal:s:a"])
        #expect(agent.register(service("b"), 2) == [])
        #expect(agent.register(service("c"), 3) == [])
        // This request depends on the previous one.
        #expect(agent.register(service("c") { $0.port = 7 }, 4) == [])
        #expect(
            agent.stored() == ["store +service:b -removal:s:b +service:c -removal:s:c", "propose +a"])
        #expect(agent.stored() == ["store +service:c -removal:s:c"])
        #expect(agent.core.state.services.map(\.port) == [0, 0, 0])
        _ = agent.stored()
        #expect(agent.core.state.services.map(\.port) == [0, 0, 7])
        #expect(agent.proposed() == ["answer 1", "propose +b, +c"])
        #expect(agent.proposed() == ["answer 2", "answer 3", "answer 4"])
    }

    @Test func tooManyWaitingRequestsAreRefused() {
        var agent = Script.synced { $0.maximumPendingWrites = 1 }
        _ = agent.register(service("a"), 1)
        #expect(agent.register(service("b"), 2) == [])
        #expect(
            agent.register(service("c"), 3) == [
                "refuse 3: too many registrations are waiting for the agent's disk: try again"
            ])
        let other = LocalWriter(isLimited: false, owner: Owner(address: "other")) { _ in nil }
        let request = AgentRequest.putService(service("d"), replacesChecks: false, configured: false)
        #expect(agent.tell { $0.request(request, by: other, token: 4, at: $1) } == [])
    }

    @Test func aRequestThatChangesNothingGoesToTheCatalogAndNotToTheDisk() {
        var agent = Script.synced()
        _ = agent.register(service("web"), 1)
        _ = agent.stored()
        _ = agent.proposed()
        #expect(agent.register(service("web"), 2) == ["propose +web"])
        #expect(agent.proposed() == ["answer 2"])
    }

    @Test func aRepeatedRegistrationWaitsForTheCatalogToo() {
        var agent = Script.synced()
        _ = agent.register(service("web"), 1)
        _ = agent.stored()
        // The first caller has gone. The next one repeats the registration.
        #expect(agent.tell { $0.abandoned(1, at: $1) } == ["answer 1"])
        #expect(agent.register(service("web"), 2) == [])
        #expect(agent.proposed() == ["propose +web"])
        #expect(agent.proposed() == ["answer 2"])
    }

    @Test func aRemovalIsForgottenWhenTheCatalogHasDoneIt() {
        var agent = Script.synced()
        _ = agent.register(service("web") { $0.checks = [ttlCheck("c")] }, 1)
        _ = agent.stored()
        _ = agent.proposed()
        #expect(
            agent.request(.removeService("web"), 2)
                == ["store -check:c -check_state:c +removal:c:c -service:web +removal:s:web"])
        #expect(agent.stored() == ["stop c", "propose -web, -c"])
        #expect(agent.core.outOfSync == 2)
        #expect(agent.proposed() == ["answer 2", "store -removal:s:web -removal:c:c"])
        #expect(agent.core.outOfSync == 2)
        #expect(agent.stored() == [])
        #expect(agent.core.outOfSync == 0)
    }

    @Test func aReportIsAnsweredBeforeItIsOnDisk() {
        var agent = Script.synced()
        _ = agent.request(.putCheck(ttlCheck("c"), configured: false), 1)
        _ = agent.stored()
        _ = agent.proposed()
        #expect(agent.update("c", "passing", token: 2) == ["start c", "store +check_state:c", "propose +c=passing"])
        #expect(agent.proposed() == ["answer 2"])
        // An unchanged status is confirmed at once.
        #expect(agent.update("c", "passing", token: 3) == ["start c", "answer 3"])
        #expect(agent.stored() == ["renew c"])
        #expect(agent.update("c", "dead", token: 4) == ["refuse 4: Invalid check status: 'dead'"])
        #expect(agent.update("x", "passing", token: 5) == ["refuse 5: x"])
    }

    @Test func anAgentThatStopsSaysThatTheCatalogWillHearLater() {
        var agent = Script.synced()
        _ = agent.register(service("web"), 1)
        _ = agent.stored()
        let said = agent.tell { $0.stop(at: $1) }
        #expect(said.count == 1 && said[0].contains("refuse 1") && said[0].contains("after the next start"))
        #expect(agent.core.nextDeadline == nil)
        // Requests are still written to the disk.
        #expect(agent.register(service("db"), 2) == ["store +service:db -removal:s:db"])
        #expect(agent.stored().count == 1)
        #expect(agent.core.state.services.map(\.id) == ["db", "web"])
    }
}

/// The results of checks.
@Suite struct ResultTests {
    private var polled: CheckDefinition {
        var check = CheckDefinition()
        check.id = "c"
        check.name = "c"
        check.tcp = "127.0.0.1:1"
        check.interval = .seconds(10)
        check.status = "passing"
        return check
    }

    @Test func aResultOfARunnerThatWasReplacedIsDropped() throws {
        var agent = Script.synced()
        _ = agent.request(.putCheck(self.polled, configured: false), 1)
        var runs: [UInt64] = []
        for case .startCheck(_, let run, _) in agent.core.stored(at: agent.now) { runs.append(run) }
        _ = agent.proposed()
        _ = agent.request(.putCheck(ttlCheck("c"), configured: false), 2)
        _ = agent.stored()
        let late = CheckReport(id: "c", run: try #require(runs.first), status: .warning, output: "")
        #expect(agent.tell { $0.checked(late, at: $1) } == [])
        #expect(agent.core.state.checks.map(\.status) == ["passing"])
    }

    @Test func aRestartTakesNoServiceOut() {
        var first = Script.synced()
        var disk: [StoredRow] = []
        for case .store(let changes) in first.core.request(
            .putCheck(self.polled, configured: false), token: 1, at: first.now)
        {
            for case .put(let row) in changes { disk.append(row) }
        }
        _ = first.stored()
        let found = catalogNode(checks: first.core.state.checks)
        var second = Script()
        _ = second.start(disk)
        #expect(second.core.state.checks.map(\.status) == ["critical"])
        // The check gets its status from the catalog until it has run.
        #expect(second.read(found) == [])
        #expect(second.core.state.checks.map(\.status) == ["passing"])
        #expect(second.core.outOfSync == 0 && !second.core.isSettled)
    }
}

/// Services that were critical for too long.
@Suite struct OverdueTests {
    private func doomed(_ name: String) -> ServiceDefinition {
        service(name) {
            $0.checks = [
                ttlCheck {
                    $0.status = "passing"
                    $0.deregisterCriticalServiceAfter = .seconds(60)
                }
            ]
        }
    }

    private func withTwo() -> Script {
        var agent = Script.synced()
        for name in ["a", "b"] {
            _ = agent.register(self.doomed(name), 1)
            _ = agent.stored()
            _ = agent.proposed()
            _ = agent.update("service:\(name)", "critical", token: 2)
            _ = agent.stored()
            _ = agent.proposed()
        }
        return agent
    }

    @Test func aServiceThatStaysCriticalIsRemoved() {
        var agent = self.withTwo()
        #expect(agent.pass(.seconds(59)).filter { $0.hasPrefix("store") } == [])
        let said = agent.pass(.seconds(2)).filter { $0.hasPrefix("store") }
        #expect(said.count == 1 && said[0].contains("-service:a"))
        // The next one follows if it is still critical.
        #expect(agent.stored().contains { $0.hasPrefix("store") && $0.contains("-service:b") })
        _ = agent.stored()
        #expect(agent.core.state.services.isEmpty)
    }

    @Test func aServiceWhoseCheckHasNoResultYetStays() {
        var agent = Script.synced()
        let check = ttlCheck { $0.deregisterCriticalServiceAfter = .seconds(60) }
        _ = agent.register(service("web") { $0.checks = [check] }, 1)
        _ = agent.stored()
        _ = agent.proposed()
        #expect(agent.pass(.seconds(100)).filter { $0.hasPrefix("store") } == [])
    }

    @Test func aServiceThatRecoversWhileAnotherIsBeingRemovedStays() {
        var agent = self.withTwo()
        _ = agent.pass(.seconds(61))
        _ = agent.update("service:b", "passing", token: 3)
        _ = agent.stored()
        _ = agent.stored()
        _ = agent.pass(.seconds(61))
        #expect(agent.core.state.services.map(\.id) == ["b"])
    }
}
