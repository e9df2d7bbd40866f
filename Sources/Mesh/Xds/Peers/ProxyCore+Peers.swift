import MeshPolicy
import Registry

// The bundles of peers, and what is exported to them. The rows of a peer are followed like those of a datacenter.

extension ViewTopic {
    /// It is followed only once there is a peer.
    static let meshPeers: ViewTopic = .documents(ConfigEntry.Kind.exportedServices.rawValue, Registry.peeringKind)
}

extension ProxyCore {
    struct Peers {
        /// The last state of `ViewTopic.meshPeers`, encoded.
        var rows: CachedViews?
        /// True if there is a peering, also one without a bundle.
        var exist: Bool = false
        var exported: ExportedServices = .init(nil)
        /// By name.
        var bundles: [String: PeerBundle] = [:]
        /// The secret of each bundle, by name.
        var roots: [String: EncodedResource] = [:]
        /// The ids of the sidecars that are ready for a peer's filter chain: see `ProxySnapshot.readsServerNames`.
        var callees: Set<String> = []
    }

    /// - Parameter registry: has the peerings and the entry `exported-services`. Nil if no server has sent them.
    public mutating func update(peers registry: Registry?) -> [ProxyDirective] {
        guard let registry else { return [] }
        let before: Peers = self.peers
        self.setPeers(registry)
        self.work.isUnsaved = true
        if before.bundles != self.peers.bundles || before.exported != self.peers.exported { self.buildAll() }
        return self.finish()
    }

    /// Call this again when the trust domain changes.
    mutating func setPeers(_ registry: Registry) {
        var rows: CachedViews = .init()
        rows.keep(registry, of: .meshPeers)
        self.peers = Peers(
            rows: rows, exist: !registry.documents(Registry.peeringKind).value.isEmpty,
            exported: registry.exportedServices, callees: self.peers.callees)
        guard let trustDomain = self.secrets.trustDomain else { return }
        var problem: Problem?
        for bundle in registry.peerBundles(besides: trustDomain) {
            // A listener waits for all its secrets, so one that Envoy refuses would hold up the local callers' rules.
            do {
                let secret: EncodedResource = try .roots(
                    bundle.roots.joined(separator: "\n"), as: MeshName.roots(of: bundle))
                self.peers.roots[bundle.name] = secret
                self.peers.bundles[bundle.name] = bundle
            } catch {
                problem = Problem(summary: "calls to and from a peer fail", reason: "\(bundle.name): \(error)")
            }
        }
        if let problem { self.raise(.peerRoots, problem) } else { self.clear(.peerRoots) }
    }

    /// The roots of the peers that the proxy calls, or is called by.
    func peerRoots(for snapshot: ProxySnapshot) -> [EncodedResource] {
        if self.peers.roots.isEmpty || snapshot.registration.kind == .meshGateway { return [] }
        let called: [PeerBundle] = snapshot.clusters.flatMap(\.targets).compactMap(\.bundle)
        return (called + snapshot.exports.map(\.peer)).compactMap { self.peers.roots[$0.name] }
    }

    /// The imported mesh endpoints of a target. Nil unless it is at a known peer.
    func importedView(of target: MeshCluster.Target) -> FarView? {
        target.bundle == nil ? nil : self.farTopics(of: target).first.flatMap { self.catalog.far[$0] }
    }
}
