import ClusterAPI
import LocalAgent
import Logging
import MeshPolicy
import Protocol
import Registry
import Units

// A stopping agent leaves the catalog, unless it is configured not to, and returns to it some time after its start. Its
// services run in the meantime, and their proxies must reach each other. So proxies are not told that the agent left.
// After the start, this node's instances are used from the saved state until the catalog has them again.

extension ProxyCore {
    /// The followed names of the catalog, in order.
    public var catalogNames: [String] { self.catalog.services.keys.sorted() }

    /// Call this before any event.
    public mutating func restore(_ views: CachedViews) {
        (self.saved, self.gates.all, self.secrets.tokenKeys) = (views, views.gates ?? [:], views.tokenKeys)
        self.secrets.unclaimedKeys = Set(self.secrets.tokenKeys.keys)
        self.chains = views.chains ?? [:]
        self.admissions = views.admissions ?? [:]
        self.restoreCheckPorts()
        let places: Set<String> = Set((views.far ?? [:]).keys)
        self.datacenters = places.filter { Place.peer(of: $0) == nil }
        self.catalog.silent = places.filter { views.far?[$0]?.isSilent == true }
        self.peers.callees = views.peerCallees ?? []
        if let registry = views[.meshPeers] { self.setPeers(registry) }
    }

    /// The catalog alone counts from the next state of each topic on.
    public mutating func endSettling() {
        self.isSettling = false
        for id in self.gates.all.keys where !self.isKnown(id) { self.gates.forget(id) }
        self.chains = self.chains.filter { self.isKnown($0.key) }
        for id in self.checks.ports.keys where !self.isKnown(id) { self.forgetChecks(of: id) }
        self.peers.callees = self.peers.callees.filter { self.isKnown($0) }
    }

    /// The ids of the services with a critical check. The catalog need not show them as healthy. Nil stands for all.
    static func failingServices(_ local: LocalState) -> Set<String>? {
        let ids = Set(local.checks.filter { $0.status == CheckStatus.critical.rawValue }.map(\.serviceID))
        // A check without a service concerns the whole node.
        return ids.contains("") ? nil : ids
    }

    /// This node's saved instances that are still registered here, but are missing or critical in the catalog. None after
    /// settling.
    func awaited(_ name: String, in registry: Registry) -> [ServiceHealth] {
        guard self.isSettling, let before = self.saved[.service(named: name)] else { return [] }
        let node: String = self.identity.nodeName
        let there = registry.health(ofService: name).value.filter { $0.node.name == node && $0.status != .critical }
        let ids = Set(there.map(\.service.id))
        return before.health(ofService: name).value.filter {
            $0.node.name == node && self.registrations.hasService($0.service.id) && !ids.contains($0.service.id)
        }
    }

    // MARK: - Saving

    mutating func remember(_ chains: HeldChains, of id: String) -> [ProxyDirective] {
        guard self.isKnown(id), self.chains[id] != chains else { return [] }
        self.chains[id] = chains
        self.findCheckListeners(of: id)
        return [.save]
    }

    /// Adds one of the `catalogNames` to the state that will be saved.
    /// - Parameter registry: nil if no server has sent the topic.
    public func keep(_ registry: Registry?, of name: String, in views: inout CachedViews) {
        if let registry, self.awaited(name, in: registry).isEmpty {
            views.keep(registry, of: .service(named: name))
        } else {
            views.keep(.service(named: name), from: self.saved)
        }
    }

    /// Adds everything but this datacenter's topics. Call `stored` when the result is on disk.
    public func complete(_ views: inout CachedViews) -> [ProxyDirective] {
        views.tokenKeys = self.secrets.tokenKeys.filter {
            self.isSettling || !self.secrets.unclaimedKeys.contains($0.key)
        }
        views.gates = self.gates.all.filter { self.isSettling || self.isKnown($0.key) }
        views.keep(self.chains)
        if !self.admissions.isEmpty { views.admissions = self.admissions }
        self.keepFarViews(in: &views)
        if let rows = self.peers.rows { views.keepAll(from: rows) }
        if !self.peers.callees.isEmpty { views.peerCallees = self.peers.callees }
        // Proxies may not have connected again yet.
        views.queries = self.queryResults.merging(self.isSettling ? self.saved.queries ?? [:] : [:]) { new, _ in new }
        views.overview = self.catalog.overview ?? (self.isSettling ? self.saved.overview : nil)
        // Some proxies may not have connected again since the start.
        if self.isSettling { views.keepOthers(from: self.saved) }
        let text =
            "some data for the configuration of proxies is too large to save: it would be missing after a restart without servers"
        return (views.omitted ?? []).filter { self.saved.omitted?.contains($0) != true }
            .map { .log(.warning, text, ["data": $0]) }
    }

    public mutating func stored(_ views: CachedViews) { self.saved = views }
}
