import JSON
import KubeMapping
import Testing
import Units

@Suite struct SyncStateTests {
    /// With even seeds, others edit the catalog. With odd ones, the catalog must become right without a last reading.
    @Test(arguments: UInt64(0)..<UInt64(60))
    func theCatalogEndsLikeKubernetesAndThenRests(seed: UInt64) throws {
        var random = SplitMix64(seed: seed)
        func draw(_ count: Int) -> Int { random.below(count) }
        var world = SyncWorld()
        var names: [String: String] = [:]
        var endpoints: [String: [Bool]] = [:]
        var meshed: Set<String> = []
        var sent: [SyncWrite] = []
        var reading: SyncedRows?
        world.refusedNames = ["s0-shop"]
        for _ in 0..<200 {
            let name: String = "s\(draw(4))"
            switch draw(12) {
            case 0, 1:
                let wanted: String = draw(3) == 0 && name != "s0" ? "web" : "\(name)-shop"
                names[name] = wanted
                try world.service(name, ["service-name": wanted, "service-tags": "v\(draw(2))"])
            case 2:
                names[name] = nil
                world.state.set(service: nil, at: "shop/\(name)")
            case 3, 4:
                let ready: [Bool] = (0..<draw(6)).map { _ in draw(2) == 0 }
                endpoints[name] = ready
                try world.slice(name, ready: ready)
            case 5:
                let pod: String = "\(name)-\(draw(16))"
                meshed.insert(pod)
                world.meshedPod(pod, exists: draw(2) == 0)
            case 6:
                if reading == nil { world.state.beginReading() } else { world.state.endReading(reading) }
                reading = reading == nil ? world.reading : nil
            case 7:
                if seed.isMultiple(of: 2), let id = world.rows.keys.min() { world.remove(id) }
            default:
                // The request or its answer may be lost.
                let outcome: SyncState.Outcome = draw(5) == 0 ? .unknown : world.apply(sent)
                world.state.finish(sent, draw(5) == 0 ? .unknown : outcome)
                sent = world.next(1 + draw(4))
            }
        }
        world.state.finish(sent, .unknown)
        world.state.endReading(reading)
        if seed.isMultiple(of: 2) { world.compare() }
        world.settle()
        var expected: [String] = []
        for (name, shown) in names where name != "s0" {
            for (number, isReady) in endpoints[name, default: []].enumerated()
            where !meshed.contains("\(name)-\(number)") {
                expected.append("\(shown) 10.0.0.\(number):8080 \(isReady ? "passing" : "critical")")
            }
        }
        #expect(world.lines == expected.sorted())
        world.state.set(service: nil, at: "shop/s0")
        world.state.forgetCatalog()
        world.compare()
        let writes: Int = world.settle()
        #expect(writes == 0)
    }

    @Test func nothingIsRemovedUntilAllListsAreComplete() throws {
        var world = SyncWorld()
        try world.service("a")
        try world.slice("a")
        world.settle()
        world.state.lose(.pods)
        world.state.list(services: [])
        world.settle()
        #expect(world.lines.count == 1)
        world.state.list(pods: [])
        world.settle()
        #expect(world.lines.isEmpty)
    }

    @Test func aDeletedMeshedPodStaysOutWhileASliceHasIt() throws {
        var world = SyncWorld()
        world.meshedPod("a-0", exists: true)
        try world.slice("a")
        world.state.list(pods: [])
        for _ in 0..<3 { world.state.sweep() }
        try world.service("a")
        world.settle()
        #expect(world.lines.isEmpty)
    }

    @Test(arguments: [("NodePort", "192.0.2.1:30080"), ("LoadBalancer", "lb.example:80")])
    func aSharedAddressIsReadyWhileAnyEndpointIs(type: String, address: String) throws {
        var world = SyncWorld()
        let node: String = #"{"status": {"addresses": [{"type": "InternalIP", "address": "192.0.2.1"}]}}"#
        world.state.set(host: NodePortHost(try JSONValue.parse(node)), named: "n")
        try world.service("a", type: type)
        for isReady in [true, false] {
            try world.slice("a", ready: [false, isReady, false])
            let writes: Int = world.settle()
            let line: String = "a-shop \(address) \(isReady ? "passing" : "critical")"
            #expect(writes == 1)
            #expect(world.lines == [line])
        }
    }

    @Test func unknownNodesHoldBackOnlyNodePorts() throws {
        var world = SyncWorld()
        let node: String = #"{"status": {"addresses": [{"type": "InternalIP", "address": "192.0.2.1"}]}}"#
        world.state.set(host: NodePortHost(try JSONValue.parse(node)), named: "n")
        world.state.lose(.hosts)
        for (name, type) in [("a", "ClusterIP"), ("b", "NodePort")] {
            try world.service(name, type: type)
            try world.slice(name)
        }
        world.settle()
        #expect(world.lines == ["a-shop 10.0.0.0:8080 passing"])
    }

    @Test(arguments: ["service-port", "service-name", "service-nmae"])
    func aServiceThatIsNotSyncedGetsEvents(annotation: String) throws {
        var world = SyncWorld()
        try world.service("a", ["service-sync": "false", annotation: "81"])
        world.settle()
        let events: [String] = world.events()
        #expect(events.count == 1)
    }

    @Test func aNameStaysWithItsOwner() throws {
        var world = SyncWorld()
        world.takenNames = ["db-shop"]
        for (name, namespace) in [("a-b", "c"), ("a", "b-c"), ("db", "shop"), ("pay", "c")] {
            try world.service(name, in: namespace)
            try world.slice(name, in: namespace)
            world.settle()
        }
        #expect(world.rows.keys.sorted() == ["a-b_c_10.0.0.0_8080"])
        #expect(world.state.problemSummary == "b-c/a (NameRefused) c/pay (NameRefused) shop/db (NameRefused)")
        world.state.set(service: nil, at: "c/a-b")
        world.takenNames = []
        world.settle()
        #expect(world.rows.keys.sorted() == ["a_b-c_10.0.0.0_8080", "db_shop_10.0.0.0_8080"])
    }

    @Test func aWrongAnnotationIsToldOnce() throws {
        let cases: [(String, String, String, Int)] = [
            ("service-name", "db", "NameRefused", 0), ("service-name", "a b", "InvalidAnnotation", 0),
            ("service-port", "grpc", "InvalidAnnotation", 0), ("service-weight", "0", "InvalidAnnotation", 1),
            ("service-meta-external-k8s-ns", "x", "InvalidAnnotation", 1), ("service-tag", "x", "UnknownAnnotation", 1),
        ]
        for (annotation, value, reason, instances) in cases {
            var world = SyncWorld()
            var events: [String] = []
            try world.service("a", [annotation: value])
            for isReady in [true, false] {
                try world.slice("a", ready: [isReady])
                world.settle()
                events += world.events()
            }
            #expect(events == [reason])
            #expect(world.lines.count == instances)
            try world.service("a")
            world.settle()
            #expect(world.state.problemSummary == "")
        }
    }
}
