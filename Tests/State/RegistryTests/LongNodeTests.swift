import Protocol
import Registry
import Testing
import Units

/// An old log may have a node with a huge name and many checks. Their keys are short, and nothing else shows that.
struct LongNodeTests {
    /// Around the length from which keys are shortened, and with the same beginning.
    private let names =
        [255, 256, 257, 1000].map { String(repeating: "n", count: $0) }
        + ["\0", "\0a", "a\0\0b"].map { String(repeating: "n", count: 255) + $0 }
        + ["a", "b", "c"].map { String(repeating: "n", count: 300) + $0 }

    @Test func checksDoNotCopyTheNameOfTheirNode() throws {
        var world = World()
        let node = String(repeating: "n", count: 5000)
        try world.register(node: node, checks: (0..<20).map { Make.check("c\($0)") })
        #expect(checkKey(node, "c0").count < 300)
        let keys = world.touched.filter { $0.table == .checks && $0.key == ByteKey(node) }.map(\.key.bytes)
        #expect(keys.count == 20)
        #expect(Set(keys.map { $0.withUnsafeBytes { Int(bitPattern: $0.baseAddress) } }).count == 1)
    }

    @Test func theHashCoversTheWholeKeyAsInReleasedVersions() throws {
        var world = World()
        try world.register(node: String(repeating: "N", count: 300), checks: [Make.check("c")])
        #expect(world.registry.hashes.checks == 0xC8B0_967E_234C_D2B9_F029_0D3C_CE4D_D5AF)
    }

    @Test func eachNodeHasItsOwnChecksAndSessions() throws {
        var world = World()
        for (number, name) in self.names.enumerated() {
            try world.register(node: name, service: Make.service("web"), checks: [Make.check("c"), Make.check("d")])
            try world.session("s\(number)", node: name.uppercased(), checks: ["C"])
        }
        for (number, name) in self.names.enumerated() {
            #expect(world.registry.checks(onNode: name.uppercased()).value.map(\.node) == [name, name])
            #expect(world.registry.health(ofService: "web").value.allSatisfy { $0.checks.count == 2 })
            #expect(world.hasSession("s\(number)"))
            try world.txn(Make.checkOperation(.rowSet, Make.check("c", "critical", node: name)))
            #expect(!world.hasSession("s\(number)"))
            try world.deregister(node: name)
            #expect(world.registry.catalogCounts.checks == 2 * (self.names.count - number - 1))
        }
    }

    @Test(arguments: [ViewTopic.service(named: "web"), .checks(nil)])
    func aViewGetsWholeKeys(topic: ViewTopic) throws {
        var (world, view) = (World(), PartialRegistry())
        for name in self.names {
            try world.register(node: name, service: Make.service("web"), checks: [Make.check("c")])
        }
        var part = world.registry.part(topic)
        try view.apply(#require(part.difference(from: nil, bytesMax: 1 << 20)))
        for name in self.names {
            try world.deregister(node: name, check: "c")
            let older = part
            part = world.registry.part(topic)
            let difference = try #require(part.difference(from: older, bytesMax: 1 << 20))
            let key: [UInt8] = name.utf8.flatMap { $0 == 0 ? [0, 0xFF] : [$0] } + Array("\0\0c\0\0".utf8)
            #expect(difference.indices.contains { difference[$0...].starts(with: key) })
            try view.apply(difference)
            #expect(view.digest == part.digest)
        }
    }
}
