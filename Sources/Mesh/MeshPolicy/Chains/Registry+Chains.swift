import Registry
import Units

extension Registry {
    /// The chain of a service. It does not need to exist. On an agent, the view `ViewTopic.meshPolicy` gives the same answer.
    ///
    /// Every entry that was looked for is in the answer's watch, missing ones too.
    public func discoveryChain(of service: String, _ view: ChainView) -> Answer<Result<DiscoveryChain, ChainError>> {
        var chains = DiscoveryChains(self, view)
        return chains.chain(of: service)
    }

    /// The `PrioritizeByLocality` of the service's own instances, wherever its chain leads.
    public func prefersNearby(_ service: String) -> Bool {
        var entries = ChainEntries(self)
        let own: String = entries.resolver(of: service)?.localityMode ?? ""
        return (own.isEmpty ? entries.proxyDefaults()?.localityMode : own) == "failover"
    }

    /// The services whose callers may have a further target: those with a failover, and all of their targets but the last.
    /// The names are in lower case.
    public var servicesBeforeFailover: Set<String> {
        var found: Set<String> = []
        for entry in self.configEntries(.serviceResolver).value {
            for targets in ResolverEntry(entry.fields).failover.values {
                found.insert(entry.name.asciiLowercased)
                for spare in targets.dropLast() where !spare.service.isEmpty && spare.peer == nil {
                    found.insert(self.endOfRedirects(from: spare.service).asciiLowercased)
                }
            }
        }
        return found
    }
}

/// The chains of many services. Reads each entry once, so this is faster than asking the registry for each chain.
public struct DiscoveryChains: Sendable {
    private let view: ChainView
    private var entries: ChainEntries
    private let isStrict: Bool

    public init(_ registry: Registry, _ view: ChainView) { self.init(ChainEntries(registry), view, isStrict: false) }

    /// - Parameter isStrict: true to refuse everything that Consul refuses when an entry is written.
    init(_ entries: ChainEntries, _ view: ChainView, isStrict: Bool) {
        self.entries = entries
        self.view = view
        self.isStrict = isStrict
    }

    /// The same as `Registry.discoveryChain`.
    public mutating func chain(of service: String) -> Answer<Result<DiscoveryChain, ChainError>> {
        self.entries.beginAnswer()
        // The builder gets the only copy, so that it does not have to copy the entries itself.
        var entries = self.entries.emptied
        swap(&entries, &self.entries)
        var builder = ChainBuilder(service, self.view, consume entries, isStrict: self.isStrict)
        let result: Result<DiscoveryChain, ChainError>
        do throws(ChainError) { result = .success(try builder.build()) } catch { result = .failure(error) }
        swap(&self.entries, &builder.entries)
        return Answer(value: result, index: self.entries.index, watch: self.entries.watch.sorted { $0.key < $1.key })
    }
}
