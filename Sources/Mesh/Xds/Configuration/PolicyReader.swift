import MeshPolicy
import Registry
import Units

/// Reads what many proxies need from one state of the config entries. It decodes each entry once for all of them. With a thousand
/// proxies, this is the larger part of the work after a change.
final class PolicyReader {
    let registry: Registry
    private let facts: MeshFacts
    private var chains: DiscoveryChains
    private var knownChains: [String: Result<DiscoveryChain, ChainError>] = [:]
    private var knownRules: [String: DestinationRules] = [:]
    private var knownSettings: [String: ServiceSettings] = [:]
    private lazy var timeouts = self.registry.routeTimeouts(&self.chains)

    /// - Parameter facts: only those count that are equal for all proxies.
    init(_ registry: Registry, _ facts: MeshFacts) {
        self.registry = registry
        self.facts = facts
        self.chains = DiscoveryChains(
            registry, ChainView(datacenter: facts.datacenter, trustDomain: facts.trustDomain))
    }

    func settings(of service: String) -> ServiceSettings {
        self.known(service, \.knownSettings) { self.registry.serviceSettings(service).value }
    }

    func rules(toward service: String) -> DestinationRules {
        self.known(service, \.knownRules) { self.registry.rules(toward: service, fallback: self.facts.fallback).value }
    }

    func routeTimeouts(toward service: String) -> RouteTimeouts {
        self.timeouts[service.asciiLowercased] ?? RouteTimeouts()
    }

    /// As seen from this datacenter, without overrides.
    func chain(of service: String) throws(ChainError) -> DiscoveryChain {
        try self.known(service, \.knownChains) { self.chains.chain(of: service).value }.get()
    }

    private func known<Value>(
        _ name: String, _ place: ReferenceWritableKeyPath<PolicyReader, [String: Value]>, _ read: () -> Value
    ) -> Value {
        let key = name.asciiLowercased
        if let known = self[keyPath: place][key] { return known }
        let value = read()
        self[keyPath: place][key] = value
        return value
    }
}
