/// A target's healthy instances, and the gateways that lead to it by its server name.
typealias TargetEndpoints = (own: [MeshInstance], gateways: [MeshInstance])

/// The endpoints of a cluster, with the server names that they need. A gateway takes the name for the service that is meant, and
/// sidecars ignore it. The first target that needs a name gives the cluster its own. Each later one has a transport socket.
struct NamedEndpoints {
    /// One list for each target.
    private(set) var lists: [[MeshInstance]] = []
    private(set) var serverName: String?
    /// The names of the transport sockets.
    private(set) var otherNames: [String] = []
    /// True if one gateway is an endpoint of several targets. Envoy allows that only for endpoints that are a part of their cluster,
    /// so each change of them closes its pooled connections. That is cheap only while gateways get all calls. Otherwise the gateway
    /// counts for its first target alone.
    private(set) var repeatsGateways: Bool = false

    /// - Parameter last: the name stays while no endpoint needs one, because a changed cluster loses its connections.
    init(_ targets: [MeshCluster.Target], _ groups: [TargetEndpoints], after last: String?) {
        self.serverName = last
        let mayRepeat: Bool = groups.first { !$0.own.isEmpty || !$0.gateways.isEmpty }?.own.isEmpty == true
        var hasName: Bool = false
        var taken: Set<MeshInstance.Place> = []
        for (target, group) in zip(targets, groups) {
            var list: [MeshInstance] = group.own + group.gateways
            if hasName {
                list =
                    self.named(group.own, target.externalName, taken, mayRepeat)
                    + self.named(group.gateways, target.serverName, taken, mayRepeat)
            } else if !group.gateways.isEmpty || !group.own.isEmpty && target.externalName != nil {
                (self.serverName, hasName) = (group.gateways.isEmpty ? target.externalName : target.serverName, true)
            }
            self.lists.append(list)
            if targets.count > 1 { taken.formUnion(list.map(\.place)) }
        }
    }

    private mutating func named(
        _ instances: [MeshInstance], _ name: String?, _ taken: Set<MeshInstance.Place>, _ mayRepeat: Bool
    ) -> [MeshInstance] {
        guard let name else { return instances }
        var named: [MeshInstance] = instances.filter { mayRepeat || !taken.contains($0.place) }
        if named.contains(where: { taken.contains($0.place) }) { self.repeatsGateways = true }
        // The endpoints at a peer have their socket already.
        for position in named.indices where named[position].socket == nil {
            named[position].socket = name
            if !self.otherNames.contains(name) { self.otherNames.append(name) }
        }
        return named
    }
}
