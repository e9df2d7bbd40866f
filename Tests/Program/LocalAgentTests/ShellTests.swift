import Glibc
import LocalAgent
import Protocol
import TestSupport
import Testing
import Units

/// The actor around `AgentCore`: its tasks, timers and waiting callers.
@Suite(.timeLimit(.minutes(1))) struct ShellTests {
    private let bench = Bench()

    @Test func everyCallerGetsAnAnswerWhenTheAgentStops() async throws {
        let agent = try await self.bench.agent { $0.catalogWait = .seconds(3600) }
        try await settled(agent)
        // From now on, nobody learns that the catalog has a registration.
        self.bench.cluster.holdAnswers(true)
        let callers = (0..<60).map { number in
            Task {
                try await agent.registerService(service("s\(number)"), replaceExistingChecks: false)
            }
        }
        var dice = SeededGenerator(seed: getenv("TEST_SEED").flatMap { UInt64(String(cString: $0)) } ?? 1)
        for caller in callers where dice.chance(50) { caller.cancel() }
        try await eventually("all services are on disk") { self.bench.store.rows(.service).count == 60 }
        async let end: Void = agent.stop()
        for caller in callers { _ = await caller.result }
        self.bench.cluster.holdAnswers(false)
        await end
        #expect(await agent.state().services.count == 60)
    }

    @Test func anAgentThatStopsBeforeItsStartRefusesAllRequests() async throws {
        let agent = self.bench.newAgent()
        let early = Task { try await agent.registerService(service("web"), replaceExistingChecks: false) }
        try await Task.sleep(for: .milliseconds(20))
        await agent.stop()
        await #expect(throws: LocalAgentError.failed("this agent is stopping")) { try await early.value }
        await #expect(throws: LocalAgentError.failed("this agent is stopping")) {
            try await agent.deregisterService("web")
        }
        await #expect(throws: LocalAgentError.failed("this agent is stopping")) { try await agent.start() }
        #expect(self.bench.store.rows.isEmpty)
    }

    @Test func aStoppedAgentWritesNothingToTheCatalog() async throws {
        let agent = try await self.bench.agent { $0.syncInterval = .milliseconds(10) }
        try await settled(agent)
        await agent.stop()
        var command = LogCommand()
        command.deregister.node = "n1"
        self.bench.cluster.apply(command)
        try await Task.sleep(for: .milliseconds(80))
        #expect(self.bench.cluster.catalog == nil)
    }

    @Test func noTimerKeepsAnAgentAlive() async throws {
        var agent: LocalAgent? = try await self.bench.agent()
        try await agent?.registerCheck(ttlCheck("c"))
        weak let remaining = agent
        await agent?.stop()
        agent = nil
        try await eventually("the agent is gone") { remaining == nil }
    }
}
