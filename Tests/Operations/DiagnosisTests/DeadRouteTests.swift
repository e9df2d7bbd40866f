import AccessPolicy
import Diagnosis
import FoundationEssentials
import HCL
import MeshPolicy
import Protocol
import Registry
import Testing
import Units

@Suite struct DeadRouteTests {
    private struct Catalog {
        var registry = Registry()

        init() throws { try self.write(#"{"Kind":"proxy-defaults","Name":"global","Config":{"protocol":"http"}}"#) }

        mutating func apply(_ change: (inout LogCommand) -> Void) throws {
            var envelope = LogEnvelope()
            envelope.format = 1
            change(&envelope.command)
            let applied = try self.registry.apply(envelope, at: self.registry.appliedIndex.next, term: Term(1))
            if case .failure(let failure) = applied.result.kind { Issue.record("refused: \(failure.text)") }
        }

        mutating func write(_ json: String) throws {
            let entry = try ConfigEntry(reading: HCLDocument.parse(Array(json.utf8), syntax: .json, file: "entry"))
            try self.apply { command in
                command.documentPut.kind = entry.kind.rawValue
                command.documentPut.name = entry.documentName
                command.documentPut.body = .init(entry.body)
            }
        }

        mutating func register(
            _ name: String, version: String = "1", status: String = "passing", kind: String = "", proxy: String = "",
            warningWeight: UInt32 = 1
        ) throws {
            try self.apply { command in
                (command.register.node.name, command.register.node.address) = ("n1", "10.0.0.1")
                var service = LogService()
                (service.id, service.name, service.kind) = (name + version, name, kind)
                (service.meta, service.proxyJson) = (["version": version], .init(proxy.utf8))
                (service.weightPassing, service.weightWarning) = (1, warningWeight)
                var check = LogCheck()
                (check.node, check.id, check.serviceID, check.status) = ("n1", service.id, service.id, status)
                (command.register.service, command.register.checks) = (service, [check])
            }
        }

        mutating func mesh(_ name: String, version: String = "1", status: String = "passing", calls: String = "") throws
        {
            let upstreams = calls.isEmpty ? "" : #","Upstreams":[{"DestinationName":"\#(calls)"}]"#
            try self.register(name, version: version)
            try self.register(
                "\(name)-proxy", version: version, status: status, kind: "connect-proxy",
                proxy: #"{"DestinationServiceName":"\#(name)"\#(upstreams)}"#)
        }

        mutating func split(_ second: Int, failover: String = "") throws {
            let subsets = #"{"v1":{"Filter":"Service.Meta.version == 1"},"v2":{"Filter":"Service.Meta.version == 2"}}"#
            try self.write(#"{"Kind":"service-resolver","Name":"api","Subsets":\#(subsets)\#(failover)}"#)
            let splits =
                #"[{"Weight":\#(100 - second),"ServiceSubset":"v1"},{"Weight":\#(second),"ServiceSubset":"v2"}]"#
            try self.write(#"{"Kind":"service-splitter","Name":"api","Splits":\#(splits)}"#)
        }

        var facts: CatalogFacts { CatalogFacts(self.registry, datacenter: "dc1") }
        var dead: [String] { self.facts.deadRoutes.map(\.text) }
    }

    @Test(arguments: [1, 10_000]) func aSubsetWhoseFilterIsTooCostlyIsDead(length: Int) throws {
        var catalog = try Catalog()
        try catalog.mesh("api", version: String(repeating: "a", count: length))
        let subsets = #"{"v1":{"Filter":"Service.Meta.version not matches `a{1000}b`"}}"#
        try catalog.write(#"{"Kind":"service-resolver","Name":"api","DefaultSubset":"v1","Subsets":\#(subsets)}"#)
        #expect(catalog.dead.count == (length == 1 ? 0 : 1))
    }

    @Test func aSplitToAnEmptySubsetIsDeadUntilAnInstancePasses() throws {
        var catalog = try Catalog()
        try catalog.mesh("api")
        try catalog.split(10)
        let text = "calls to api go to subset v2 of api, which has no healthy instance in the mesh"
        #expect(catalog.dead == [text])
        #expect(catalog.facts.deadRoutes.first?.entry == "service-splitter")
        try catalog.mesh("api", version: "2", status: "critical")
        #expect(catalog.dead == [text])
        try catalog.mesh("api", version: "2", status: "warning")
        #expect(catalog.dead == [])
    }

    @Test(arguments: [#"{"Datacenter":"dc2"}"#, #"{"Peer":"east"}"#], [TargetHealth.healthy, .unhealthy, .unknown])
    func aFailoverToAnotherClusterIsDeadOnlyIfThatIsKnown(target: String, health: TargetHealth) throws {
        var catalog = try Catalog()
        try catalog.mesh("api", status: "critical")
        try catalog.write(#"{"Kind":"service-resolver","Name":"api","Failover":{"*":{"Targets":[\#(target)]}}}"#)
        let dead = DeadRoute.all(in: catalog.registry, datacenter: "dc1") { _ in health }
        #expect(dead.count == (health == .unhealthy ? 1 : 0))
    }

    @Test func aSplitBehindARouterNamesTheSplitter() throws {
        var catalog = try Catalog()
        try catalog.mesh("api")
        try catalog.split(5)
        let route = #"{"Match":{"HTTP":{"PathPrefix":"/old"}},"Destination":{"ServiceSubset":"v1"}}"#
        try catalog.write(#"{"Kind":"service-router","Name":"api","Routes":[\#(route)]}"#)
        #expect(catalog.facts.deadRoutes.map(\.entry) == ["service-splitter"])
    }

    @Test func aSidecarThatWarnsAndHasNoWeightThenGetsNoCalls() throws {
        var catalog = try Catalog()
        try catalog.mesh("web", calls: "api")
        try catalog.register(
            "api-proxy", status: "warning", kind: "connect-proxy", proxy: #"{"DestinationServiceName":"api"}"#,
            warningWeight: 0)
        #expect(catalog.dead == ["calls from web to api find no healthy instance in the mesh"])
    }

    @Test func aSplitWithoutWeightOrWithAFailoverIsNotDead() throws {
        var catalog = try Catalog()
        try catalog.mesh("api")
        try catalog.split(0)
        #expect(catalog.dead == [])
        try catalog.split(10, failover: #","Failover":{"v2":{"ServiceSubset":"v1"}}"#)
        #expect(catalog.dead == [])
    }

    @Test func aNameThatExistsOnlyForItsRouterNeedsNoInstances() throws {
        var catalog = try Catalog()
        let route = #"{"Match":{"HTTP":{"PathPrefix":"/"}},"Destination":{"Service":"api"}}"#
        try catalog.write(#"{"Kind":"service-router","Name":"front","Routes":[\#(route)]}"#)
        #expect(catalog.dead == ["calls to front go to api, which has no healthy instance in the mesh"])
        try catalog.mesh("api")
        #expect(catalog.dead == [])
    }

    @Test func anUpstreamNeedsASidecarOrAGatewayButUnusedSettingsNeedNothing() throws {
        var catalog = try Catalog()
        try catalog.write(#"{"Kind":"service-resolver","Name":"db","ConnectTimeout":"1s"}"#)
        #expect(catalog.dead == [])
        try catalog.register("db")
        try catalog.mesh("web", calls: "db")
        #expect(catalog.dead == ["calls from web to db find no healthy instance in the mesh"])
        try catalog.write(#"{"Kind":"terminating-gateway","Name":"out","Services":[{"Name":"db"}]}"#)
        try catalog.register("out", kind: "terminating-gateway")
        #expect(catalog.dead == [])
    }

    @Test func theRoutesOfGatewaysCount() throws {
        var catalog = try Catalog()
        try catalog.write(
            #"{"Kind":"http-route","Name":"shop","Parents":[{"Name":"edge"}],"Rules":[{"Services":[{"Name":"api"}]}]}"#)
        #expect(catalog.dead == ["http-route shop: gateway was not found"])
        try catalog.write(
            #"{"Kind":"api-gateway","Name":"edge","Listeners":[{"Name":"l","Port":80,"Protocol":"http"}]}"#)
        #expect(catalog.dead == ["calls from edge to api find no healthy instance in the mesh"])
    }

    @Test func aCallerSeesNoRouteOfAHiddenService() throws {
        var catalog = try Catalog()
        try catalog.split(10)
        var examination = Examination()
        examination.catalog = catalog.facts
        #expect(examination.seen(by: .everybody).catalog?.deadRoutes.count == 2)
        #expect(examination.seen(by: .nobody).catalog?.deadRoutes == [])
    }
}
