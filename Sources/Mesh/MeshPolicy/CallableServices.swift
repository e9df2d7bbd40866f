import Registry
import Units

/// Which services a service may call. Reads each intention once, so this is faster than asking for one pair after another.
public struct CallableServices: Sendable {
    /// By destination, then by source, in lower case. False if no request at all is allowed.
    private var rules: [String: [String: Bool]] = [:]
    private let fallback: Bool
    /// The destinations that intentions name, in lower case, the last written first. They may lack instances.
    fileprivate let named: [String]

    /// - Parameter registry: the cluster's registry, or the view of `ViewTopic.meshPolicy`.
    public init(_ registry: Registry, fallback: Intention.Action) {
        self.fallback = fallback == .allow
        let documents = registry.documents(ConfigEntry.Kind.serviceIntentions.rawValue).value
        self.named = documents.sorted { $0.modifyIndex > $1.modifyIndex }.map(\.name.asciiLowercased)
            .filter { $0 != Intention.anyone }
        for document in documents {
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
}

extension Registry {
    /// The names that a service may call, in lower case.
    /// - Parameters:
    ///   - services: those of the mesh, in lower case.
    ///   - view: of the caller.
    /// - Returns: `present` has the services in order, and then the names whose discovery chains lead to a callable one. `absent`
    ///   has the names that only intentions know, the last written first.
    public func services(
        callableBy source: String, among services: [String], _ callable: CallableServices, _ view: ChainView
    ) -> (present: [String], absent: [String]) {
        let source = source.asciiLowercased
        let links = self.configEntries(.terminatingGateway).value.flatMap { TerminatingGateway($0).links }
        let outside = links.filter { !$0.isWildcard }.map(\.service.asciiLowercased)
        let direct: Set<String> = Set(services).union(outside).filter { callable.admits(from: source, to: $0) }
        var found: Set<String> = direct
        var chains = DiscoveryChains(self, view)
        for kind in [ConfigEntry.Kind.serviceResolver, .serviceRouter, .serviceSplitter] {
            for document in self.documents(kind.rawValue).value {
                let name = document.name.asciiLowercased
                guard !found.contains(name), case .success(let chain) = chains.chain(of: name).value else { continue }
                let isCallable: Bool = chain.targets.values.contains { (target: DiscoveryChain.Target) -> Bool in
                    // Only the peer knows its intentions. A mere failover to it does not count.
                    if target.peer != nil { return chain.nodes[.resolver(target.id)] != nil }
                    return callable.admits(from: source, to: target.service.asciiLowercased)
                }
                if isCallable { found.insert(name) }
            }
        }
        let absent: [String] = callable.named.filter { !found.contains($0) && callable.admits(from: source, to: $0) }
        return (direct.sorted() + found.subtracting(direct).sorted(), absent)
    }
}
