import MeshPolicy
import Registry
import Testing
import Units

struct PeerEntryTests {
    @Test func aRequestOfAPeerNeedsAPermissionWhateverTheDefault() throws {
        var shelf: Shelf = .init()
        let sources: String =
            #""Sources":[{"Name":"*","Peer":"west","Permissions":[{"Action":"allow","HTTP":{"PathExact":"/a"}}]}]"#
        #expect(try shelf.conflict("intentions", "api", sources).contains("incompatible with L7"))
        try shelf.speak("http", "api")
        try shelf.write("intentions", "api", sources)
        let actions: [Intention.Action] = ["/a", "/b"].map { (path: String) -> Intention.Action in
            let request: RequestFacts = .init(method: "GET", path: path)
            return shelf.registry.decision(from: "web", at: "west", to: "api", request: request, fallback: .allow).value
        }
        #expect(actions == [.allow, .deny])
    }

    @Test func noLocalEntryAppliesToTheServiceOfAPeer() throws {
        var shelf: Shelf = .init()
        try shelf.speak("grpc", "api")
        try shelf.write(
            "resolver", "api",
            #""DefaultSubset":"x","Subsets":{"x":{"OnlyPassing":true}},"Failover":{"*":{"Targets":[{"Peer":"east"}]}}"#)
        try shelf.write("resolver", "far", #""Redirect":{"Service":"api","Peer":"east"}"#)
        let chain: DiscoveryChain = try shelf.chain("far")
        #expect(chain.lines == ["api.default.east.peer = api.default.east.peer"])
        #expect(chain.targets.values.first?.peer == "east")
        #expect(chain.protocolText == "tcp" && !chain.isDefault)
        #expect(try shelf.chain("api").lines == ["x.api.default.dc1 = x.api.default.dc1, or api.default.east.peer"])
        let callable: CallableServices = .init(shelf.registry, fallback: .deny)
        #expect(shelf.registry.services(callableBy: "web", among: ["api"], callable, Shelf.view).present == ["far"])
    }

    @Test(arguments: [#""Redirect":{"Datacenter":"east.peer"}"#, #""Failover":{"*":{"Datacenters":["east.PEER"]}}"#])
    func aDatacenterNeverNamesAPeer(fields: String) throws {
        #expect(try Shelf().conflict("resolver", "api", fields).contains("is not a datacenter"))
    }

    @Test func anOverrideIsForOnePeer() throws {
        var shelf: Shelf = .init()
        try shelf.write(
            "defaults", "web",
            #""UpstreamConfig":{"Overrides":[{"Name":"api","ConnectTimeoutMs":1},{"Name":"api","Peer":"east","ConnectTimeoutMs":2}]}"#
        )
        let settings: ServiceSettings = shelf.registry.serviceSettings("web").value
        #expect(settings.upstream("api").connectTimeout == .milliseconds(1))
        #expect(settings.upstream("API", peer: "east").connectTimeout == .milliseconds(2))
        #expect(settings.upstream("api", peer: "west") == settings.upstreamDefaults)
    }

    @Test(arguments: [#"{"Name":"a"}"#, #"{"Consumers":[{"Peer":"b"}]}"#, #"{"Name":"a","Consumers":[{"Peer":"*"}]}"#])
    func anExportThatTheAPIRefusesCanStillBeRead(service: String) throws {
        let entry: ConfigEntry = try .init(#"{"Kind":"exported-services","Services":[\#(service)]}"#)
        #expect(entry.exportProblem?.hasPrefix("Services[0]") == true)
        #expect(entry.settingsWithoutEffect.count == 1)
    }

    @Test func aRedirectOfAnExportedServiceIsFoundWhicheverIsWrittenLast() throws {
        let entries: [String] = [
            #"{"Kind":"exported-services","Services":[{"Name":"*","Consumers":[{"Peer":"west"}]}]}"#,
            #"{"Kind":"service-resolver","Name":"api","Redirect":{"Service":"b"}}"#,
        ]
        for first in 0...1 {
            var shelf: Shelf = .init()
            let last: ConfigEntry = try .init(entries[1 - first])
            #expect(shelf.registry.entriesSkippedByPeers(writing: last).isEmpty)
            try shelf.write(entries[first])
            let names: [String] = shelf.registry.entriesSkippedByPeers(writing: last).map(\.name)
            #expect(names == ["api"])
        }
    }
}
