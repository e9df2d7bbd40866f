import JSON
import KubeMapping
import MeshAddresses
import Testing

/// `Tests/Integration/kubernetes/test_services.py` compares ordinary Services with Kubernetes. These are the rare ones.
@Suite struct ClusterAddressesTests {
    private struct World {
        var core = ClusterAddresses(node: "n1")

        /// The pod has the address 10.1.0.NUMBER, the uid `uNUMBER`, and the default port 8080.
        mutating func pod(_ number: Int, account: String = "api", exists: Bool = true, excluded: Int = 7000) throws {
            var plan = SidecarPlan(service: account, agent: "agent", authMethod: "method")
            (plan.port, plan.isTransparent, plan.excludedInboundPorts) = (8080, true, [excluded])
            plan.upstreams = [.init(name: "db", port: 5432)]
            let text = String(decoding: JSONValue.string(plan.text).encoded(), as: UTF8.self)
            let json = try JSONValue.parse(
                """
                {"metadata": {"namespace": "shop", "name": "p\(number)", "uid": "u\(number)"},
                 "status": {"podIP": "10.1.0.\(number)"},
                 "spec": {"serviceAccountName": "\(account)", "nodeName": "n1",
                          "initContainers": [{"env": [{"name": "SERAI_POD", "value": \(text)}]}]}}
                """)
            self.core.set(pod: InjectedPod(json), exists: exists)
        }

        /// - Parameter pods: the conditions, by the pod's number.
        mutating func service(
            in namespace: String = "shop", named: String? = nil, spec: String = #""selector": {"a": "b"}"#,
            target: Int = 8080, _ pods: [Int: String]
        ) throws -> AddressTable {
            var service = KubeService(
                try JSONValue.parse(#"{"spec": {"clusterIPs": ["10.96.0.7"], "ports": [{"port": 80}], \#(spec)}}"#))
            (service.meta.namespace, service.meta.name) = (namespace, "front")
            service.meta.annotations["service-name"] = named
            let endpoints = pods.map { number, conditions in
                """
                {"addresses": ["10.1.0.\(number)"], "nodeName": "n\(number)", "conditions": {\(conditions)},
                 "targetRef": {"uid": "u\(number)"}}
                """
            }
            let slice = try JSONValue.parse(
                """
                {"metadata": {"namespace": "\(namespace)", "labels": {"kubernetes.io/service-name": "front"}},
                 "ports": [{"port": \(target)}], "endpoints": [\(endpoints.joined(separator: ","))]}
                """)
            (self.core.services, self.core.slices) = ([service.meta.key: service], ["one": EndpointSlice(slice)])
            return self.core.table(grants: NameGrants(["shop": ["api"]]))
        }
    }

    private func places(_ table: AddressTable) -> [String] {
        table.backends.values.joined().map { "\($0.address):\($0.port)" }
    }

    @Test(arguments: [9090, 8080, 7000, 5432, 15_001, 19_000, 20_000, 20_300], ["shop", "other"])
    func aSidecarOpensOnlyTheApplicationsPortsForItsOwnNamespace(port: Int, namespace: String) throws {
        var world = World()
        try world.pod(1)
        let table = try world.service(in: namespace, target: port, [1: ""])
        #expect(table.localPorts == (port == 9090 && namespace == "shop" ? ["api-u1": [9090: "9090"]] : [:]))
        let isOpen = [8080, 20_000].contains(port) || !table.localPorts.isEmpty
        #expect(self.places(table) == (isOpen ? ["10.1.0.1:20000"] : []))
    }

    @Test func aPodWithoutAGrantGetsNoCallsAndChangesNoProxy() throws {
        var world = World()
        try world.pod(1, account: "db")
        #expect(try world.service([1: "", 2: ""]) == AddressTable())
        try world.pod(3)
        #expect(self.places(try world.service([1: "", 3: ""])) == ["10.1.0.3:20000"])
    }

    @Test func aDeletedPodKeepsItsSidecarWhileASliceHasIt() throws {
        var world = World()
        try world.pod(1, exists: false)
        for _ in 0..<2 {
            let table = try world.service([1: ""])
            #expect(self.places(table) == ["10.1.0.1:20000"] && table.workloads.isEmpty)
        }
    }

    @Test func terminatingPodsGetCallsOnlyWithoutReadyOnes() throws {
        var world = World()
        for number in 1...3 { try world.pod(number) }
        let (ending, unready) = (#""ready": false, "terminating": true"#, #""ready": false"#)
        #expect(self.places(try world.service([1: ending, 2: "", 3: unready])) == ["10.1.0.2:20000"])
        #expect(self.places(try world.service([1: ending, 3: unready])) == ["10.1.0.1:20000"])
        let local = try world.service(spec: #""internalTrafficPolicy": "Local""#, [1: "", 2: ""])
        #expect(self.places(local) == ["10.1.0.1:20000"])
    }

    @Test func aServiceStaysInTheMeshUntilItsSelectorChanges() throws {
        var world = World()
        try world.pod(1)
        #expect(try world.service([2: ""]).frontends.isEmpty)
        #expect(try world.service([1: "", 2: ""]).frontends.map(\.sidecars) == [.mixed])
        #expect(self.places(try world.service([2: ""])) == ["10.1.0.2:8080"])
        #expect(try world.service([:]).frontends.map(\.meshPorts) == [[.init(service: "api")]])
        #expect(try world.service(spec: #""selector": {"a": "c"}"#, [2: ""]).frontends.isEmpty)
    }

    @Test(arguments: ["Cluster", "Local"]) func otherAddressesLeadToTheEndpointsOnAllNodes(policy: String) throws {
        var world = World()
        for number in 1...2 { try world.pod(number) }
        let addresses = ["InternalIP": "10.0.0.1", "ExternalIP": "192.0.2.1", "Hostname": "n1"]
            .map { #"{"type": "\#($0)", "address": "\#($1)"}"# }.joined(separator: ",")
        world.core.nodes["n1"] = NodePortHost(try JSONValue.parse(#"{"status": {"addresses": [\#(addresses)]}}"#))
        let spec = """
            "ports": [{"port": 80, "nodePort": 30080}], "internalTrafficPolicy": "\(policy)",
            "externalIPs": ["192.0.2.2", "10.96.0.7", "10.1.0.2", "2001:db8::1"]},
            "status": {"loadBalancer": {"ingress": [
                {"ip": "192.0.2.3"}, {"ip": "192.0.2.4", "ipMode": "Proxy"}, {"hostname": "example.com"}]}
            """
        let table = try world.service(spec: spec, [1: "", 2: ""])
        #expect(
            table.frontends.flatMap(\.aliases).map { "\($0.address):\($0.port)" } == [
                "192.0.2.3:80", "192.0.2.2:80", "10.0.0.1:30080", "192.0.2.1:30080",
            ])
        for frontend in table.frontends {
            #expect(table.backends[frontend.name ?? ""]?.count == (frontend.aliases.isEmpty ? 1 : 2))
        }
        #expect(table.frontends.compactMap(\.address) == ["10.96.0.7"])
    }

    @Test(arguments: [2, 5000]) func aNodePortHasABoundAndLeavesAPublicPortAlone(nodes: Int) throws {
        var world = World()
        for number in 1...nodes {
            let address = #"{"type": "InternalIP", "address": "10.9.\#(number / 256).\#(number % 256)"}"#
            let json = #"{"metadata": {"name": "n\#(number)"}, "status": {"addresses": [\#(address)]}}"#
            world.core.nodes["n\(number)"] = NodePortHost(try JSONValue.parse(json))
        }
        let spec = #""ports": [{"port": 80, "nodePort": 30080}]"#
        try world.pod(1)
        let addresses = try world.service(spec: spec, [1: ""]).frontends.flatMap(\.aliases).map(\.address)
        #expect(addresses == (nodes == 2 ? ["10.9.0.1", "10.9.0.2"] : ["10.9.0.1"]))
        #expect(world.core.beyondLimit == (nodes == 2 ? [] : ["shop/front"]))
        try world.pod(1, excluded: 8080)
        #expect(try world.service(spec: spec, [1: ""]).frontends.map(\.aliases) == [[]])
    }

    @Test func aGrantedNameLeadsElsewhereButNotToPodsThatTheSelectorLeavesOut() throws {
        var world = World()
        #expect(try world.service(in: "other", named: "api", [:]).frontends.isEmpty)
        #expect(try world.service(named: "api", [:]).frontends.map(\.name) == [nil])
        try world.pod(1)
        #expect(try world.service(named: "api", [:]).backends == ["shop_front_80": []])
        #expect(try world.service(named: "api", spec: #""selector": {}"#, [:]).frontends.map(\.name) == [nil])
    }
}
