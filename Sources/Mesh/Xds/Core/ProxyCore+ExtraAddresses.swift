import APIModel
import MeshPolicy
import Registry
import Units

/// The service behind an address that the catalog does not know. The address also works without the mesh.
public struct ExtraDestination: Sendable, Hashable {
    let service: String
    let meta: [String: String]

    /// - Parameter meta: an instance in the mesh must have these pairs. Otherwise the service only has the same name.
    public init(service: String, meta: [String: String] = [:]) {
        self.service = service.asciiLowercased
        self.meta = meta
    }

    /// The state of the best instance in the mesh.
    enum Standing: Comparable { case absent, foreign, starting, started }

    func standing(in rows: CatalogService) -> Standing {
        var best: Standing = .absent
        for row in rows.all where row.service.destination?.asciiLowercased == self.service {
            let isOwn: Bool = row.service.meta.pairs.count(where: { self.meta[$0.key] == $0.value }) == self.meta.count
            // An instance may outlive its agent, and then still answer at the address.
            let hasFailedNode: Bool = row.checks.contains { $0.serviceID.isEmpty && $0.status == .critical }
            if isOwn, row.getsCalls() || hasFailedNode || Self.hasStarted(row) { return .started }
            best = max(best, isOwn ? .starting : .foreign)
        }
        return best
    }

    /// The checks of an instance stay as they were registered until it is healthy. So the catalog tells a new agent, too,
    /// whether a critical instance has served. An instance without a port never serves.
    private static func hasStarted(_ row: ServiceHealth) -> Bool {
        row.checks.contains { !$0.serviceID.isEmpty && $0.modifyIndex > $0.createIndex }
            && ProxyBlock(stored: row.service.proxyJSON).localServicePort != 0
    }
}

extension ProxyCore {
    /// It follows names of the catalog as a cluster does.
    static let extraUser: String = "extra addresses"

    /// Replaces the addresses that lead to services besides those of the catalog.
    public mutating func update(extraAddresses: [MeshInstance.Place: ExtraDestination]) -> [ProxyDirective] {
        self.extraAddresses = extraAddresses
        self.diverted.formIntersection(extraAddresses.values)
        let ids: [String] = self.proxies.keys.sorted().filter { self.proxies[$0]?.snapshot?.redirected != nil }
        if extraAddresses.isEmpty || ids.isEmpty { self.setNames([], far: [], of: Self.extraUser) }
        self.build(ids)
        return self.finish()
    }

    /// An address leads into the mesh from the first healthy instance on, whatever the health is later. A service with
    /// routing does not wait for that, because it may have a failover.
    mutating func divertedAddresses(to callable: Set<String>, _ registry: Registry) -> [MeshInstance.Place: String] {
        let kinds: [ConfigEntry.Kind] = [.serviceResolver, .serviceRouter, .serviceSplitter]
        let routed: Set<String> = Set(
            kinds.flatMap { registry.documents($0.rawValue).value }.map(\.name.asciiLowercased))
        // Routing may lead away from all instances of a service. Then no cluster follows them.
        let names: [String] = self.extraAddresses.values.filter { routed.contains($0.service) }
            .flatMap { MeshDirectory.names(of: $0.service, in: self.catalog.directory) }
        self.setNames(Set(names).sorted(), far: [], of: Self.extraUser)
        self.diverted = Set(self.extraAddresses.values).filter { (extra: ExtraDestination) -> Bool in
            switch self.standing(of: extra) {
            case .started: true
            case .starting: self.diverted.contains(extra) || routed.contains(extra.service)
            case .foreign: false
            case .absent: self.diverted.contains(extra) && (routed.contains(extra.service) || self.hasSidecars(extra))
            }
        }
        return self.extraAddresses.compactMapValues { (extra: ExtraDestination) -> String? in
            // A callable name without sidecars has a gateway or routing.
            let leads: Bool = self.diverted.contains(extra) || (extra.meta.isEmpty && !self.hasSidecars(extra))
            return leads && callable.contains(extra.service) ? extra.service : nil
        }
    }

    /// An Envoy that connects again must not lose an address only because the instances are not known yet.
    var awaitsExtraInstances: Bool {
        self.extraAddresses.values.filter(self.hasSidecars).contains { (extra: ExtraDestination) -> Bool in
            MeshDirectory.names(of: extra.service, in: self.catalog.directory)
                .compactMap { self.catalog.services[$0] }.contains { $0.instances == nil }
        }
    }

    func changesExtraAddresses(_ rows: CatalogService, before: CatalogService) -> Bool {
        guard let name = (rows.all.first ?? before.all.first)?.service.name.asciiLowercased else { return false }
        return self.extraAddresses.values.contains {
            MeshDirectory.names(of: $0.service, in: self.catalog.directory).contains(name)
                && $0.standing(in: rows) != $0.standing(in: before)
        }
    }

    private func hasSidecars(_ extra: ExtraDestination) -> Bool {
        self.catalog.directory?.contains(extra.service) == true
    }

    private func standing(of extra: ExtraDestination) -> ExtraDestination.Standing {
        let names: Set<String> = MeshDirectory.names(of: extra.service, in: self.catalog.directory)
        return names.compactMap { self.catalog.services[$0] }.map(extra.standing).max() ?? .absent
    }
}
