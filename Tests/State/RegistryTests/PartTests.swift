import Protocol
import Registry
import TestSupport
import Testing
import Units

/// Tests that a view, which is a registry with only one topic and receives differences, answers like the whole registry.
struct PartTests {
    private static let topics: [ViewTopic] = [
        .service(named: "web"), .service(named: "DB"), .service(named: "none"), .node(named: "N1"), .node(named: "n3"),
        .nodes, .services, .checks(nil), .checks(.critical), .keys(ByteKey("a/")), .keys(ByteKey("")),
        .documents("query"), .documents("setting", "query"), .documents("none"),
        .meshNames, .meshService(named: "web"), .meshService(named: "DB"), .meshGateways,
    ]

    @Test(arguments: [UInt64(1), 2, 3, 4])
    func aViewKeptByDifferencesAnswersAsTheWholeDoes(seed: UInt64) throws {
        var generator = CommandGenerator(seed: seed)
        generator.makesMeshGateways = true
        var world = World()
        // The state of each view, and the part from which it was created.
        var views = Self.topics.map { _ in PartialRegistry() }
        var parts = [RegistryPart?](repeating: nil, count: views.count)
        for _ in 0..<scaled(1500) {
            if generator.random.chance(10) { world.pass(seconds: UInt64(generator.random.below(400))) }
            try world.apply(generator.envelope(world))
            let chosen = generator.random.below(views.count)
            let topic = Self.topics[chosen]
            let part = world.registry.part(topic)
            // Sometimes the older part is discarded, so that the complete part is sent.
            let older = generator.random.chance(10) ? nil : parts[chosen]
            try views[chosen].apply(#require(part.difference(from: older, bytesMax: 1 << 20)))
            parts[chosen] = part
            #expect(views[chosen].digest == part.digest)
            Self.compare(views[chosen].registry, world.registry, topic)
            var fresh = PartialRegistry()
            try fresh.apply(#require(part.difference(from: nil, bytesMax: 1 << 20)))
            #expect(fresh.bytes == views[chosen].bytes)
        }
    }

    private static func compare(_ view: Registry, _ whole: Registry, _ topic: ViewTopic) {
        #expect(view.appliedIndex == whole.appliedIndex)
        switch topic {
        case .service(let key):
            let name = String(decoding: key.bytes, as: UTF8.self)
            #expect(view.health(ofService: name) == whole.health(ofService: name))
            #expect(view.instances(ofService: name) == whole.instances(ofService: name))
            #expect(view.checks(ofService: name) == whole.checks(ofService: name))
        case .node(let key):
            let name = String(decoding: key.bytes, as: UTF8.self)
            #expect(view.node(named: name) == whole.node(named: name))
            #expect(view.nodeServices(name) == whole.nodeServices(name))
            #expect(view.checks(onNode: name) == whole.checks(onNode: name))
        case .nodes: #expect(view.allNodes() == whole.allNodes())
        case .services: #expect(view.allServices() == whole.allServices())
        case .checks(let status): #expect(view.checks(inState: status) == whole.checks(inState: status))
        case .keys(let prefix):
            #expect(view.kvEntries(prefix: prefix) == whole.kvEntries(prefix: prefix))
            #expect(view.kvKeys(prefix: prefix) == whole.kvKeys(prefix: prefix))
        case .documents(let kinds):
            for kind in kinds {
                #expect(view.documents(kind) == whole.documents(kind))
                for name in ["0", "1", "2", "3"] {
                    #expect(view.document(kind, name) == whole.document(kind, name))
                    #expect(view.document(kind, namedExactly: name) == whole.document(kind, namedExactly: name))
                }
            }
        case .far: Issue.record("a registry has only its own rows")
        case .meshGateways: #expect(view.meshGateways() == whole.meshGateways())
        case .meshNames: #expect(view.meshNames().value == whole.meshNames().value)
        case .meshService(let key):
            let name: String = .init(decoding: key.bytes, as: UTF8.self)
            #expect(view.health(ofMeshService: name) == whole.health(ofMeshService: name))
        }
    }

    /// Every change to a topic's rows must trigger its watch. A service's rows must not change unless its index changes.
    @Test(arguments: [UInt64(5), 6])
    func noChangeEscapesTheWatch(seed: UInt64) throws {
        var generator = CommandGenerator(seed: seed)
        generator.makesMeshGateways = true
        var world = World()
        for _ in 0..<scaled(1500) {
            if generator.random.chance(10) { world.pass(seconds: UInt64(generator.random.below(400))) }
            let before = world.registry
            let applied = try world.apply(generator.envelope(world))
            for topic in Self.topics {
                let old = before.part(topic)
                if world.registry.part(topic).digest == old.digest { continue }
                #expect(before.mark(of: topic) != world.registry.mark(of: topic), "\(topic)")
                if case .keys(let prefix) = topic {
                    // Collecting tombstones changes only the index of a result.
                    let values = [before, world.registry].map { $0.kvEntries(prefix: prefix).value }
                    if values[0] == values[1] { continue }
                }
                if case .service(let name) = topic {
                    let text = String(decoding: name.bytes, as: UTF8.self)
                    #expect(before.serviceIndex(named: text) != world.registry.serviceIndex(named: text))
                }
                let isTouched = applied.touched.contains { touch in old.watch.contains { $0.isTouched(by: touch) } }
                #expect(isTouched || applied.everythingTouched, "\(topic)")
            }
        }
    }

    @Test func aViewFollowsTheLifeOfAMeshGateway() throws {
        var (world, view) = (World(), PartialRegistry())
        var older: RegistryPart = world.registry.part(.meshGateways)
        try view.apply(#require(older.difference(from: nil, bytesMax: 1 << 20)))
        func expect(_ names: [String]) throws {
            let part: RegistryPart = world.registry.part(.meshGateways)
            let isTouched: Bool = world.touched.contains { touch in older.watch.contains { $0.isTouched(by: touch) } }
            #expect(isTouched && part.digest != older.digest)
            try view.apply(#require(part.difference(from: older, bytesMax: 1 << 20)))
            Self.compare(view.registry, world.registry, .meshGateways)
            #expect(view.registry.meshGateways().map(\.service.name) == names)
            older = part
        }
        let mesh: String = ServiceInstance.meshGatewayKind
        for (name, kind, status) in [
            ("a", mesh, "passing"), ("a", mesh, "critical"), ("b", mesh, "critical"), ("b", "", "critical"),
            ("b", mesh, "critical"),
        ] {
            var service: LogService = Make.service(name, id: "g")
            service.kind = kind
            try world.register(service: service, checks: [Make.check("c", status, service: "g")])
            try expect(kind == mesh ? [name] : [])
        }
        try world.deregister(node: "n1", service: "g")
        try expect([])
    }

    @Test func topicsKeepTheirMeaningOverTheWire() {
        for topic in Self.topics { #expect(ViewTopic(kind: topic.kind, key: topic.key) == topic) }
        #expect(ViewTopic(kind: 0, key: []) == nil)
        #expect(ViewTopic(kind: 11, key: []) == nil)
        for kinds in ["", ",", "a,", "a/b"] { #expect(ViewTopic(kind: 7, key: Array(kinds.utf8)) == nil) }
        #expect(ViewTopic(kind: 5, key: Array("fine".utf8)) == nil)
    }

    /// The alias must be sent with the document that has it now, whichever of the two documents comes first.
    @Test func anAliasThatMovesArrivesWhereItIs() throws {
        var world = World()
        try world.document("query", "b", alias: "web")
        let older = world.registry.part(.documents("query"))
        var view = PartialRegistry()
        try view.apply(#require(older.difference(from: nil, bytesMax: 1 << 20)))
        try world.document("query", "b", alias: "other")
        try world.document("query", "a", alias: "web")
        let newer = world.registry.part(.documents("query"))
        try view.apply(#require(newer.difference(from: older, bytesMax: 1 << 20)))
        #expect(view.digest == newer.digest)
        #expect(view.registry.document("query", "web").value?.name == "a")
        #expect(view.registry.document("query", "other").value?.name == "b")
    }

    /// After the last document is deleted, no row is left that shows the deletion. Only the index shows it.
    @Test func aViewLearnsThatTheLastDocumentIsGone() throws {
        var world = World()
        try world.document("setting", "a")
        let older = world.registry.part(.documents("setting"))
        try world.deleteDocument("setting", "a")
        let newer = world.registry.part(.documents("setting"))
        #expect(older.digest != newer.digest && newer.index == world.index)
        var view = PartialRegistry()
        try view.apply(#require(older.difference(from: nil, bytesMax: 1 << 20)))
        try view.apply(#require(newer.difference(from: older, bytesMax: 1 << 20)))
        #expect(view.registry.documents("setting") == world.registry.documents("setting"))
    }

    @Test func aDifferenceThatIsTooLargeIsNone() throws {
        var world = World()
        try world.register(node: "n1")
        #expect(world.registry.part(.nodes).difference(from: nil, bytesMax: 10) == nil)
        #expect(world.registry.part(.nodes).difference(from: world.registry.part(.nodes), bytesMax: 0) != nil)
    }

    @Test func bytesThatAreCutOrChangedAreRefusedOrAnswerableButNeverATrap() throws {
        var world = World()
        try world.register(node: "n1")
        try world.register(node: "n2", checks: [Make.check("c")])
        let bytes = try #require(world.registry.part(.checks(nil)).difference(from: nil, bytesMax: 1 << 20))
        var view = PartialRegistry()
        for length in 0..<bytes.count {
            #expect(throws: RegistryError.self) { try view.apply(Array(bytes[..<length])) }
        }
        #expect(throws: RegistryError.self) { try view.apply(bytes + [0]) }
        #expect(view.digest == PartialRegistry().digest)
        for place in bytes.indices {
            var changed = bytes
            changed[place] ^= 0x55
            try? view.apply(changed)
        }
    }
}
