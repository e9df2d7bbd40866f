import APIModel
import ClusterAPI
import LocalAgent
import Protocol
import Testing
import Units

/// The id `app` is used by two services. The catalog has the row of `web`.
struct RemovalOwnerTests {
    private struct Machine {
        var agent = Script.synced()
        var disk: [StoredRow] = []

        /// Returns the directives after the disk has the change.
        mutating func ask(_ request: AgentRequest) -> [String] {
            for case .store(let changes) in self.agent.core.request(request, token: 1, at: self.agent.now) {
                for change in changes {
                    switch change {
                    case .put(let row):
                        self.disk.removeAll { $0.kind == row.kind && $0.id == row.id }
                        self.disk.append(row)
                    case .remove(let kind, let id): self.disk.removeAll { $0.kind == kind && $0.id == id }
                    }
                }
            }
            return self.agent.stored()
        }

        mutating func put(_ name: String, configured: Bool = false) {
            _ = self.ask(.putService(service(name) { $0.id = "app" }, replacesChecks: false, configured: configured))
        }

        mutating func deny() {
            _ = self.agent.failed(.refused(.denied, "denied"))
            _ = self.agent.read(RemovalOwnerTests.catalog("web"))
        }

        func restarted() -> Script {
            var next = Script()
            _ = next.start(self.disk)
            return next
        }
    }

    private static func catalog(_ name: String) -> CatalogNode {
        var row = LogService()
        (row.id, row.name) = ("app", name)
        return catalogNode(services: [row])
    }

    @Test func aConfiguredServiceIsRemovedAfterItsNewNameWasRefused() {
        var machine = Machine()
        machine.put("api", configured: true)
        machine.deny()
        #expect(machine.ask(.removeConfiguredServices(except: [])).contains("propose -app"))
    }

    @Test func aRemovalOutlivesARegistrationUnderAnotherName() {
        var machine = Machine()
        machine.put("web")
        _ = machine.agent.proposed()
        #expect(machine.ask(.removeService("app")) == ["propose -app"])
        machine.put("api")
        var next = machine.restarted()
        #expect(next.read(Self.catalog("web")) == ["propose -app"])
        #expect(next.proposed() == ["propose +app"])
        #expect(next.proposed() == ["store -removal:s:app"])
        _ = machine.agent.failed()
        // After an outage, the node must be known to hold its name first.
        #expect(machine.agent.pass(.seconds(1)) == ["propose +node"])
        #expect(machine.agent.proposed() == ["propose -app"])
        #expect(machine.agent.proposed() == ["propose +app", "store -removal:s:app"])
    }

    @Test func aDoubtedRemovalOutlivesARegistrationUnderAnotherName() {
        var machine = Machine()
        machine.put("web")
        machine.deny()
        _ = machine.ask(.removeService("app"))
        machine.put("api")
        var next = machine.restarted()
        #expect(next.read(Self.catalog("web")) == ["propose -app"])
        #expect(next.proposed() == ["propose +app"])
    }

    @Test func aDoubtOutlivesARestart() {
        var machine = Machine()
        machine.put("api")
        machine.deny()
        _ = machine.ask(.removeService("app"))
        var (foreign, own) = (machine.restarted(), machine.restarted())
        #expect(foreign.read(Self.catalog("web")) == ["store -removal:s:app"])
        #expect(own.read(Self.catalog("api")) == ["propose -app"])
    }

    @Test func aRemovalOfAnOlderVersionIsSent() {
        var agent = Script()
        _ = agent.start([StoredRow(kind: .removal, id: "s:app", bytes: Array(#"{"id":"app","isService":true}"#.utf8))])
        #expect(agent.read(Self.catalog("web")) == ["propose -app"])
    }
}
