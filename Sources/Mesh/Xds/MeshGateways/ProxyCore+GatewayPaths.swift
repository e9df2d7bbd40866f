import LocalAgent
import MeshPolicy
import Units

/// The way to one target through mesh gateways.
public struct GatewayPath: Sendable, Hashable {
    public let serverName: String
    /// Sidecars in the modes `local` and `remote` begin at different gateways.
    let isThroughOwn: Bool
    let service: ServiceIdentity

    /// Nil for a target that is called directly.
    init?(to target: MeshCluster.Target) {
        guard target.gatewayMode != .direct, target.relay == nil else { return nil }
        let own: String =
            target.port.isEmpty
            ? MeshName.serverName(target.service, subset: target.subset)
            : MeshName.serverName(target.service, port: target.port)
        (self.serverName, self.isThroughOwn) = (target.serverName ?? own, target.gatewayMode == .local)
        self.service = target.service
    }
}

// The catalog calls a gateway healthy even if a firewall keeps other datacenters from it. So the agent probes the path of a target
// that gets calls while another one could take over.

extension ProxyCore {
    /// Probes the targets up to the first healthy one.
    mutating func followPaths(to targets: [MeshCluster.Target], _ groups: [TargetEndpoints], of cluster: String) {
        var paths: [GatewayPath] = []
        let hasChoice: Bool = groups.count { !$0.own.isEmpty || !$0.gateways.isEmpty } > 1
        for (target, endpoints) in zip(targets, groups) where hasChoice {
            if let path = GatewayPath(to: target), !endpoints.gateways.isEmpty, !paths.contains(path) {
                paths.append(path)
                self.catalog.firstHops[path] = endpoints.gateways.map(\.place)
            }
            if self.health(of: target, endpoints) == .healthy { break }
        }
        let changes: (added: [GatewayPath], dropped: [GatewayPath]) = self.catalog.paths.replace(paths, of: cluster)
        for path in changes.added { self.follow(.path(path)) }
        for path in changes.dropped { self.unfollow(.path(path)) }
    }

    func isCut(_ path: GatewayPath?) -> Bool { path.flatMap { self.problems.raised[.path($0)] } != nil }

    public mutating func update(isCut: Bool, of path: GatewayPath) -> [ProxyDirective] {
        guard self.catalog.paths.contains(path), isCut != self.isCut(path) else { return [] }
        if isCut {
            let reason: String = "\(path.serverName) does not respond. Check the firewalls before the gateways"
            self.raise(
                .path(path),
                Problem(
                    summary: "a target behind mesh gateways comes last", service: path.service.service, reason: reason,
                    code: .cutGateways, place: path.service.datacenter))
        } else {
            self.clear(.path(path))
        }
        for cluster in self.catalog.paths.users(of: path).sorted() { self.refreshEndpoints(cluster) }
        return self.finish()
    }
}
