import EnvoyProtocol
import MeshPolicy
import SwiftProtobuf
import Testing
import Units
import Xds

/// A client that accepts everything, and closes connections by Envoy's rules for updates of listeners.
struct ListenerClient {
    var session = AdsSession(.incremental)
    private(set) var listeners: [String: EnvoyListener] = [:]

    /// Returns the chains whose connections close: those with a successor, and all.
    mutating func take(_ set: ResourceSet) throws -> (replaced: [String], all: [String]) {
        let before = self.listeners
        var inputs: [AdsSession.Input] = [
            .resources(set), .request(AdsRequest(type: .cluster)), .request(AdsRequest(type: .listener)),
        ]
        while !inputs.isEmpty {
            for case .send(let response) in try self.session.step(inputs.removeFirst()) {
                var accepted = AdsRequest(type: response.type)
                accepted.nonce = response.nonce
                inputs.append(.request(accepted))
                guard response.type == .listener else { continue }
                for name in response.removed { self.listeners[name] = nil }
                for message in response.messages {
                    self.listeners[message.name] = try EnvoyListener(serializedBytes: message.resource.value)
                }
            }
        }
        var (replaced, all) = ([String](), [String]())
        for (name, old) in before {
            let new = self.listeners[name] ?? EnvoyListener()
            #expect(Set(new.filterChains.map(\.name)).count == new.filterChains.count)
            for chain in old.filterChains where Self.frame(old) != Self.frame(new) || !new.filterChains.contains(chain)
            {
                all.append(chain.name)
                let purpose = chain.name.prefix { $0 != "#" } + "#"
                if new.filterChains.contains(where: { $0.name.hasPrefix(purpose) }) { replaced.append(chain.name) }
            }
        }
        return (replaced, all)
    }

    private static func frame(_ listener: EnvoyListener) -> EnvoyListener {
        var frame = listener
        frame.filterChains = []
        frame.clearFilterChainMatcher()
        return frame
    }
}

struct GenerationTests {
    private let inbound = "public_listener:0.0.0.0:21000"

    @Test func noEarlierChainEscapesTheIntentions() throws {
        var (random, client, kept) = (SplitMix64(seed: 3), ListenerClient(), 0)
        for _ in 0..<200 {
            var proxy = sidecar(
                Int.random(in: 0..<4, using: &random) == 0 ? .http : .tcp,
                rules(Int.random(in: 0..<4, using: &random) == 0 ? deny("a") : allow("a")))
            proxy.settings.maxInboundConnections = Int.random(in: 0..<4, using: &random)
            let set = try proxy.resources().withGenerations()
            _ = try client.take(set)
            let chains = try #require(client.listeners[self.inbound]).filterChains
            kept += chains.count - 1
            for chain in chains {
                let isHTTP = chain.filters.last?.name.hasSuffix("http_connection_manager") == true
                #expect(isHTTP ? set[.route]["public_listener"] != nil : set[.filter][chain.filters[1].name] != nil)
            }
        }
        #expect(kept > 20)
    }

    @Test func chainsThatAreTooLargeToSaveAreNamed() throws {
        var (client, views) = (ListenerClient(), CachedViews())
        _ = try client.take(sidecar(.http).resources().withGenerations())
        let chains: HeldChains = client.session.heldChains
        views.keep(["web": chains])
        #expect(views.omitted == nil)
        views.keep(Dictionary(uniqueKeysWithValues: (10_000..<20_000).map { ("web-\($0)", chains) }))
        #expect(views.omitted?.last?.contains("web-19999") == true)
    }

    @Test func theOldestChainGoesAtTheBound() throws {
        var (client, proxy) = (ListenerClient(), sidecar(.tcp))
        for change in 0..<40 {
            proxy.settings.maxInboundConnections = change
            #expect(try client.take(proxy.resources().withGenerations()).all.count == (change > 32 ? 1 : 0))
        }
        #expect(client.listeners[self.inbound]?.filterChains.count == 33)
    }
}
