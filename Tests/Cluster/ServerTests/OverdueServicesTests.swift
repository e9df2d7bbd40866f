import Protocol
import Registry
import Server
import Testing
import Units

struct OverdueServicesTests {
    private func registry(status: String, limit: String = "30s", at index: UInt64 = 1) throws -> Registry {
        var check = LogCheck()
        check.id = "c"
        check.status = status
        check.serviceID = "web"
        check.definitionJson.append(contentsOf: #"{"DeregisterCriticalServiceAfter":"\#(limit)","TTL":"1s"}"#.utf8)
        var envelope = LogEnvelope()
        envelope.format = 1
        envelope.command.register.node.name = "n1"
        envelope.command.register.node.address = "10.0.0.1"
        envelope.command.register.service.name = "web"
        envelope.command.register.checks = [check]
        var registry = Registry()
        _ = try registry.apply(envelope, at: LogIndex(index), term: Term(1))
        return registry
    }

    /// Simulates the leader, which checks once per second.
    private func look(
        _ services: inout OverdueServices, _ registry: Registry, seconds: ClosedRange<UInt64>
    ) -> [HealthCheck] {
        seconds.reduce([]) { _, second in services.look(registry, at: .start + .seconds(second)) }
    }

    @Test func aServiceIsOverdueOnceItsCheckHasBeenCriticalForItsLimit() throws {
        var services = OverdueServices(minimum: .seconds(10))
        let (critical, passing) = (try self.registry(status: "critical"), try self.registry(status: "passing"))
        #expect(self.look(&services, critical, seconds: 100...129).isEmpty)
        #expect(self.look(&services, critical, seconds: 130...130).map(\.id) == ["c"])
        // After a recovery, the time starts anew.
        #expect(self.look(&services, passing, seconds: 131...131).isEmpty)
        #expect(self.look(&services, critical, seconds: 132...161).isEmpty)
        #expect(self.look(&services, critical, seconds: 162...162).count == 1)
    }

    @Test func aShortLimitIsRaisedToTheMinimum() throws {
        var services = OverdueServices(minimum: .seconds(60))
        let critical = try self.registry(status: "critical", limit: "5s")
        #expect(self.look(&services, critical, seconds: 100...159).isEmpty)
        #expect(self.look(&services, critical, seconds: 160...160).count == 1)
    }

    @Test func whatALeaderSleptThroughCountsForNothing() throws {
        // While the leader was paused, it could not learn that the check was passing.
        var services = OverdueServices(minimum: .seconds(10))
        let critical = try self.registry(status: "critical")
        #expect(self.look(&services, critical, seconds: 100...110).isEmpty)
        #expect(self.look(&services, critical, seconds: 500...529).isEmpty)
        #expect(self.look(&services, critical, seconds: 530...530).count == 1)
    }

    @Test(arguments: ["", "0s", "soon", "-5s"])
    func withoutALimitNothingIsOverdue(limit: String) throws {
        var services = OverdueServices(minimum: .seconds(10))
        let critical = try self.registry(status: "critical", limit: limit)
        #expect(self.look(&services, critical, seconds: 0...1_000).isEmpty)
    }
}
