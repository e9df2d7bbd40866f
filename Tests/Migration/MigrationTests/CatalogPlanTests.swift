import ClusterAPI
import ConsulImport
import ConsulRecords
import JSON
import MessagePack
import Migration
import Protocol
import Registry
import SwiftProtobuf
import Testing
import Units

struct CatalogPlanTests {
    private let key = ByteKey("m")

    private func consul(_ checks: [String], services: [String] = ["web"]) throws -> ConsulCatalog {
        let list = { (rows: [String]) in "[\(rows.joined(separator: ","))]" }
        let text = """
            [{"Node": "m", "ID": "consul-id", "Address": "10.0.0.1",
              "Services": \(list(services.map { #"{"ID": "\#($0)", "Service": "\#($0)"}"# })),
              "Checks": \(list(checks.map { #"{"CheckID": "\#($0)", "Name": "n", "Status": "passing"}"# }))}]
            """
        return ConsulCatalog(nodes: try JSONValue.parse(Array(text.utf8)).elements)
    }

    /// Has the machine with an agent of Serai, and the service `api` with a check.
    private func moved() -> Registry {
        var command = LogCommand()
        command.register.node = .with { ($0.name, $0.id, $0.address) = ("m", NodeID(random: 1).uuid, "10.0.0.1") }
        command.register.service = .with { ($0.id, $0.name) = ("api", "api") }
        command.register.checks = [(Registry.agentCheckID, ""), ("port", "api")].map { id, service in
            .with { ($0.id, $0.name, $0.status, $0.serviceID) = (id, id, "passing", service) }
        }
        return self.applying([command], to: Registry())
    }

    private func applying(_ commands: [LogCommand], to registry: Registry) -> Registry {
        var registry = registry
        let isKnown = registry.tryOut(commands)
        #expect(isKnown)
        return registry
    }

    private func plan(
        _ consul: ConsulCatalog, _ serai: Registry, hasMoved: Bool, returned: Bool = false, after: CatalogPlan? = nil
    ) -> CatalogPlan {
        let member = ConsulMember(
            name: "m", address: "10.0.0.1", id: "consul-id", isServer: false, isAlive: true, hasMoved: hasMoved)
        return CatalogPlan(
            consul: consul, members: [self.key: member], serai: serai, returned: returned ? [self.key] : [],
            datacenter: "dc1", after: after?.memory ?? .init())
    }

    private func mirrored(_ plan: CatalogPlan, over serai: Registry) -> Registry {
        self.applying(plan.copies.map { copy in .with { $0.copy = copy } }, to: serai)
    }

    @Test(arguments: ["port", "gone"]) func aSessionWhoseCheckHasLeftStopsTheFinish(check: String) throws {
        func row(_ id: String) -> [UInt8] {
            let fields = PackedValue(["CheckID": PackedValue(id), "Status": PackedValue("passing")])
            return [0] + PackedValue(["Node": PackedValue("m"), "Check": fields]).encoded
        }
        let session = PackedValue([
            "ID": PackedValue("s"), "Node": PackedValue("m"), "NodeChecks": .array([PackedValue(check)]),
        ])
        let parts = [
            PackedValue(["LastIndex": .unsigned(5)]).encoded, row("seraiHealth"), row(check), [3], session.encoded,
        ]
        var (state, reader) = (ConsulState(), RecordReader())
        for record in try reader.feed(Array(parts.joined())[...]) + reader.finish() { try state.add(record) }
        let found = Translation(state, for: .init(now: 1)).failedSession(in: self.moved())
        #expect(found?.id == (check == "gone" ? "s" : nil))
    }

    /// Its agent lacks `node:write`, so the node has no metadata.
    @Test(arguments: [true, false]) func onlyANodeWithAnAgentWaitsForOneOfSerai(hasAgent: Bool) throws {
        let consul = try self.consul(hasAgent ? ["serfHealth"] : [])
        // The mirror lifts the indexes before it copies the catalog.
        var begun = Registry()
        let first: [LogCommand] = [
            .with { $0.setFeatureLevel.level = Registry.copiesLevel }, .with { $0.copy.indexFloor = 100_000_000 },
        ]
        for command in first {
            var envelope = LogEnvelope()
            (envelope.format, envelope.command) = (1, command)
            _ = try begun.apply(envelope, at: begun.appliedIndex.next, term: Term(1))
        }
        let serai = self.mirrored(self.plan(consul, begun, hasMoved: false), over: begun)
        #expect(NameHolder(of: "m", askedBy: NodeID(1), in: serai) == (hasAgent ? .consulAgent : .byHand))
    }

    @Test func aMachineOfConsulIsCopiedOnceAndGetsNoLease() throws {
        let consul = try self.consul(["serfHealth"])
        let serai = self.mirrored(self.plan(consul, Registry(), hasMoved: false), over: Registry())
        #expect(
            serai.checks(onNode: "m").value.map(\.id) == ["consulSerfHealth"]
                && serai.instance("web", onNode: "m") != nil)
        let again = self.plan(consul, serai, hasMoved: false)
        #expect(again.copies.isEmpty && again.pushes.isEmpty)
    }

    @Test func aMovedMachineIsRegisteredInConsulWithItsOldIdAndKeepsItsGossipCheck() throws {
        let pushes = Array(self.plan(try self.consul(["serfHealth"]), self.moved(), hasMoved: true).pushes.joined())
        #expect(pushes.map(\.path) == ["register", "register", "deregister"])
        let checks = pushes.map { $0.body[field: "Checks"].elements.map { $0.text("CheckID") } }
        #expect(checks == [["seraiHealth"], ["port"], []] && pushes[0].body.text("ID") == "consul-id")
        #expect(pushes[2].body.text("ServiceID") == "web")
    }

    @Test func nothingIsWrittenWhileTheSidesDisagreeAboutAMachine() throws {
        let consul = try self.consul(["serfHealth"])
        for plan in [self.plan(consul, self.moved(), hasMoved: false), self.plan(consul, Registry(), hasMoved: true)] {
            #expect(plan.copies.isEmpty && plan.pushes.isEmpty)
        }
    }

    @Test func aLeaseThatComesBeforeTheRegistrationDoesNotLockTheAgentOut() throws {
        let consul = try self.consul(["serfHealth"])
        var alive = LogCommand()
        (alive.register.node.name, alive.register.skipNodeUpdate) = ("m", true)
        alive.register.checks = [.with { ($0.id, $0.name, $0.status) = (Registry.agentCheckID, "n", "passing") }]
        let copied = self.mirrored(self.plan(consul, Registry(), hasMoved: false), over: Registry())
        let locked = self.applying([alive], to: copied)
        #expect(locked.checks(onNode: "m").value.count == 2)
        let freed = self.mirrored(self.plan(consul, locked, hasMoved: true), over: locked)
        #expect(freed.checks(onNode: "m").value.map(\.id) == ["consulSerfHealth"])
    }

    @Test func aMachineThatHasReturnedLosesItsLeaseOnBothSides() throws {
        let plan = self.plan(
            try self.consul(["serfHealth", "seraiHealth"]), self.moved(), hasMoved: false, returned: true)
        let serai = self.mirrored(plan, over: self.moved())
        #expect(serai.checks(onNode: "m").value.map(\.id) == ["consulSerfHealth"])
        #expect(serai.services(onNode: "m").map(\.id) == ["web"])
        #expect(plan.pushes.joined().map { $0.body.text("CheckID") } == ["seraiHealth"])
    }

    @Test func aLivingMachineLeavesConsulOnlyIfSeraiHasSeenItLeave() throws {
        let consul = try self.consul(["serfHealth", "seraiHealth"])
        #expect(self.plan(consul, Registry(), hasMoved: true).pushes.isEmpty)
        let before = self.plan(consul, self.moved(), hasMoved: true)
        #expect(
            self.plan(consul, Registry(), hasMoved: true, after: before).pushes.joined().map(\.path) == ["deregister"])
    }

    @Test func theLeaseOfAMovedMachineEndsItsSessionsInConsul() throws {
        var command = LogCommand()
        (command.register.node.name, command.register.skipNodeUpdate) = ("m", true)
        command.register.checks = [.with { ($0.id, $0.name, $0.status) = (Registry.agentCheckID, "n", "critical") }]
        let plan = self.plan(
            try self.consul(["serfHealth"]), self.applying([command], to: self.moved()), hasMoved: true)
        let checks = plan.pushes[0][0].body[field: "Checks"].elements
        #expect(
            checks.map { "\($0.text("CheckID")) \($0.text("Status"))" } == [
                "seraiHealth critical", "serfHealth critical",
            ])
    }

    @Test func aLateCopyDoesNotOverwriteAMachineThatHasMovedMeanwhile() throws {
        let late = self.plan(try self.consul(["serfHealth"]), Registry(), hasMoved: false)
        #expect(self.mirrored(late, over: self.moved()).services(onNode: "m").map(\.id) == ["api"])
    }
}
