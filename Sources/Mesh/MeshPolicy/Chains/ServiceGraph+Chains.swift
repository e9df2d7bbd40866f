import Registry
import Units

// A change of one entry may break the chains of all services that lead to this one, however many steps away they are.

extension ServiceGraph {
    /// Why a chain would no longer work. If several would break, the nearest and then the first by name counts.
    var chainConflict: String? {
        // The datacenter only appears in some error texts. Consul uses this name for them, too.
        let view = ChainView(datacenter: "dc1", trustDomain: "")
        let change = ChainEntries.Change(kind: self.changed, name: self.name, entry: self.entry)
        var before = DiscoveryChains(ChainEntries(self.registry), view, isStrict: true)
        var after = DiscoveryChains(ChainEntries(self.registry, with: change), view, isStrict: true)
        // Proxies also use chains that only an earlier version would have accepted.
        var usedBefore = DiscoveryChains(ChainEntries(self.registry), view, isStrict: false)
        var usedAfter = DiscoveryChains(ChainEntries(self.registry, with: change), view, isStrict: false)
        for service in self.affectedServices {
            guard case .failure(let error) = after.chain(of: service).value else { continue }
            // A chain that is already broken does not block the change, so that it can be repaired in several steps.
            if self.writesChain(of: service) { return error.text }
            if case .success = before.chain(of: service).value { return error.text }
            if case .failure(let error) = usedAfter.chain(of: service).value,
                case .success = usedBefore.chain(of: service).value
            {
                return error.text
            }
        }
        return nil
    }

    private func writesChain(of service: String) -> Bool {
        self.entry != nil && Self.chainKinds.contains(self.changed)
            && ConfigEntry.documentName(service) == ConfigEntry.documentName(self.name)
    }

    private static let chainKinds: [ConfigEntry.Kind] = [.serviceRouter, .serviceSplitter, .serviceResolver]

    /// The services whose chains contain the changed entry.
    private var affectedServices: [String] {
        guard (Self.chainKinds + [.serviceDefaults, .proxyDefaults]).contains(self.changed) else { return [] }
        if self.changed == .proxyDefaults {
            return Self.sorted(Self.chainKinds.flatMap { self.registry.configEntries($0).value }.map(\.name))
        }
        // Consul checks the service and those who name it. These come first, so that the error is the same.
        var found = Self.sorted([self.name] + self.callers(of: [self.name]))
        var known = Set(found.map(ConfigEntry.documentName))
        var latest = found
        while !latest.isEmpty {
            latest = Self.sorted(self.callers(of: latest)).filter {
                known.insert(ConfigEntry.documentName($0)).inserted
            }
            found += latest
        }
        return found
    }

    /// The services whose routers, splitters or resolvers lead to one of these.
    private func callers(of services: [String]) -> [String] {
        let wanted = Set(services.map(ConfigEntry.documentName))
        return Self.chainKinds.flatMap { self.registry.documents($0.rawValue, mentioning: services).value }
            .compactMap { ConfigEntry($0) }
            .filter { $0.chainedServices.contains { wanted.contains(ConfigEntry.documentName($0)) } }.map(\.name)
    }

    /// By name, without those that differ only in case.
    private static func sorted(_ services: [String]) -> [String] {
        let names = Dictionary(services.map { (ConfigEntry.documentName($0), $0) }) { first, _ in first }
        return names.sorted { $0.key.utf8.lexicographicallyPrecedes($1.key.utf8) }.map(\.value)
    }
}

extension ConfigEntry {
    /// The other services of this mesh to which a router, splitter or resolver leads.
    public var chainedServices: Set<String> {
        let local: [EntryFields] = self.chainedTargets.filter { $0.peer == nil }
        return Set(local.map { $0.text("Service") }.filter { !$0.isEmpty })
    }

    var chainedTargets: [EntryFields] {
        self.fields.list("Routes").map { $0.object("Destination") } + self.fields.list("Splits")
            + [self.fields.object("Redirect")]
            + self.fields.entries("Failover").flatMap { [$0.fields] + $0.fields.list("Targets") }
    }
}
