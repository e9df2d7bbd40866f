import APIModel
import ClusterAPI
import LocalAgent
import Protocol
import TestSupport
import Testing
import Units

/// Tests that the catalog has everything that an agent has confirmed.
@Suite(.timeLimit(.minutes(1))) struct ConfirmationTests {
    private let bench = Bench()

    @Test func whatIsAnsweredIsInTheCatalog() async throws {
        let agent = try await self.bench.agent { $0.catalogWait = .seconds(20) }
        let catalog = self.bench.cluster
        catalog.setDelay(.milliseconds(20))
        let web = service("web") { $0.checks = [ttlCheck("a"), ttlCheck("b")] }
        try await agent.registerService(web, replaceExistingChecks: false)
        #expect(catalog.service("web") != nil && catalog.check("a") != nil && catalog.check("b") != nil)
        for status in ["passing", "warning", "critical", "passing"] {
            try await agent.updateCheck("a", status: status, output: "")
            #expect(catalog.check("a")?.status == status)
        }
        try await agent.setServiceMaintenance("web", enabled: true, reason: "")
        #expect(catalog.check("_service_maintenance:web") != nil)
        try await agent.setServiceMaintenance("web", enabled: false, reason: "")
        #expect(catalog.check("_service_maintenance:web") == nil)
        try await agent.setNodeMaintenance(enabled: true, reason: "")
        #expect(catalog.check("_node_maintenance") != nil)
        try await agent.registerCheck(ttlCheck("mine"))
        #expect(catalog.check("mine") != nil)
        try await agent.deregisterCheck("mine")
        #expect(catalog.check("mine") == nil)
        let fewer = service("web") { $0.checks = [ttlCheck("a")] }
        try await agent.registerService(fewer, replaceExistingChecks: true)
        #expect(catalog.check("a") != nil && catalog.check("b") == nil)
        try await agent.deregisterService("web")
        #expect(catalog.service("web") == nil && catalog.check("a") == nil)
        await agent.stop()
    }

    @Test func aSidecarIsThereWithItsService() async throws {
        let agent = try await self.bench.agent { $0.catalogWait = .seconds(20) }
        self.bench.cluster.setDelay(.milliseconds(20))
        let web = service("web") {
            $0.port = 80
            $0.sidecar = [ServiceDefinition()]
        }
        try await agent.registerService(web, replaceExistingChecks: false)
        #expect(self.bench.cluster.service("web-sidecar-proxy") != nil)
        try await agent.deregisterService("web")
        #expect(self.bench.cluster.catalog?.services.isEmpty == true)
        await agent.stop()
    }

    @Test func manyRegistrationsShareWrites() async throws {
        let agent = try await self.bench.agent { $0.catalogWait = .seconds(20) }
        try await settled(agent)
        self.bench.cluster.setDelay(.milliseconds(50))
        let before = self.bench.cluster.attempts
        try await withThrowingTaskGroup(of: Void.self) { group in
            for number in 0..<128 {
                group.addTask { try await agent.registerService(service("s\(number)"), replaceExistingChecks: false) }
            }
            try await group.waitForAll()
        }
        #expect(self.bench.cluster.catalog?.services.count == 128)
        #expect(self.bench.cluster.attempts <= before + 10)
        await agent.stop()
    }

    @Test func whoeverIsRefusedHearsWhyAndTheOthersGoOn() async throws {
        let agent = try await self.bench.agent { $0.catalogWait = .seconds(20) }
        try await settled(agent)
        self.bench.cluster.refuse(service: "s7")
        self.bench.cluster.setDelay(.milliseconds(20))
        let refused = await withTaskGroup(of: String?.self) { group in
            for number in 0..<20 {
                group.addTask {
                    do throws(LocalAgentError) {
                        try await agent.registerService(service("s\(number)"), replaceExistingChecks: false)
                        return nil
                    } catch {
                        return "s\(number): \(error)"
                    }
                }
            }
            return await group.reduce(into: [String]()) { if let text = $1 { $0.append(text) } }
        }
        #expect(refused.count == 1 && refused[0].hasPrefix("s7: ") && refused[0].contains("s7 is not wanted"))
        #expect(self.bench.cluster.catalog?.services.count == 19)
        // The service stays registered at the agent. If it is registered again, it is refused again.
        #expect(await agent.state().services.count == 20)
        await #expect(throws: LocalAgentError.self) {
            try await agent.registerService(service("s7"), replaceExistingChecks: false)
        }
        self.bench.cluster.refuse(service: "")
        try await agent.registerService(service("s7"), replaceExistingChecks: false)
        #expect(self.bench.cluster.service("s7") != nil)
        await agent.stop()
    }

    @Test func withoutServersTheWaitIsCountedOnceAndEndsInTime() async throws {
        self.bench.cluster.setDown(true)
        let clock = ContinuousClock()
        let began = clock.now
        let agent = try await self.bench.agent {
            $0.catalogWait = .milliseconds(400)
            $0.outageWait = .milliseconds(1)
        }
        try await agent.registerService(service("first"), replaceExistingChecks: false)
        #expect(clock.now - began >= .milliseconds(390))
        for number in 0..<20 {
            try await agent.registerService(service("s\(number)"), replaceExistingChecks: false)
        }
        // If each registration waited for the full time, this would take eight seconds.
        #expect(clock.now - began < .seconds(6))
        #expect(self.bench.cluster.catalog == nil)
        self.bench.cluster.setDown(false)
        try await settled(agent)
        #expect(self.bench.cluster.catalog?.services.count == 21)
        await agent.stop()
    }

    @Test func aRepeatedStatusAsksNobody() async throws {
        let agent = try await self.bench.agent { $0.catalogWait = .seconds(3600) }
        try await agent.registerCheck(ttlCheck("mine"))
        try await agent.updateCheck("mine", status: "passing", output: "1")
        self.bench.cluster.setDown(true)
        let attempts = self.bench.cluster.attempts
        for number in 0..<100 { try await agent.updateCheck("mine", status: "passing", output: "\(number)") }
        #expect(self.bench.cluster.attempts == attempts)
        self.bench.cluster.setDown(false)
        await agent.stop()
    }

    @Test func whoeverHangsUpWaitsNoLonger() async throws {
        let agent = try await self.bench.agent { $0.catalogWait = .seconds(3600) }
        try await settled(agent)
        self.bench.cluster.setDown(true)
        let caller = Task { try await agent.registerService(service("web"), replaceExistingChecks: false) }
        try await eventually("it is kept") { await agent.state().services.count == 1 }
        caller.cancel()
        _ = await caller.result
        self.bench.cluster.setDown(false)
        try await eventually("the catalog hears of it") { self.bench.cluster.service("web") != nil }
        await agent.stop()
    }

    private func holdName(alive: Bool) {
        self.bench.cluster.apply(
            registration {
                $0.skipNodeUpdate = !alive
                $0.node.id = "99999999-2222-3333-4444-555555555555"
                if alive {
                    $0.service.id = "web"
                    $0.service.name = "web"
                    $0.service.weightPassing = 1
                    $0.service.weightWarning = 1
                }
                var check = LogCheck()
                check.node = "n1"
                check.id = "serfHealth"
                check.name = "Serf Health Status"
                check.status = alive ? "passing" : "critical"
                $0.checks = [check]
            })
    }

    @Test func aMachineBuiltAnewHasItsNameWhenTheOldOneIsGone() async throws {
        self.holdName(alive: true)
        let agent = try await self.bench.agent {
            $0.catalogWait = .seconds(20)
            $0.nameInterval = .milliseconds(10)
        }
        let caller = Task { try await agent.registerService(service("web"), replaceExistingChecks: false) }
        try await eventually("it is tried again and again") { self.bench.cluster.attempts >= 3 }
        #expect(self.bench.cluster.catalog?.node.id != testNodeUUID)
        self.holdName(alive: false)
        try await caller.value
        #expect(self.bench.cluster.catalog?.node.id == testNodeUUID)
        #expect(self.bench.cluster.service("web") != nil)
        #expect(self.bench.cluster.catalog?.checks.isEmpty == true)
        await agent.stop()
    }

    @Test func aNameWhoseNodeLivesStaysReserved() async throws {
        self.holdName(alive: true)
        let agent = try await self.bench.agent {
            $0.nameInterval = .milliseconds(10)
            $0.confirmationLimit = .milliseconds(200)
        }
        for name in ["web", "db"] {
            do throws(LocalAgentError) {
                try await agent.registerService(service(name), replaceExistingChecks: false)
                Issue.record("\(name) was acknowledged")
            } catch {
                #expect("\(error)".contains("reserved by node 99999999"))
            }
        }
        #expect(self.bench.cluster.catalog?.node.id != testNodeUUID)
        #expect(self.bench.cluster.service("web") != nil)
        await agent.stop()
    }

    @Test func anAgentThatStopsDoesNotPretend() async throws {
        let agent = try await self.bench.agent { $0.catalogWait = .seconds(30) }
        try await settled(agent)
        self.bench.cluster.setDown(true)
        let caller = Task { try await agent.registerService(service("web"), replaceExistingChecks: false) }
        try await eventually("it is kept") { await agent.state().services.count == 1 }
        await agent.stop()
        await #expect(throws: LocalAgentError.self) { try await caller.value }
    }
}
