import AccessPolicy
import ClusterAPI
import HTTPAPI
import MeshPolicy
import Registry
import Units

/// Finds the calls to other clusters that a config entry would end.
enum CutCalls {
    /// Nil if it ends none.
    static func warning(for entry: ConfigEntry, in registry: Registry, shownTo caller: Caller, _ api: HTTPAPI) async
        -> String?
    {
        let found: [String] = [
            self.ofPeers(entry, registry, caller), await self.ofDatacenters(entry, registry, api),
        ].compactMap { $0 }
        return found.isEmpty ? nil : found.joined(separator: "; ")
    }

    /// The full text names services and nodes.
    private static func ofPeers(_ entry: ConfigEntry, _ registry: Registry, _ caller: Caller) -> String? {
        guard let text = registry.callsToPeersCut(by: entry) else { return nil }
        if caller.seesCatalog { return text }
        return "this change ends calls to peers in the mode local. Each mesh gateway needs that mode, "
            + "and beside exports also a -peering-address"
    }

    /// A datacenter that does not respond within a second is left out.
    private static func ofDatacenters(_ entry: ConfigEntry, _ registry: Registry, _ api: HTTPAPI) async -> String? {
        let others: [String] = api.cluster.otherDatacenters
        guard !others.isEmpty, let mode = registry.gatewayMode(begunBy: entry) else { return nil }
        var states: [(name: String, registry: Registry)] = [(api.cluster.identity.datacenter, registry)]
        let end: Instant = SystemClock.now() + .seconds(1)
        for name in others {
            let found: TopicView? = try? await api.cluster.view(
                of: ViewTopic.meshGateways.at(name), timeout: end.since(SystemClock.now()))
            if let found { states.append((name, found.view.registry)) }
        }
        let lacking: [String] = states.filter { !$0.registry.meshGateways().contains { $0.getsCalls() } }.map(\.name)
        if lacking.isEmpty { return nil }
        return "in the mode \(mode.rawValue), calls between datacenters fail where no mesh gateway is healthy: "
            + lacking.sorted().joined(separator: ", ")
    }
}
