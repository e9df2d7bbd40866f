import EnvoyProtocol
import Foundation
import SwiftProtobuf
import Testing
import Xds

/// In the datacenter `dcN`, `api` has the address `10.N.0.1`, and the mesh gateway has `10.N.0.9`.
@Suite struct MeshGatewayTests {
    private static let ways: [String: String] = ["none": "10.2.0.1", "local": "10.1.0.9", "remote": "10.2.0.9"]
    private let stage: Stage

    init() throws {
        self.stage = try Stage()
        var events: [String] = ["link dc2 dc3", "register p sidecar web api", "register g mesh-gateway edge"]
        for number in 1...3 {
            let place: String = number == 1 ? "" : "in dc\(number) "
            events.append("\(place)instance sidecar api n1 10.\(number).0.1")
            events.append("\(place)instance mesh-gateway edge n9 10.\(number).0.9")
        }
        try self.perform(events)
    }

    @discardableResult
    private func perform(_ events: [String]) throws -> String {
        try events.flatMap { try self.stage.perform($0.components(separatedBy: " ")) }.joined(separator: "\n")
    }

    /// All views answer after the events. Returns the status.
    @discardableResult
    private func play(_ events: String...) throws -> String {
        try self.perform(events + ["sync", "far-sync"])
        return try self.perform(["status"])
    }

    private func field(_ mode: String) -> String { #""MeshGateway":{"Mode":"\#(mode)"}"# }
    private func defaults(_ mode: String) -> String { #"entry {"Kind":"proxy-defaults",\#(self.field(mode))}"# }
    private func resolver(_ fields: String) -> String { #"entry {"Kind":"service-resolver","Name":"api",\#(fields)}"# }

    private func caller(_ mode: String, upstream: String = "", id: String = "p", to datacenter: String = "dc2")
        -> String
    {
        #"proxy \#(id) {"DestinationServiceName":"web",\#(self.field(mode)),"Upstreams":[{"DestinationName":"api","#
            + #""Datacenter":"\#(datacenter)","LocalBindPort":9000,\#(self.field(upstream))}]}"#
    }

    private func resources(_ stream: UInt64 = 1) -> ResourceSet { self.stage.held[stream] ?? ResourceSet() }
    private func short(_ name: String) -> String { name.replacing(".internal.\(trustDomain)", with: "") }

    /// Each cluster with its addresses, by priority.
    private func endpoints(_ stream: UInt64 = 1) -> [String] {
        self.resources(stream)[.endpoint].map { self.short($0.key) + $0.value.addresses }.sorted()
    }

    /// The server names that the gateway accepts.
    private func chains() throws -> [String] {
        let name: String = try #require(self.resources()[.listener].keys.first)
        let listener: EnvoyListener = try self.resources().read(.listener, name, as: EnvoyListener.self)
        let matcher = listener.filterChainMatcher
        let patterns: [String] = matcher.onNoMatch.matcher.matcherList.matchers.map {
            "*" + $0.predicate.singlePredicate.valueMatch.suffix
        }
        return (patterns + matcher.matcherTree.exactMatchMap.map.keys).map { self.short($0) }.sorted()
    }

    // MARK: - Callers

    /// Each bit sets one layer. All layers after the first have another mode.
    @Test(arguments: 0..<128) func theFirstLayerThatIsSetGivesTheMode(bits: Int) throws {
        let modes: [String] = ["none", "local", "remote"]
        let (first, other): (String, String) = (modes[bits % 3], modes[(bits + 1) % 3])
        var layers: [String] = Array(repeating: "", count: 7)
        for layer in 0..<7 where !(bits >> layer).isMultiple(of: 2) {
            layers[layer] = layer == bits.trailingZeroBitCount ? first : other
        }
        let fields: [String] = layers.map { self.field($0) }
        let upstreams: String = #"{"Overrides":[{"Name":"api",\#(fields[1])}],"Defaults":{\#(fields[3])}}"#
        try self.play(
            self.caller(layers[2], upstream: layers[0]),
            #"entry {"Kind":"service-defaults","Name":"web","UpstreamConfig":\#(upstreams),\#(fields[4])}"#,
            #"entry {"Kind":"service-defaults","Name":"api",\#(fields[5])}"#, self.defaults(layers[6]), "open 1 p")
        let usual: String = layers[5...].first { !$0.isEmpty } ?? "none"
        let prefix: String = first == usual ? "" : "\(first)~"
        let address: String = try #require(Self.ways[first])
        #expect(self.endpoints() == ["\(prefix)api.default.dc2(\(address))"])
    }

    @Test func theEndpointsFollowAChangeOfTheMode() throws {
        try self.play(self.caller(""), "open 1 p")
        for mode in ["local", "remote", "none"] {
            let address: String = try #require(Self.ways[mode])
            #expect(try self.play(self.defaults(mode)).contains("p: no problem"))
            #expect(self.endpoints() == ["api.default.dc2(\(address))"])
        }
    }

    @Test func twoProxiesOfAnAgentKeepTheirOwnModes() throws {
        try self.play(
            "register q sidecar web", self.caller("local"), self.caller("remote", id: "q"), "open 1 p", "open 2 q")
        #expect(self.endpoints(1) == ["local~api.default.dc2(10.1.0.9)"])
        #expect(self.endpoints(2) == ["remote~api.default.dc2(10.2.0.9)"])
    }

    @Test(arguments: ["", "dc1"]) func aModeNeverChangesALocalTarget(datacenter: String) throws {
        try self.play(self.caller("", to: datacenter), "open 1 p")
        let before = self.resources()[.cluster].mapValues(\.version)
        try self.play(self.defaults("remote"), self.caller("local", to: datacenter))
        #expect(self.resources()[.cluster].mapValues(\.version) == before)
        #expect(self.endpoints() == ["api.default.dc1(10.1.0.1)"])
    }

    @Test(arguments: [
        ("local", "remove-node n9", "dc1"), ("local", "in dc2 remove-node n9", "dc2"),
        ("remote", "in dc2 remove-node n9", "dc2"), ("local", "in dc2 remove-node n1", ""),
        ("remote", "in dc2 remove-node n1", ""),
    ])
    func aBrokenWayHasNoEndpoints(mode: String, loss: String, blamed: String) throws {
        try self.play(self.defaults(mode), self.caller(""), "open 1 p")
        let status: String = try self.play(loss)
        #expect(self.endpoints() == ["api.default.dc2()"])
        #expect(status.contains("\(blamed) has no healthy mesh gateway") != blamed.isEmpty)
    }

    @Test func aSilentDatacenterComesLastInAFailover() throws {
        try self.play(
            self.defaults("remote"), self.resolver(#""Failover":{"*":{"Datacenters":["dc2","dc3"]}}"#), "open 1 p")
        for (event, datacenter) in [
            ("heard dc2", "dc2"), ("silent dc2", "dc3"), ("silent dc3", "dc2"), ("heard dc3", "dc3"),
            ("heard dc2", "dc2"),
        ] {
            try self.perform([event])
            let far: String = datacenter == "dc2" ? "10.2.0.9|10.3.0.9" : "|10.3.0.9"
            #expect(self.endpoints() == ["api.default.dc1(10.1.0.1|\(far))"], "\(event)")
            let name: String = "api.default.dc1.internal.\(trustDomain)"
            let cluster: EnvoyCluster = try self.resources().read(.cluster, name, as: EnvoyCluster.self)
            let tls = try EnvoyUpstreamTlsContext(serializedBytes: cluster.transportSocket.typedConfig.value)
            #expect(self.short(tls.sni) == "api.default.\(datacenter)", "\(event)")
            let others: [String] = try cluster.transportSocketMatches.map {
                self.short(try EnvoyUpstreamTlsContext(serializedBytes: $0.transportSocket.typedConfig.value).sni)
            }
            #expect(others == (datacenter == "dc2" ? ["api.default.dc3"] : []), "\(event)")
        }
    }

    @Test(arguments: ["none", "remote", "local"])
    func callsLeaveASilentDatacenterForALaterTargetInEachMode(mode: String) throws {
        try self.play(
            self.defaults(mode), self.resolver(#""Failover":{"*":{"Datacenters":["dc2","dc3"]}}"#), "open 1 p")
        for (event, keepsSecond) in [
            ("heard dc2", true), ("silent dc2", false), ("silent dc3", true), ("heard dc3", false), ("heard dc2", true),
        ] {
            try self.perform([event])
            #expect(self.endpoints().count == 1 && self.endpoints()[0].contains("||") != keepsSecond, "\(event)")
        }
    }

    @Test(arguments: ["remote", "local"]) func callsLeaveADatacenterWhoseGatewaysAreCutOff(mode: String) throws {
        try self.play(self.defaults(mode), self.resolver(#""Failover":{"*":{"Datacenters":["dc2","dc3"]}}"#))
        // A target that only stands by is not probed.
        #expect(try !self.perform(["open 1 p", "sync", "far-sync"]).contains("follow path"))
        try self.play("remove-node n1")
        for (event, keepsSecond) in [
            ("mended dc2", true), ("cut dc2", false), ("cut dc3", true), ("mended dc3", false), ("mended dc2", true),
        ] {
            try self.perform([event])
            #expect(self.endpoints().count == 1 && self.endpoints()[0].contains("||") != keepsSecond, "\(event)")
        }
        #expect(try self.play().contains("p: no problem"))
        #expect(try self.perform(["instance sidecar api n1 10.1.0.1", "sync"]).contains("unfollow path"))
    }

    @Test func aGatewayWithAHostNameHasItsLastKnownAddresses() throws {
        try self.play(
            self.defaults("remote"), self.caller(""), "in dc2 remove-node n9",
            "in dc2 instance mesh-gateway edge n8 edge.test", "open 1 p")
        #expect(self.endpoints() == ["api.default.dc2()"])
        try self.perform(["resolved edge.test 10.2.0.7 10.2.0.8"])
        #expect(try self.play("unresolved edge.test").contains("does not resolve"))
        #expect(self.endpoints() == ["api.default.dc2(10.2.0.7,10.2.0.8)"])
        #expect(try self.play("resolved edge.test 10.2.0.6").contains("p: no problem"))
        #expect(self.endpoints() == ["api.default.dc2(10.2.0.6)"])
        #expect(try self.perform(["in dc2 remove-node n8", "far-sync"]).contains("unfollow host edge.test"))
    }

    // MARK: - The gateway

    @Test func subsetsPortsAndDepartedServicesHaveChains() throws {
        try self.play(self.resolver(#""Subsets":{"v1":{"Filter":"Node.Node == n1"}}"#), "open 1 g")
        let block: String = #"{"DestinationServiceName":"api","LocalServicePorts":[{"Name":"admin","Port":7}]}"#
        try self.play("instance sidecar api n2 10.1.0.2 \(block)", "instance sidecar db n3 10.1.0.3")
        try self.play("remove-node n3")
        let names: [String] = [
            "*.dc2", "*.dc3", "admin.port.api.default.dc1", "api.default.dc1", "db.default.dc1", "v1.api.default.dc1",
        ]
        #expect(try self.chains() == names)
        let expected: [String] = [
            "dc2(10.2.0.9)", "dc3(10.3.0.9)", "gateway~admin.port.api.default.dc1(10.1.0.2)",
            "gateway~api.default.dc1(10.1.0.1,10.1.0.2)", "gateway~db.default.dc1()",
            "gateway~v1.api.default.dc1(10.1.0.1)",
        ]
        #expect(self.endpoints() == expected)
    }

    @Test func aTokenLimitsServicesAndGateways() throws {
        let status: String = try self.play(
            "instance sidecar db n3 10.1.0.3", "instance sidecar api hidden 10.1.0.4",
            "in dc2 instance mesh-gateway edge hidden 10.2.0.8", "open 1 g limited")
        #expect(try self.chains() == ["*.dc2", "*.dc3", "api.default.dc1"])
        #expect(self.endpoints().contains("gateway~api.default.dc1(10.1.0.1)"))
        #expect(!self.endpoints().joined().contains("10.2.0.8"))
        #expect(status.contains("'service:read' on some") && status.contains("'node:read' on their nodes"))
    }

    @Test func aSidecarAtTheAddressOfAGatewayIsLeftOut() throws {
        let status: String = try self.play("instance sidecar api n8 10.1.0.9", "open 1 g")
        #expect(self.endpoints().contains("gateway~api.default.dc1(10.1.0.1)"))
        #expect(status.contains("another proxy is registered at the address and port of a mesh gateway"))
    }

    @Test func aFarGatewayWithALocalAddressIsLeftOut() throws {
        let status: String = try self.play("in dc2 instance mesh-gateway edge n8 10.1.0.9", "open 1 g")
        #expect(self.endpoints().contains("dc2(10.2.0.9)"))
        #expect(status.contains("a mesh gateway of dc2 has the address of one in dc1"))
        #expect(try self.play("in dc2 remove-node n8").contains("g: no problem"))
    }

    @Test func aGatewayHasNoEndpointsUntilItKnowsTheOthers() throws {
        try self.perform(["instance sidecar api n8 10.1.0.9", "open 1 g", "sync"])
        #expect(self.endpoints().isEmpty)
    }

    @Test(arguments: ["127.0.0.7", "0.0.0.0", "::1", "::ffff:10.1.0.9"])
    func anotherAddressOfTheGatewayIsLeftOut(address: String) throws {
        try self.play("in dc2 instance mesh-gateway edge n8 \(address)", "open 1 g")
        #expect(self.endpoints().contains("dc2(10.2.0.9)"))
    }

    @Test func eachServerNameHasALimitAndMayBeIdle() throws {
        try self.play("open 1 g")
        let name: String = try #require(self.resources()[.listener].keys.first)
        let listener: EnvoyListener = try self.resources().read(.listener, name, as: EnvoyListener.self)
        #expect(listener.listenerFiltersTimeout.seconds == 5 && listener.filterChains.count == 4)
        for chain in listener.filterChains.dropLast() {
            let limit = try EnvoyConnectionLimit(serializedBytes: chain.filters[0].typedConfig.value)
            let proxy = try EnvoyTcpProxy(serializedBytes: chain.filters[1].typedConfig.value)
            #expect(limit.maxConnections.value == 10_000 && proxy.hasIdleTimeout && proxy.idleTimeout.seconds == 0)
        }
    }

    @Test func gatewaysOutlastARestart() throws {
        try self.play(self.caller("local"), "open 1 p", "open 2 g")
        try self.perform(["save", "restart", "open 3 p", "open 4 g", "sync"])
        #expect(self.endpoints(3) == ["local~api.default.dc2(10.1.0.9)"])
        #expect(self.endpoints(4) == ["dc2(10.2.0.9)", "dc3(10.3.0.9)", "gateway~api.default.dc1(10.1.0.1)"])
    }
}
