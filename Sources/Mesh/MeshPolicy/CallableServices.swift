import Registry
import Units

/// Which services a service may call. Reads each intention once, so this is faster than asking for one pair after another.
public struct CallableServices: Sendable {
    /// By destination, then by source, in lower case. False if no request at all is allowed.
    private var rules: [String: [String: Bool]] = [:]
    private let fallback: Bool

    /// - Parameter registry: the cluster's registry, or the view of `ViewTopic.meshPolicy`.
    public init(_ registry: Registry, fallback: Intention.Action) {
        self.fallback = fallback == .allow
        for document in registry.documents(ConfigEntry.Kind.serviceIntentions.rawValue).value {
            // It is unknown whom an unreadable entry would deny, so deny everyone.
            guard let entry = ConfigEntry(document) else {
                self.rules[document.name.asciiLowercased] = [Intention.anyone: false]
                continue
            }
            self.rules[entry.name.asciiLowercased] = Dictionary(
                entry.intentions.map { ($0.source.asciiLowercased, self.admits($0.rule)) },
                uniquingKeysWith: { first, _ in first })
        }
    }

    private func admits(_ rule: Intention.Rule) -> Bool {
        switch rule {
        case .action(let action): action == .allow
        case .permissions(let permissions): self.fallback || permissions.contains { $0.action == .allow }
        }
    }

    /// Returns whether any request is allowed. The order is that of the intentions' precedence.
    /// - Parameters: names in lower case.
    public func admits(from source: String, to destination: String) -> Bool {
        for rules in [self.rules[destination], self.rules[Intention.anyone]] {
            if let rule = rules?[source] ?? rules?[Intention.anyone] { return rule }
        }
        return self.fallback
    }

    /// The destinations that intentions name, in lower case. They may lack instances.
    public var named: some Sequence<String> { self.rules.keys.lazy.filter { $0 != Intention.anyone } }
}

extension Registry {
    /// All names that a service may call: services, and names whose discovery chains lead to one. In lower case and in order.
    /// - Parameters:
    ///   - services: those of the mesh, in lower case.
    ///   - view: of the caller.
    public func services(
        callableBy source: String, among services: [String], _ callable: CallableServices, _ view: ChainView
    ) -> [String] {
        let source = source.asciiLowercased
        let links = self.configEntries(.terminatingGateway).value.flatMap { TerminatingGateway($0).links }
        let outside = links.filter { !$0.isWildcard }.map(\.service.asciiLowercased)
        let known = Set(services).union(outside).union(callable.named)
        var found = known.filter { callable.admits(from: source, to: $0) }
        var chains = DiscoveryChains(self, view)
        for kind in [ConfigEntry.Kind.serviceResolver, .serviceRouter, .serviceSplitter] {
            for document in self.documents(kind.rawValue).value {
                let name = document.name.asciiLowercased
                guard !found.contains(name), case .success(let chain) = chains.chain(of: name).value else { continue }
                if chain.targets.values.contains(where: {
                    callable.admits(from: source, to: $0.service.asciiLowercased)
                }) {
                    found.insert(name)
                }
            }
        }
        return found.sorted()
    }
}
