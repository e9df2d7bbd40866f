import CatalogFilters
import ClusterAPI
import Filter
import Logging
import MeshPolicy
import Registry

// The endpoints of clusters. Proxies share them, because a cluster's name says which instances it has.

/// Which instances of a service belong to a target.
enum InstanceFilter: Sendable {
    case all
    case some(RowFilter<ServiceHealth>)
    /// The expression can't be read. An unchecked instance might be one that the expression excludes.
    case none

    func admits(_ instance: ServiceHealth) -> Bool {
        switch self {
        case .all: true
        case .some(let filter): filter.admits(instance)
        case .none: false
        }
    }
}

extension ProxyConfigurations.CatalogService.Instance {
    /// The instance as it is reached through this port. Nil if it has no such port. "" means the default port.
    func reaching(port name: String) -> Self? {
        if name.isEmpty { return self }
        guard let port = self.health.service.meshPort(named: name) else { return nil }
        var reached = self
        reached.instance.port = Int(port)
        return reached
    }
}

extension ProxyConfigurations.Reach {
    /// True if the cluster itself changes.
    func hasOtherSettings(than other: Self?) -> Bool {
        self.hosts != other?.hosts ?? [] || self.serverName != other?.serverName
    }

    func hasOtherEndpoints(than other: Self?) -> Bool {
        self.endpoints.version != other?.endpoints.version || self.endpoints.isEmptyList != other?.endpoints.isEmptyList
    }
}

extension ProxyConfigurations {
    func retain(_ cluster: String, _ targets: [MeshCluster.Target]) {
        self.destinations[cluster, default: Destination(targets: [], filters: [], names: [])].users += 1
        if self.destinations[cluster]?.targets == targets { return }
        self.clear(.filter(cluster))
        let filters = targets.map { self.filter($0, of: cluster) }
        self.destinations[cluster]?.targets = targets
        self.destinations[cluster]?.filters = filters
        self.look(for: cluster)
    }

    func release(_ cluster: String) {
        guard let destination = self.destinations[cluster] else { return }
        if destination.users > 1 {
            self.destinations[cluster]?.users -= 1
            return
        }
        // Proxies may still have routes to this cluster. So its endpoints stay as they are until the new routes arrive.
        self.destinations[cluster] = nil
        self.clear(.filter(cluster))
        self.clear(.endpoints(cluster))
        for name in destination.names {
            self.catalog[name]?.users.remove(cluster)
            self.release(.catalog(name))
        }
    }

    private func filter(_ target: MeshCluster.Target, of cluster: String) -> InstanceFilter {
        if target.filter.isEmpty { return .all }
        do throws(FilterError) {
            return .some(try FilterSchema.health.filter(try FilterExpression(target.filter)))
        } catch {
            self.raise(
                .filter(cluster),
                Problem(
                    summary: "the filter of a service's subset can't be read: the subset has no instances",
                    service: target.service.service, reason: error.text), ["filter": "\(target.filter)"])
            return .none
        }
    }

    /// Follows the instances of all targets of the cluster.
    func look(for cluster: String) {
        var names: Set<String> = []
        for target in self.destinations[cluster]?.targets ?? []
        // Other datacenters are reached through mesh gateways, which this version does not support.
        where sameName(target.service.datacenter, self.cluster.identity.datacenter) {
            let service = target.service.service
            if target.isOutside {
                names.insert(service)
            } else {
                names.formUnion(MeshDirectory.names(of: service, in: self.directory))
                names.formUnion(self.gateways(to: service))
            }
        }
        self.look(under: names, for: cluster)
    }

    /// Follows the cluster's instances under these catalog names from now on.
    private func look(under names: Set<String>, for cluster: String) {
        guard let before = self.destinations[cluster]?.names else { return }
        for name in names.subtracting(before) {
            self.catalog[name, default: CatalogService()].users.insert(cluster)
            self.retain(.catalog(name))
        }
        self.destinations[cluster]?.names = names
        for name in before.subtracting(names) {
            self.catalog[name]?.users.remove(cluster)
            self.release(.catalog(name))
        }
        self.refreshEndpoints(cluster)
    }

    func refreshEndpoints(_ cluster: String) {
        let before = self.destinations[cluster]?.reach
        guard let reach = self.reach(of: cluster, CatalogVisibility(), after: before) else { return }
        self.destinations[cluster]?.reach = reach
        let hasOtherSettings = reach.hasOtherSettings(than: before)
        if hasOtherSettings || before == nil {
            for (id, proxy) in self.proxies where proxy.clusters[cluster] != nil {
                if hasOtherSettings { self.outdated.insert(id) }
                if proxy.resources == nil { self.undelivered.insert(id) }
            }
        }
        for id in self.limited where self.proxies[id]?.clusters[cluster] != nil { self.refreshReach(cluster, of: id) }
        self.finishBuilding()
        guard reach.hasOtherEndpoints(than: before) else { return }
        self.report(reach.active, of: cluster)
        self.publish(.endpoint, reach.endpoints) { !$0.visibility.isLimited && $0.resources?[.cluster][cluster] != nil }
    }

    /// Where the cluster leads with the instances that the proxy may see. Nil until all instances are known.
    func reach(of cluster: String, _ visibility: CatalogVisibility, after last: Reach?) -> Reach? {
        guard let destination = self.destinations[cluster], destination.names.isEmpty || self.directory != nil else {
            return nil
        }
        var instances: [CatalogService.Instance] = []
        for name in destination.names.sorted() {
            guard let known = self.catalog[name]?.instances else { return nil }
            instances += known
        }
        let problems = visibility.removeHidden(from: &instances, of: destination.targets)
        var groups = zip(destination.targets, destination.filters).map {
            self.endpoints(of: $0, $1, among: visibility.shows(service: $0.service.service) ? instances : [])
        }
        // A cluster has one server name, and a gateway takes it for the service that is meant. Sidecars ignore it. So gateways
        // count only for the first target that has some.
        let leading = groups.firstIndex { !$0.gateways.isEmpty }
        for position in groups.indices where position != leading { groups[position].gateways = [] }
        let lists = groups.map { $0.own + $0.gateways }
        let hosts = lists.first { $0.contains(where: \.hasName) } ?? []
        let serverName = if let leading { destination.targets[leading].serverName } else { last?.serverName }
        // The addresses of a `Destination` are a part of the gateway's cluster.
        let isWritten = destination.targets.contains {
            $0.isOutside && self.withDestination.contains($0.service.service)
        }
        do {
            var endpoints = try EncodedResource.endpoints(of: cluster, inOrder: lists.map { $0.filter { !$0.hasName } })
            if isWritten || !hosts.isEmpty { endpoints.isEmptyList = false }
            self.clear(.endpoints(cluster))
            return Reach(
                endpoints: endpoints, hosts: hosts, serverName: serverName,
                active: isWritten ? 0 : lists.firstIndex { !$0.isEmpty }, problems: problems)
        } catch {
            self.raise(
                .endpoints(cluster),
                Problem(summary: "the list of a service's instances can't be encoded", reason: "\(error)"),
                ["cluster": "\(cluster)"])
            return nil
        }
    }

    /// The healthy instances of one target, and the terminating gateways that lead to it.
    private func endpoints(
        of target: MeshCluster.Target, _ filter: InstanceFilter, among instances: [CatalogService.Instance]
    ) -> (own: [MeshInstance], gateways: [MeshInstance]) {
        guard sameName(target.service.datacenter, self.cluster.identity.datacenter) else { return ([], []) }
        let service = target.service.service
        func fitting(_ endpointKind: CatalogService.EndpointKind) -> [MeshInstance] {
            instances.filter { $0.endpointKind == endpointKind }.compactMap { $0.reaching(port: target.port) }
                .filter { $0.health.getsCalls(onlyPassing: target.takesOnlyPassing) && filter.admits($0.health) }
                .map(\.instance)
        }
        if target.isOutside { return (fitting(.plain(service)), []) }
        let own = fitting(.mesh(service))
        let gateways = target.port.isEmpty ? self.gateways(to: service) : []
        // A gateway without a healthy instance behind it would keep the calls from the next failover target.
        guard !gateways.isEmpty, self.withDestination.contains(service) || !fitting(.plain(service)).isEmpty else {
            return (own, [])
        }
        let leading = instances.filter {
            if case .gateway(let name) = $0.endpointKind { gateways.contains(name) } else { false }
        }
        return (own, leading.map(\.instance))
    }

    /// Logs which target has taken over.
    /// - Parameter position: of the target that gets the traffic. Nil if no target has an instance.
    private func report(_ position: Int?, of cluster: String) {
        guard let destination = self.destinations[cluster], let first = destination.targets.first else { return }
        let before = destination.active
        self.destinations[cluster]?.active = position
        guard let position else {
            self.logger.warning(
                "an upstream of proxies has no healthy instance in the mesh",
                metadata: ["service": "\(first.service.service)", "cluster": "\(cluster)"])
            return
        }
        if position == before ?? 0 { return }
        self.logger.notice(
            position == 0
                ? "a service has a healthy instance again: its traffic returns from the failover target"
                : "a service has no healthy instance: its traffic goes to a failover target",
            metadata: [
                "service": "\(first.service.service)", "cluster": "\(cluster)",
                "target": "\(destination.targets[position].service.service)",
            ])
    }
}
