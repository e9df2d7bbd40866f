import MeshPolicy
import Registry
import TestSupport
import Testing

/// Random entries about a few services, so that they often refer to each other.
private struct RandomEntries {
    var random: SeededGenerator
    private let services = ["a", "b", "c", "d"]
    private let subsets = ["x", "y"]

    init(seed: UInt64) { self.random = SeededGenerator(seed: seed) }

    mutating func entry() -> String {
        let service = self.random.pick(self.services)
        let (kind, fields) =
            switch self.random.below(5) {
            case 0: ("defaults", #""Protocol":"\#(self.random.pick(["http", "http", "http", "grpc", "tcp"]))""#)
            case 1: ("router", #""Routes":[\#(self.list { #"{"Destination":{\#($0.place())}}"# })]"#)
            case 2: ("splitter", #""Splits":[\#(self.splits())]"#)
            default: ("resolver", self.resolver())
            }
        return #"{"Kind":"service-\#(kind)","Name":"\#(service)",\#(fields)}"#
    }

    private mutating func list(_ item: (inout RandomEntries) -> String) -> String {
        (0..<self.random.below(4)).map { _ in item(&self) }.joined(separator: ",")
    }

    private mutating func place() -> String {
        let service = #""Service":"\#(self.random.pick(self.services))""#
        return self.random.chance(30) ? service + #","ServiceSubset":"\#(self.random.pick(self.subsets))""# : service
    }

    private mutating func splits() -> String {
        let first = self.random.below(10_001)
        return [first, 10_000 - first].map { #"{"Weight":\#(Double($0) / 100),\#(self.place())}"# }
            .joined(separator: ",")
    }

    private mutating func resolver() -> String {
        var fields = [#""Subsets":{"x":{},"y":{"Filter":"Service.Meta.v == 1"}}"#]
        if self.random.chance(30) { fields.append(#""DefaultSubset":"\#(self.random.pick(self.subsets))""#) }
        switch self.random.below(3) {
        case 0: fields.append(#""Redirect":{\#(self.place())}"#)
        case 1: fields.append(#""Failover":{"*":{\#(self.place()),"Datacenters":["dc1","dc2"]}}"#)
        default: break
        }
        return fields.joined(separator: ",")
    }
}

struct ChainPropertyTests {
    private func check(_ chain: DiscoveryChain) {
        #expect(chain.nodes[chain.start] != nil)
        for node in chain.nodes.values {
            switch node {
            case .router(let routes):
                #expect(routes.last?.match.path == .prefix("/") && chain.protocol.isHTTP)
                #expect(routes.allSatisfy { chain.nodes[$0.next] != nil })
            case .splitter(let splits):
                // Each fold rounds each of its legs.
                let sum = splits.map(\.weight).reduce(0, +)
                #expect(abs(sum - 10_000) <= splits.count && chain.protocol.isHTTP)
                for split in splits {
                    guard case .resolver = split.next, chain.nodes[split.next] != nil else {
                        Issue.record("a split leads to \(split.next)")
                        continue
                    }
                }
            case .resolver(let resolver):
                #expect(([resolver.target] + resolver.failover).allSatisfy { chain.targets[$0] != nil })
            }
        }
        #expect(chain.targets.allSatisfy { $0.key == $0.value.id })
    }

    /// Entries are written only if there is no conflict. So no chain may ever be broken.
    @Test(arguments: scaled(seeds: 1...40 as ClosedRange<UInt64>)) func whatTheGateAcceptsHasChains(_ seed: UInt64)
        throws
    {
        var entries = RandomEntries(seed: seed)
        var shelf = Shelf()
        var accepted = 0
        for _ in 0..<60 {
            let json = entries.entry()
            guard ConfigEntry.refusal(json).isEmpty else { continue }
            let entry = try ConfigEntry(json)
            if entries.random.chance(15) {
                if shelf.registry.conflict(deleting: entry.kind, entry.name) == nil {
                    try shelf.delete(entry.kind, entry.name)
                }
            } else if shelf.registry.conflict(writing: entry) == nil {
                try shelf.write(json)
                accepted += 1
            }
            for service in ["a", "b", "c", "d"] {
                let chain = try shelf.chain(service)
                self.check(chain)
                #expect(try shelf.chain(service) == chain)
            }
        }
        #expect(accepted > 5)
    }

    /// Without the gate, chains may be broken, but never end the process.
    @Test(arguments: scaled(seeds: 1...40 as ClosedRange<UInt64>)) func anyEntriesGiveAChainOrAnError(_ seed: UInt64)
        throws
    {
        var entries = RandomEntries(seed: seed)
        var shelf = Shelf()
        for _ in 0..<40 {
            let json = entries.entry()
            if ConfigEntry.refusal(json).isEmpty { try shelf.write(json) }
            for service in ["a", "b"] {
                if case .success(let chain) = shelf.registry.discoveryChain(of: service, Shelf.view).value {
                    self.check(chain)
                } else {
                    #expect(!shelf.brokenChain(service).isEmpty)
                }
            }
        }
    }
}
