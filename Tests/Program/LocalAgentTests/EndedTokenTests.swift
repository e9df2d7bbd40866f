import APIModel
import AccessPolicy
import LocalAgent
import Protocol
import TestSupport
import Testing
import Units

/// What a client agent can still write when the token of a registration has ended.
@Suite(.timeLimit(.minutes(1))) struct EndedTokenTests {
    private let bench = Bench()

    /// An agent whose services `web` and `api` pass, and whose token has ended since.
    private func agent() async throws -> LocalAgent {
        let agent = try await self.bench.agent()
        for name in ["web", "api"] { try await agent.registerService(self.passing(name), replaceExistingChecks: false) }
        try await settled(agent)
        self.bench.cluster.end(token: "old")
        return agent
    }

    private func passing(_ name: String, port: UInt32 = 80) -> ServiceDefinition {
        service(name) {
            ($0.token, $0.port) = ("old", port)
            $0.checks = [ttlCheck { $0.status = "passing" }]
        }
    }

    @Test func aStatusAndARemovalAreNotRefusedWithTheRestOfTheirBatch() async throws {
        let agent = try await self.agent()
        let cluster = self.bench.cluster
        cluster.setDown(true)
        try await agent.registerService(self.passing("web", port: 81), replaceExistingChecks: false)
        try await agent.registerService(self.passing("new"), replaceExistingChecks: false)
        try await agent.updateCheck("service:web", status: "critical", output: "dead")
        try await agent.deregisterService("api")
        cluster.setDown(false)
        try await eventually("the catalog has the status and the removal") {
            cluster.check("service:web")?.status == "critical" && cluster.service("api") == nil
        }
        #expect(cluster.service("web")?.port == 80)
        #expect(cluster.service("new") == nil)
        await agent.stop()
    }

    @Test func maintenanceIsWrittenWithTheTokenOfItsRequest() async throws {
        let agent = try await self.agent()
        try await agent.setServiceMaintenance("web", enabled: true, reason: "disks", token: "operator")
        try await eventually("the catalog has it") { self.bench.cluster.check("_service_maintenance:web") != nil }
        await agent.stop()
    }

    @Test func aCertificateAllowsOnlyNewResultsOfChecksThatExist() async throws {
        await (try self.agent()).stop()
        let registry = self.bench.cluster.registry
        var check = try #require(self.bench.cluster.check("service:web"))
        (check.status, check.output) = ("critical", "dead")
        #expect(registration { $0.checks = [check] }.needsNoToken(in: registry))
        let changes: [(inout LogCheck) -> Void] = [
            { $0.id = "another" }, { $0.name = "renamed" }, { $0.notes = "text" }, { $0.serviceID = "api" },
        ]
        for change in changes {
            var other = check
            change(&other)
            #expect(!registration { $0.checks = [check, other] }.needsNoToken(in: registry))
        }
        let service = try #require(self.bench.cluster.service("web"))
        #expect(!registration { ($0.service, $0.checks) = (service, [check]) }.needsNoToken(in: registry))
    }

    @Test func aCheckCantClaimToBelongToAnotherService() async throws {
        await (try self.agent()).stop()
        let rules = try AccessRules(parsing: #"service "api" { policy = "write" }"#)
        let caller = Caller(
            .token, rights: AccessRights([.init(AccessSource(name: "api"), rules)], defaultPolicy: .deny))
        var check = LogCheck()
        (check.id, check.serviceID, check.serviceName) = ("mine", "web", "api")
        let command = registration { $0.checks = [check] }
        #expect(throws: AccessRefusal.self) {
            try caller.requireServiceRights(for: command, in: self.bench.cluster.registry)
        }
    }
}
