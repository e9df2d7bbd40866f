import AccessPolicy
import MeshPolicy
import Registry
import Units

/// The instances behind one target of routes, as callers in the mesh see them.
struct TargetInstances: Sendable {
    struct Instance: Sendable {
        var node: String
        /// Of the instance itself, not of its sidecar.
        var id: String
        var state: HealthOverview.State
    }

    var all: [Instance] = []
    /// How many instances and hosts proxies send calls to.
    var usable = 0
    /// Instances that the mesh can't reach. Only counted if it can reach none.
    var withoutSidecar = 0
    /// The terminating gateways that lead to the service.
    var gateways: [String] = []
    /// The hosts of a `Destination`, each with its port.
    var hosts: [String] = []

    private static let listed = 12

    /// The first few, those that fail first.
    var worst: [Instance] {
        let order: [HealthOverview.State] = [.critical, .warning, .maintenance, .passing]
        return Array(order.flatMap { state in self.all.filter { $0.state == state } }.prefix(Self.listed))
    }
}

/// All that a caller may see of the ways to one service. It is read once for all subsets.
struct ServiceEndpoints {
    /// Sidecars, and instances that speak the mesh's protocol themselves.
    private(set) var mesh: [ServiceHealth]
    /// True if the caller may not see some rows.
    private(set) var isReduced = false
    private var plain: [ServiceHealth] = []
    private var gateways: [String] = []
    private var hasHealthyGateway = false
    private var hosts: [String] = []

    init(_ service: String, _ registry: Registry, _ reader: Caller) {
        self.mesh = registry.health(ofMeshService: service).value
        self.isReduced = self.mesh.removeHidden(from: reader)
        for name in registry.terminatingGateways(to: service, isInMesh: !self.mesh.isEmpty).value {
            var instances = registry.health(ofService: name).value
            if instances.removeHidden(from: reader) { self.isReduced = true }
            if reader.permits(.read(.service, name)) { self.gateways.append(name) }
            if instances.contains(where: { $0.getsCalls() }) { self.hasHealthyGateway = true }
        }
        guard self.mesh.isEmpty || !self.gateways.isEmpty else { return }
        self.plain = registry.health(ofService: service).value
        if self.plain.removeHidden(from: reader) { self.isReduced = true }
        if let destination = registry.serviceSettings(service).value.destination {
            self.hosts = destination.addresses.map { "\($0):\(destination.port)" }
        }
    }

    func instances(in group: InstanceGroup) -> TargetInstances {
        var found = TargetInstances(gateways: self.gateways, hosts: self.hosts)
        var known: Set<[String]> = []
        func add(_ row: ServiceHealth, isReachable: Bool) {
            let id = row.service.proxiedInstance ?? row.service.proxiedService ?? row.service.id
            guard known.insert([row.node.name, id]).inserted || row.service.proxiedService != nil else { return }
            found.all.append(.init(node: row.node.name, id: id, state: HealthOverview.State(row.checks)))
            if isReachable, row.getsCalls(onlyPassing: group.takesOnlyPassing) { found.usable += 1 }
        }
        for row in group.select(self.mesh, row: { $0 }) { add(row, isReachable: true) }
        if self.gateways.isEmpty {
            found.withoutSidecar = group.select(self.plain, row: { $0 }).count
            return found
        }
        for row in group.select(self.plain, row: { $0 }) { add(row, isReachable: self.hasHealthyGateway) }
        if self.hasHealthyGateway { found.usable += self.hosts.count }
        return found
    }
}
