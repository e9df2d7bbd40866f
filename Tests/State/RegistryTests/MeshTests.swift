import Protocol
import Registry
import Testing
import Units

struct MeshTests {
    private func proxy(_ id: String, before service: String, more: String = "") -> LogService {
        var proxy = Make.service("\(id)-name", id: id)
        proxy.kind = ServiceInstance.sidecarKind
        proxy.proxyJson = data(#"{\#(more)"DestinationServiceName":\#(service)}"#)
        return proxy
    }

    private func ids(_ world: World, _ service: String) -> [String] {
        world.registry.instances(ofMeshService: service).value.map(\.service.id)
    }

    @Test func aProxyIsFoundByTheServiceThatItStandsBefore() throws {
        var world = World()
        try world.register(node: "n1", service: self.proxy("p1", before: #""Web""#))
        // The field counts only at its own position, not in other objects or in texts.
        let config = #""Config":{"DestinationServiceName":"db","x":["\"DestinationServiceName\":\"db\""]},"#
        try world.register(node: "n2", service: self.proxy("p2", before: #""web""#, more: config))
        try world.register(node: "n2", service: self.proxy("p3", before: #""\u0064b""#))
        #expect(self.ids(world, "web") == ["p1", "p2"] && self.ids(world, "db") == ["p3"])
        #expect(world.registry.meshServices().value == ["db", "web"])
        let answer = world.registry.health(ofMeshService: "web")
        // One proxy changes its service, one is deregistered, and one is removed with its node.
        try world.register(node: "n1", service: self.proxy("p1", before: #""db""#))
        #expect(world.touched.contains { touch in answer.watch.contains { $0.isTouched(by: touch) } })
        #expect(world.registry.health(ofMeshService: "web").index > answer.index)
        #expect(self.ids(world, "web") == ["p2"] && self.ids(world, "db") == ["p1", "p3"])
        try world.deregister(node: "n2", service: "p2")
        try world.deregister(node: "n1")
        #expect(self.ids(world, "web").isEmpty && self.ids(world, "db") == ["p3"])
    }

    /// An instance without a new name must not change the view, and a new check must wake nobody.
    @Test func aServiceOfTheMeshIsReachedUnderItsProxiesNames() throws {
        var world = World()
        try world.register(node: "n1", service: self.proxy("P1", before: #""Web""#))
        try world.register(node: "n2", service: self.proxy("p2", before: #""web""#))
        var native = Make.service("DB")
        native.connectJson = data(#"{"Native":true}"#)
        try world.register(node: "n2", service: native)
        let names = world.registry.meshNames()
        #expect(names.value == ["web": ["p1-name", "p2-name"], "db": ["db"]])
        #expect(names.value.keys.sorted() == world.registry.meshServices().value)
        let view = world.registry.part(.meshNames)
        try world.register(node: "n3", service: self.proxy("P1", before: #""web""#))
        #expect(world.registry.part(.meshNames).digest == view.digest)
        let others = names.watch + world.registry.part(.meshService(named: "db")).watch
        #expect(!world.touched.contains { touch in others.contains { $0.isTouched(by: touch) } })
        try world.register(node: "n3", checks: [Make.check("c")])
        #expect(!world.touched.contains { touch in names.watch.contains { $0.isTouched(by: touch) } })
        try world.deregister(node: "n2")
        #expect(world.touched.contains { touch in names.watch.contains { $0.isTouched(by: touch) } })
        #expect(world.registry.meshNames().value == ["web": ["p1-name"]])
    }

    @Test func aNativeInstanceSpeaksForItself() throws {
        var world = World()
        for (id, connect) in [("a", #"{"Native":true}"#), ("b", #"{"Native":false}"#), ("c", "")] {
            var service = Make.service("web", id: id)
            service.connectJson = data(connect)
            try world.register(node: "n1", service: service)
        }
        #expect(self.ids(world, "WEB") == ["a"] && world.registry.meshServices().value == ["web"])
    }

    @Test func aProxyWhoseRegistrationCannotBeReadStandsBeforeNothing() throws {
        var world = World()
        for (number, json) in [
            "", "{", #"{"DestinationServiceName""#, #"{"DestinationServiceName":"#, #"{"a":"\"#, "[]", "\"",
            #"{"DestinationServiceName":"}"#,
        ].enumerated() {
            var proxy = Make.service("p", id: "p\(number)")
            proxy.kind = ServiceInstance.sidecarKind
            proxy.proxyJson = data(json)
            try world.register(node: "n1", service: proxy)
            try world.deregister(node: "n1", service: "p\(number)")
        }
        #expect(world.registry.meshServices().value.isEmpty)
    }
}
