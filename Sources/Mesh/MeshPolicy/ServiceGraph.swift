import Registry

// Entries about the same service must agree on its protocol. A TCP service can't enforce HTTP permissions, and an HTTP
// gateway can't forward to it.

extension Registry {
    /// The first conflict with existing entries, in Consul's words; nil when there is none.
    public func conflict(writing entry: ConfigEntry) -> String? {
        ServiceGraph(registry: self, changed: entry.kind, name: entry.name, entry: entry).conflict
    }

    /// The same for an entry that is about to be deleted.
    public func conflict(deleting kind: ConfigEntry.Kind, _ name: String) -> String? {
        let name = self.configEntry(kind, name).value?.name ?? name
        return ServiceGraph(registry: self, changed: kind, name: name, entry: nil).conflict
    }
}

/// The registry's entries with a single change.
struct ServiceGraph {
    let registry: Registry
    let changed: ConfigEntry.Kind
    let name: String
    /// Nil when the entry is deleted.
    let entry: ConfigEntry?

    /// Checks only the entries that the change affects. An older conflict elsewhere does not block it.
    var conflict: String? {
        self.permissiveConflict ?? self.chainConflict ?? self.protocolConflict ?? self.tokenConflict
    }

    /// An intention without its provider would deny everybody.
    private var tokenConflict: String? {
        if self.changed == .serviceIntentions, let entry {
            let missing = entry.tokenProviders.sorted().first { self.find(.jwtProvider, $0) == nil }
            return missing.map { "there is no jwt-provider \(quote($0)): write that entry first" }
        }
        guard self.changed == .jwtProvider, self.entry == nil else { return nil }
        let name = ConfigEntry.documentName(self.name)
        let users = self.registry.configEntries(.serviceIntentions, mentioning: name).value
        return users.first { $0.tokenProviders.contains(name) }.map {
            "the jwt-provider \(quote(self.name)) can't be deleted: the intentions of \(quote($0.name)) need it"
        }
    }

    private var protocolConflict: String? {
        switch self.changed {
        case .serviceIntentions: self.entry.flatMap { self.conflict(of: $0) }
        case .ingressGateway: self.entry.flatMap { self.conflict(of: $0) }
        case .serviceDefaults:
            self.rateConflict
                ?? self.find(.serviceIntentions, self.name).flatMap { self.conflict(of: $0) }
                ?? self.firstConflict(
                    in: self.registry.configEntries(.ingressGateway, mentioning: self.name).value,
                    only: ConfigEntry.documentName(self.name))
        case .proxyDefaults:
            self.firstConflict(in: self.all(.serviceIntentions) + self.all(.ingressGateway))
        case .apiGateway, .exportedServices, .fileSystemCertificate, .httpRoute, .inlineCertificate, .jwtProvider,
            .mesh, .serviceResolver, .serviceRouter, .serviceSplitter, .tcpRoute, .terminatingGateway:
            nil
        }
    }

    private var rateConflict: String? {
        guard let entry, entry.fields.has("RateLimits"), !self.protocol(of: entry.name).isHTTP else { return nil }
        return "service \(quote(entry.name)) has protocol \"tcp\", which is incompatible with RateLimits"
    }

    private func all(_ kind: ConfigEntry.Kind) -> [ConfigEntry] { self.registry.configEntries(kind).value }

    private func firstConflict(in entries: [ConfigEntry], only service: String? = nil) -> String? {
        for entry in entries {
            if let conflict = self.conflict(of: entry, only: service) { return conflict }
        }
        return nil
    }

    private func conflict(of entry: ConfigEntry, only service: String? = nil) -> String? {
        if entry.kind == .serviceIntentions {
            let needsHTTP =
                entry.fields.has("JWT")
                || entry.allIntentions.contains { if case .permissions = $0.rule { true } else { false } }
            let spoken = self.protocol(of: entry.name)
            guard needsHTTP, !spoken.isHTTP else { return nil }
            return "service \(quote(entry.name)) has protocol \(quote(spoken.rawValue)), "
                + "which is incompatible with L7 intentions permissions"
        }
        for listener in IngressGateway(entry).listeners where listener.protocol != .tcp {
            for upstream in listener.services where upstream.name != Intention.anyone {
                if let service, ConfigEntry.documentName(upstream.name) != service { continue }
                let spoken = self.protocol(of: upstream.name)
                if spoken == listener.protocol { continue }
                return "service \(quote(upstream.name)) has protocol \(quote(spoken.rawValue)), "
                    + "which does not match defined listener protocol \(quote(listener.protocol.rawValue))"
            }
        }
        return nil
    }

    private func `protocol`(of service: String) -> ServiceProtocol {
        let (shared, own) = (self.find(.proxyDefaults, "global"), self.find(.serviceDefaults, service))
        return ServiceSettings(proxyDefaults: shared?.fields, serviceDefaults: own?.fields).protocol
    }

    private func find(_ kind: ConfigEntry.Kind, _ name: String) -> ConfigEntry? {
        let isChanged =
            kind == self.changed
            && ConfigEntry.documentName(name) == ConfigEntry.documentName(kind.onlyName ?? self.name)
        return isChanged ? self.entry : self.registry.configEntry(kind, name).value
    }
}

extension ConfigEntry {
    /// The names of the `jwt-provider` entries that intentions need, in lower case.
    fileprivate var tokenProviders: Set<String> {
        let permissions = self.fields.list("Sources").flatMap { $0.list("Permissions") }
        let all = [self.fields] + permissions
        return Set(all.compactMap { TokenRequirement($0) }.flatMap(\.providers).map(\.name))
    }
}
