import Cryptography
import Foundation
import JSON
import Peering
import Protocol
import Registry
import TestSupport
import Testing
import Units

struct ExportTests {
    private static let names = ["api", "Db", "web"]

    private func change(_ catalog: inout Catalog, _ exported: inout [String], _ random: inout SeededGenerator) {
        let (name, node) = (random.pick(Self.names), "n\(random.below(3))")
        let (status, address) = (random.pick(["passing", "warning", "critical"]), "10.0.0.\(random.below(2))")
        switch random.below(9) {
        case 0:
            exported = Self.names.filter { _ in random.chance(60) }
            catalog.export(exported + ["consul", "hidden-gateway"])
        case 1: catalog.deregister(random.pick([name, "hidden-" + name, ""]), on: node)
        case 2: catalog.register("hidden-" + name, on: node, address: address, before: name, status: status)
        case 3:
            catalog.register(
                "hidden-gateway", on: "hidden-" + node, address: address, kind: "mesh-gateway", status: status)
        case 4: catalog.entry("service-defaults", name.lowercased(), #""Protocol":"\#(random.pick(["tcp", "http"]))""#)
        default: catalog.register(name, on: node, address: address, status: status, tags: ["v\(random.below(2))"])
        }
    }

    /// Two clusters differ only in what they don't export. The peer gets the same bytes from both, at the same steps.
    @Test(arguments: 0..<12) func aPeerLearnsOnlyWhatIsExported(seed: Int) throws {
        var (random, twin, noise) = (
            SeededGenerator(seed: UInt64(seed)), SeededGenerator(seed: UInt64(seed)), SeededGenerator(seed: 99)
        )
        var (quiet, busy, exported) = (Catalog(), Catalog(), [String]())
        var (exporter, importer, rows) = (Exporter(to: "east"), Importer(), 0)
        for _ in 0..<150 {
            self.change(&quiet, &exported, &random)
            self.change(&busy, &exported, &twin)
            let node = noise.pick(busy.registry.allNodes().value + [Node(name: "hidden", address: "10.9.9.9")])
            busy.register(
                noise.pick(["hidden", "consul"]), on: node.name, address: node.address,
                status: noise.pick(["passing", "critical"]), output: "\(noise.next())")
            busy.register("hidden-proxy", on: "hidden", before: "hidden", status: noise.pick(["passing", "critical"]))
            var fresh = Exporter(to: "east")
            fresh.update(from: quiet.registry, isLinked: false)
            exporter.update(from: busy.registry, isLinked: false)
            try #require(exporter.set.difference(from: "") == fresh.set.difference(from: ""))
            if noise.chance(50) { continue }

            let difference = exporter.set.difference(from: noise.chance(10) ? "unknown" : importer.set.digest)
            let text = String(decoding: difference, as: UTF8.self)
            let allowed = exported.map { $0.lowercased() } + importer.set.names
            for word in ["hidden", "consul", "\"api", "\"db\"", "\"web"] where !allowed.contains(where: word.contains) {
                #expect(!text.contains(word))
            }
            let before = importer.registry(of: .services)
            let touched = try importer.apply(difference, at: noise.next() % 1000)
            let after = importer.registry(of: .services)
            for name in Self.names {
                func summary(_ registry: Registry) -> [String] {
                    registry.health(ofService: name).value.map {
                        "\($0.node.name) \($0.node.address) \($0.service.tags) \($0.status)"
                    }
                }
                #expect(summary(after) == (exported.contains(name) ? summary(busy.registry) : []))
                let isInMesh = exported.contains(name) && !busy.registry.health(ofMeshService: name).value.isEmpty
                #expect(
                    after.health(ofMeshService: name).value.count == (isInMesh ? busy.registry.meshGateways().count : 0)
                )
                if summary(after) != summary(before) {
                    #expect(touched?.contains(Touch(table: .services, key: ByteKey(name.lowercased()))) == true)
                    #expect(after.serviceIndex(named: name) > before.serviceIndex(named: name))
                }
            }
            #expect(after.allNodes().value.allSatisfy { !after.services(onNode: $0.name).isEmpty })
            rows += after.catalogCounts.instances
        }
        #expect(rows > 20)
    }

    @Test func namedPortsCross() throws {
        let ports = #"[{"Name":"admin","Port":90,"Default":false},{"Name":"http","Port":80,"Default":true}]"#
        var (catalog, command, exporter, importer) = (Catalog(), LogCommand(), Exporter(to: "east"), Importer())
        (command.register.node.name, command.register.node.address) = ("n1", "10.0.0.1")
        (command.register.service.id, command.register.service.name) = ("web", "web")
        command.register.service.connectJson = .init(#"{"Ports":\#(ports)}"#.utf8)
        catalog.apply(command)
        catalog.export(["web"])
        exporter.update(from: catalog.registry, isLinked: false)
        _ = try importer.apply(exporter.set.difference(from: ""), at: 1)
        let found = importer.registry(of: .services).health(ofService: "web").value
        #expect(found.map(\.service.portsJSON) == [Array(ports.utf8)])
    }

    @Test func servicesBeyondTheLimitsAreLeftOutAndTheOthersCross() throws {
        var (catalog, exporter, importer) = (Catalog(), Exporter(to: "east"), Importer())
        catalog.export(["*"])
        let tag = String(repeating: "x", count: 480_000)
        for (name, count) in [("a", 5), ("b", 4), ("c", 4), ("d", 4), ("e", 4), ("f", 4), ("g", 4), ("h", 4), ("i", 1)]
        {
            for node in 0..<count { catalog.register(name, on: "n\(node)", tags: [tag]) }
        }
        exporter.update(from: catalog.registry, isLinked: false)
        _ = try importer.apply(exporter.set.difference(from: ""), at: 1)
        #expect(exporter.leftOut == ["a", "h"] && importer.set.names == ["b", "c", "d", "e", "f", "g", "i"])
    }

    /// The gateway has the port 80, 81 for the WAN, and also listens at 82.
    @Test(arguments: 0..<8) func onlyAPortWithoutOtherNamesIsAnnounced(seed: Int) throws {
        var random = SeededGenerator(seed: UInt64(seed))
        var (catalog, exporter, importer) = (Catalog(), Exporter(to: "east"), Importer())
        catalog.export(["api"])
        catalog.register("proxy", on: "n1", before: "api")
        let proxy: String = #"{"Config":{"envoy_gateway_bind_addresses":{"x":{"Address":"0.0.0.0","Port":82}}}}"#
        let choices: [UInt32] = [0, 80, 81, 82, 83, 83]
        for _ in 0..<20 {
            var ports: [String: UInt32] = ["wan": 81]
            if random.chance(70) { ports["peering"] = random.pick(choices) }
            catalog.register("edge", on: "n1", kind: "mesh-gateway", ports: ports, proxy: proxy)
            for isLinked in [random.chance(50), random.chance(50)] {
                exporter.update(from: catalog.registry, isLinked: isLinked)
                _ = try importer.apply(exporter.set.difference(from: importer.set.digest), at: 1)
                var wanted: [UInt32] = ports["peering"] == 83 ? [83] : []
                if ports["peering"] == nil, !isLinked { wanted = [81] }
                let gateways: [ServiceHealth] = importer.registry(of: .meshGateways).meshGateways()
                let proxies: [ServiceHealth] = importer.registry(of: .services).health(ofMeshService: "api").value
                for rows in [gateways, proxies] { #expect(rows.map(\.service.port) == wanted) }
            }
        }
    }

    @Test func aGatewayWithAnUnreadableBlockIsNamedAndNotAnnounced() throws {
        var (catalog, exporter, importer) = (Catalog(), Exporter(to: "east"), Importer())
        catalog.export(["api"])
        catalog.register("proxy", on: "n1", before: "api")
        for block in ["", "{", "{}"] {
            catalog.register("edge", on: "n1", kind: "mesh-gateway", proxy: block)
            exporter.update(from: catalog.registry, isLinked: false)
            _ = try importer.apply(exporter.set.difference(from: importer.set.digest), at: 1)
            let unreadable: [String] = block == "{" ? ["edge"] : []
            let announced: [ServiceHealth] = importer.registry(of: .meshGateways).meshGateways()
            #expect(exporter.unreadableGateways == unreadable)
            #expect(announced.isEmpty != unreadable.isEmpty)
        }
    }

    /// A liar can compute digests.
    private func signed(_ lines: [[UInt8]]) -> [UInt8] {
        let sum = lines.reduce(UInt128(0)) {
            $0 &+ SHA256.hash($1).bytes.prefix(16).reduce(UInt128(0)) { $0 << 8 | UInt128($1) }
        }
        return Array(([Array(#"{"To":"\#(String(sum, radix: 16))"}"#.utf8)] + lines).joined(separator: [10]))
    }

    @Test func aLieChangesNothingOrLeavesACatalogThatAgentsCanFollow() throws {
        let samples = [
            #"{"Name":"a","Instances":[{"Node":"n","ID":"1","Name":"A","Kind":"connect-proxy"},{"Node":"n","ID":"2","Name":"a"}]}"#,
            #"{"Name":"b","Instances":[{"Node":"N","ID":"1","Name":"b","NodeAddress":"::1","At":{"Port":99999,"Label":"x"}}]}"#,
            #"{"Name":"c","Protocol":"\"}","Gateways":[{"Address":"10.0.0.1","Port":1},{}]}"#,
            #"{"Name":"c-sidecar-proxy","Instances":[{"Node":"mesh-gateways.peer","ID":"c-sidecar-proxy-instance-0","Name":"c-sidecar-proxy"}]}"#,
            #"{"Gateways":[{"Address":"x"}]}"#,
        ].map { Array($0.utf8) }
        var (importer, random, agent) = (Importer(), SeededGenerator(seed: Mutations.seed), PartialRegistry())
        var (taken, refused) = (0, 0)
        for line in Mutations(
            of: samples, words: ["\\u0000", "null", "{}", String(repeating: "n", count: 300)], count: 4000)
        {
            let before = importer.registry(of: .services).part(.services)
            let lie = self.signed([random.chance(20) ? random.pick(samples) : line, random.pick(samples)])
            let touched = try? importer.apply(lie, at: 1)
            let after = importer.registry(of: .services)
            if touched == nil { refused += 1 } else { taken += 1 }
            #expect(touched != nil || after.part(.services).digest == before.digest)
            try agent.apply(after.part(.services).difference(from: before, bytesMax: .max) ?? [])
            #expect(agent.digest == after.part(.services).digest)
            #expect(after.catalogCounts.checks == after.catalogCounts.instances && after.meshGateways().isEmpty)
        }
        #expect(taken > scaled(200) && refused > scaled(200))
    }

    @Test(arguments: [(10_000, 1, true), (10_001, 1, false), (781, 64, true), (782, 64, false), (1, 65, false)])
    func theNumbersOfServicesAndRowsAreBounded(services: Int, rows: Int, fits: Bool) {
        let gateways = Array(repeating: "{}", count: rows).joined(separator: ",")
        var set = ExportSet()
        let changed = try? set.apply(
            self.signed((0..<services).map { Array(#"{"Name":"s\#($0)","Gateways":[\#(gateways)]}"#.utf8) }))
        #expect((changed != nil) == fits && set.names.count == (fits ? services : 0))
    }
}
