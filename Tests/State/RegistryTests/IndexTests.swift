import Protocol
import Registry
import Testing
import Units

/// The indexes that save work must find what a search through all rows finds.
struct IndexTests {
    /// With 3 checks a node is read as a whole, and with 200 through the index.
    @Test(arguments: [3, 200]) func anInstanceHasItsOwnChecksAndThoseOfItsNode(count: Int) throws {
        var world = World()
        var dice = SplitMix64(seed: UInt64(count))
        let ids = ["a", "A", "b", "c", ""]
        for id in ids.dropLast() { try world.register(service: Make.service("web", id: id)) }
        try world.register(checks: (0..<count).map { Make.check("c\($0)", service: ids[$0 % ids.count]) })
        for _ in 0..<40 {
            let (check, id) = ("c\(dice.next() % UInt64(count))", ids[Int(dice.next() % 5)])
            switch dice.next() % 8 {
            case 0: try world.deregister(node: "N1", check: check)
            case 1: try world.register(service: Make.service("web", id: id, tags: [check]))
            default: try world.register(checks: [Make.check(check, "warning", service: id)])
            }
            let all = world.registry.checks(onNode: "n1").value
            var expected: [HealthCheck] = []
            for instance in world.registry.health(ofService: "web").value {
                let own = all.filter { $0.serviceID.lowercased() == instance.service.id.lowercased() }
                #expect(instance.checks == all.filter(\.serviceID.isEmpty) + own)
                #expect(own.allSatisfy { $0.serviceTags == instance.service.tags })
                expected += own
            }
            #expect(world.registry.checks(ofService: "web").value == expected)
        }
        let others = world.registry.checks(onNode: "n1").value.filter { $0.serviceID.lowercased() != "a" }
        try world.deregister(node: "n1", service: "A")
        #expect(world.registry.checks(onNode: "n1").value == others)
    }

    @Test func aCheckOfTheNodeReachesItsServicesAfterARefusedCommandOfTheSameEntry() throws {
        var world = World()
        try world.register(service: Make.service("web"))
        var (refused, good) = (LogCommand(), LogCommand())
        refused.register = Make.register(node: "n1", checks: [Make.check("a"), Make.check("b", service: "missing")])
        good.register = Make.register(node: "n1", checks: [Make.check("c")])
        var batch = LogBatch()
        batch.commands = [refused, good]
        try world.run(.batch(batch))
        #expect(world.registry.checks(onNode: "n1").value.map(\.id) == ["c"])
        #expect(world.registry.serviceIndex(named: "web") == world.index)
    }

    @Test func eachSpellingOfAServiceIsListedOnce() throws {
        var world = World()
        for (number, name) in ["web", "Web", "web", "db", "Web"].enumerated() {
            try world.register(service: Make.service(name, id: "i\(number)", tags: ["t\(number)"]))
        }
        #expect(
            world.registry.allServices().value == [
                ServiceSummary(name: "Web", tags: ["t1", "t4"]), ServiceSummary(name: "db", tags: ["t3"]),
                ServiceSummary(name: "web", tags: ["t0", "t2"]),
            ])
    }

    @Test func documentsAreFoundByTheNamesInThem() throws {
        var world = World()
        func found(_ names: String..., in registry: Registry) -> [String] {
            registry.documents("service-router", mentioning: names).value.map(\.name)
        }
        try world.document("service-router", "b", body: #"{"Routes":[{"Service":"Web"},{"Service" : "d\u0062"}]}"#)
        try world.document("service-router", "a", body: #"{"Service":"web","x":"Service","web":["Service","db"]}"#)
        try world.document("service-splitter", "c", body: #"{"Service":"web"}"#)
        for (number, body) in ["", "\"", #""Service":"#, #"{"Service":"\"#, #"{"Service":1,"db":2}"#].enumerated() {
            try world.document("service-router", "broken\(number)", body: body)
        }
        #expect(found("WEB", "db", in: world.registry) == ["a", "b"])
        #expect(found("db", in: world.registry) == ["b"])

        var view = PartialRegistry()
        try view.apply(
            try #require(world.registry.part(.documents("service-router")).difference(from: nil, bytesMax: .max)))
        #expect(found("web", in: view.registry) == ["a", "b"])

        try world.document("service-router", "b", body: #"{"Service":"api"}"#)
        try world.deleteDocument("service-router", "a")
        #expect(found("web", "db", in: world.registry) == [])
        #expect(found("api", in: world.registry) == ["b"])
    }
}
