import MeshPolicy
import Registry
import Synchronization
import Units

/// Reads what many proxies need from one state of the config entries. It decodes each entry once for all of them. With a thousand
/// proxies, this is the larger part of the work after a change.
final class PolicyReader: Sendable {
    private struct Cache {
        var builder: DiscoveryChains
        var chains: [String: Result<DiscoveryChain, ChainError>] = [:]
        var rules: [String: DestinationRules] = [:]
        var peerRules: [String: DestinationRules] = [:]
        var settings: [String: ServiceSettings] = [:]
        var timeouts: [String: RouteTimeouts]?
    }

    let registry: Registry
    private let fallback: Intention.Action
    /// The cache only saves work. So copies of a `ProxyCore` may share it.
    private let cache: Mutex<Cache>

    /// - Parameter facts: only those count that are equal for all proxies.
    init(_ registry: Registry, _ facts: MeshFacts) {
        self.registry = registry
        self.fallback = facts.fallback
        let view = ChainView(datacenter: facts.datacenter, trustDomain: facts.trustDomain)
        self.cache = Mutex(Cache(builder: DiscoveryChains(registry, view)))
    }

    func settings(of service: String) -> ServiceSettings {
        self.known(service, \.settings) { _ in self.registry.serviceSettings(service).value }
    }

    func rules(toward service: String) -> DestinationRules {
        self.known(service, \.rules) { _ in self.registry.rules(toward: service, fallback: self.fallback).value }
    }

    func rules(toward service: String, fromPeer peer: String) -> DestinationRules {
        self.known("\(peer)/\(service)", \.peerRules) { _ in self.registry.rules(toward: service, fromPeer: peer).value
        }
    }

    func routeTimeouts(toward service: String) -> RouteTimeouts {
        self.cache.withLock { cache in
            if cache.timeouts == nil { cache.timeouts = self.registry.routeTimeouts(&cache.builder) }
            return cache.timeouts?[service.asciiLowercased] ?? RouteTimeouts()
        }
    }

    /// The chain as seen from this datacenter, without overrides.
    func chain(of service: String) throws(ChainError) -> DiscoveryChain {
        try self.known(service, \.chains) { $0.chain(of: service).value }.get()
    }

    private func known<Value: Sendable>(
        _ name: String, _ place: WritableKeyPath<Cache, [String: Value]> & Sendable,
        _ read: (inout DiscoveryChains) -> Value
    ) -> Value {
        let key = name.asciiLowercased
        return self.cache.withLock { cache in
            if let known = cache[keyPath: place][key] { return known }
            let value = read(&cache.builder)
            cache[keyPath: place][key] = value
            return value
        }
    }
}
