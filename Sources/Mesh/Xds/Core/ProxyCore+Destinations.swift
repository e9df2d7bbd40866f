import CatalogFilters
import ClusterAPI
import Filter
import Logging
import MeshPolicy
import Registry
import Units

// The endpoints of clusters. Proxies share them, because a cluster's name says which instances it has.

/// Which instances of a service belong to a target.
enum InstanceFilter: Sendable {
    case all
    case some(FilterExpression)
    /// The expression can't be read. An unchecked instance might be one that the expression excludes.
    case none

    func select(_ instances: [CatalogService.Instance]) throws(FilterError) -> [CatalogService.Instance] {
        switch self {
        case .all: instances
        case .some(let expression): try FilterSchema.health.select(instances, by: expression) { $0.health }
        case .none: []
        }
    }
}

/// Where a cluster leads.
struct Reach: Sendable {
    var endpoints: EncodedResource
    /// All instances, if some of them have a host name as address. Only services outside of the mesh may.
    var hosts: [MeshInstance]
    /// The server name that some endpoints need: that of the target to which gateways lead, or an `ExternalSNI`.
    var serverName: String?
    /// See `NamedEndpoints`.
    var otherNames: [String] = []
    var repeatsGateways: Bool = false
    /// The first target with an instance.
    var active: Int?
    /// The problems that come from the proxy's token.
    var problems: Set<ProxySnapshot.Problem>
    var ejectedPercent: UInt32?
    /// See `ExternalService.addresses`.
    var addresses: [String] = []
    /// The last known protocol of the first target, if that is at a peer.
    var importedProtocol: ServiceProtocol?
    /// The instances of each target. Empty unless their order depends on the proxy's locality, or they repeat gateways.
    var groups: [Group] = []
    /// The endpoints that were encoded from `groups`. The proxies of one zone share them.
    var ordered: [Nearness: EncodedResource] = [:]

    struct Group: Equatable {
        var instances: [MeshInstance]
        var prefersNearby: Bool
    }

    /// The `groups` for a proxy at this place. All zones of a target come before the next target.
    func tiers(from place: Nearness?) -> [[MeshInstance]] {
        let tiers: [[MeshInstance]] = self.groups.flatMap { group -> [[MeshInstance]] in
            guard let place, group.prefersNearby else { return [group.instances] }
            return place.tiers(of: group.instances) { $0.localityJSON }
        }
        // `noteIgnoredZones` warns of this.
        if tiers.count <= ProxyDefaults.priorities { return tiers }
        return Array(tiers.filter { !$0.isEmpty }.prefix(ProxyDefaults.priorities))
    }

    mutating func endpoints(of cluster: String, from place: Nearness?) -> EncodedResource {
        guard let place, !self.groups.isEmpty else { return self.endpoints }
        if let known = self.ordered[place] { return known }
        // The same instances were encoded before, so this does not fail.
        self.ordered[place] = try? EncodedResource.endpoints(of: cluster, inOrder: self.tiers(from: place))
        return self.ordered[place] ?? self.endpoints
    }

    /// True if the cluster itself changes.
    func hasOtherSettings(than other: Self?) -> Bool {
        self.hosts != other?.hosts ?? [] || self.serverName != other?.serverName
            || self.ejectedPercent != other?.ejectedPercent || self.importedProtocol != other?.importedProtocol
            || self.addresses != other?.addresses ?? [] || self.otherNames != other?.otherNames ?? []
            || self.repeatsGateways != (other?.repeatsGateways ?? false)
            || self.repeatsGateways && self.groups != other?.groups
    }

    func hasOtherEndpoints(than other: Self?) -> Bool {
        self.endpoints.version != other?.endpoints.version || self.endpoints.isEmptyList != other?.endpoints.isEmptyList
            || self.groups != other?.groups ?? []
    }
}

extension ProxyCore {
    /// The source of one cluster's endpoints.
    struct Destination {
        /// The first target with an instance gets all traffic.
        var targets: [MeshCluster.Target] = []
        /// One filter for each target.
        var filters: [InstanceFilter] = []
        /// The reach of proxies that may see all instances. Nil until these are known.
        var reach: Reach?
        /// The target that the log has named last. Nil if none has an instance.
        var active: Int?
    }

    mutating func setTargets(_ targets: [MeshCluster.Target], of cluster: String) {
        var destination: Destination = self.catalog.destinations[cluster] ?? Destination()
        if destination.targets == targets { return }
        self.clear(.filter(cluster))
        (destination.targets, destination.filters) = (targets, targets.map { self.filter($0, of: cluster) })
        self.catalog.destinations[cluster] = destination
        self.look(for: cluster)
    }

    /// Proxies may still have routes to this cluster. So its endpoints stay as they are until the new routes arrive.
    mutating func removeDestination(_ cluster: String) {
        (self.catalog.destinations[cluster], self.policy.reader) = (nil, nil)
        self.clear(.filter(cluster))
        self.clear(.filterBudget(cluster))
        self.clear(.endpoints(cluster))
        self.clear(.meshGateways(cluster))
        self.setNames([], far: [], of: cluster)
        self.followPaths(to: [], [], of: cluster)
    }

    private mutating func filter(_ target: MeshCluster.Target, of cluster: String) -> InstanceFilter {
        if target.filter.isEmpty { return .all }
        do throws(FilterError) {
            let expression = try FilterExpression(target.filter)
            _ = try FilterSchema.health.filter(expression)
            return .some(expression)
        } catch {
            self.raise(
                .filter(cluster),
                Problem(
                    summary: "the filter of a service's subset can't be read: the subset has no instances",
                    service: target.service.service, reason: error.text), ["filter": target.filter])
            return .none
        }
    }

    mutating func lookForAll() {
        for cluster in self.catalog.destinations.keys.sorted() { self.look(for: cluster) }
    }

    /// - Parameter services: in lower case.
    mutating func look(forClustersOf services: Set<String>) {
        // A cluster follows the own name of each of its targets.
        let clusters: Set<String> = Set(services.flatMap { self.catalog.names.users(of: $0) })
        for cluster in clusters.sorted() where self.catalog.destinations[cluster] != nil { self.look(for: cluster) }
    }

    /// Follows the instances of all targets of the cluster.
    private mutating func look(for cluster: String) {
        var names: Set<String> = []
        let targets: [MeshCluster.Target] = self.catalog.destinations[cluster]?.targets ?? []
        for target in targets where self.farDatacenter(of: target) == nil {
            let service = target.service.service
            if target.isOutside {
                names.insert(service)
            } else {
                names.formUnion(MeshDirectory.names(of: service, in: self.catalog.directory))
                names.formUnion(self.gateways(to: service))
            }
        }
        let far: [ViewTopic] = targets.flatMap(self.farTopics) + targets.flatMap(self.gatewayTopics)
        self.setNames(names.sorted(), far: far + self.contactTopics(of: targets), of: cluster)
        self.refreshEndpoints(cluster)
    }

    mutating func setNames(_ names: [String], far topics: [ViewTopic], of cluster: String) {
        let (added, dropped) = self.catalog.names.replace(names, of: cluster)
        for name in added { self.follow(.catalog(name)) }
        for name in dropped { self.unfollow(.catalog(name)) }
        let (begun, ended) = self.catalog.farTopics.replace(topics, of: cluster)
        for topic in begun { self.follow(.far(topic)) }
        for topic in ended { self.unfollow(.far(topic)) }
    }

    mutating func refreshEndpoints(_ cluster: String) {
        let before = self.catalog.destinations[cluster]?.reach
        guard let reach = self.reach(of: cluster, CatalogVisibility(), after: before) else { return }
        self.catalog.destinations[cluster]?.reach = reach
        let users: Set<String> = self.needs.users(of: .cluster(cluster))
        if reach.hasOtherSettings(than: before) { self.work.outdated.formUnion(users) }
        if before == nil || reach.hasOtherSettings(than: before) {
            self.work.unassembled.formUnion(users.filter { self.proxies[$0]?.resources == nil })
        }
        for id in self.needs.users(of: .ownEndpoints).filter(users.contains).sorted() {
            self.refreshReach(cluster, of: id)
        }
        guard reach.hasOtherEndpoints(than: before) else { return }
        self.report(reach.active, of: cluster)
        guard reach.groups.isEmpty else { return self.work.unassembled.formUnion(users) }
        self.replace(.endpoint, reach.endpoints, in: users) {
            !$0.visibility.isLimited && $0.resources?[.cluster][cluster] != nil
        }
    }

    /// Where the cluster leads with the instances that the proxy may see. Nil until all instances are known.
    mutating func reach(of cluster: String, _ visibility: CatalogVisibility, after last: Reach?) -> Reach? {
        let names: [String] = self.catalog.names.of(cluster)
        guard let destination = self.catalog.destinations[cluster], names.isEmpty || self.catalog.directory != nil
        else {
            return nil
        }
        // Any endpoint could be the mesh gateway itself.
        if destination.targets.first?.relay == .service, self.catalog.far[.meshGateways]?.registry == nil { return nil }
        var instances: [CatalogService.Instance] = []
        for name in names {
            guard let known = self.catalog.services[name]?.instances else { return nil }
            instances += known
        }
        var problems: Set<Problem> = visibility.removeHidden(
            from: &instances, of: destination.targets.filter { self.farDatacenter(of: $0) == nil })
        let candidates: [[CatalogService.Instance]] = destination.targets.map { target in
            guard let datacenter = self.farDatacenter(of: target) else { return instances }
            if target.relay == .datacenter { return [] }
            var far: [CatalogService.Instance] = self.farTopics(of: target).flatMap {
                self.catalog.far[$0]?.instances ?? []
            }
            for var problem in visibility.at(datacenter).removeHidden(from: &far, of: [target]) {
                problem.reason = "in the datacenter \(datacenter), \(problem.reason)"
                problems.insert(problem)
            }
            return far
        }
        var groups = self.endpoints(of: destination, named: cluster, visibility, among: candidates)
        problems.formUnion(self.useMeshGateways(in: &groups, of: cluster, visibility))
        if !visibility.isLimited { self.followPaths(to: destination.targets, groups, of: cluster) }
        self.skipSilentTargets(in: &groups, destination.targets)
        let named = NamedEndpoints(destination.targets, groups, after: last?.serverName)
        let lists: [[MeshInstance]] = named.lists
        // An empty list would fail the calls to a new target for one round trip. The shell ends this wait.
        if last == nil, lists.allSatisfy(\.isEmpty), self.awaitsFarInstances(cluster) { return nil }
        let hosts = lists.first { $0.contains(where: \.hasName) } ?? []
        // The addresses of a `Destination` are a part of the gateway's cluster.
        let isWritten = destination.targets.contains {
            $0.isOutside && self.policy.withDestination.contains($0.service.service)
        }
        do {
            var endpoints = try EncodedResource.endpoints(of: cluster, inOrder: lists.map { $0.filter { !$0.hasName } })
            // A mesh gateway has clusters that nobody calls, and a missing gateway has its own problem. A platform
            // may select none of a service's healthy instances.
            let isExplained: Bool =
                destination.targets.first?.relay != nil || self.problems.raised[.meshGateways(cluster)] != nil
                || destination.targets.first?.selection != nil
            if isWritten || !hosts.isEmpty || isExplained { endpoints.isEmptyList = false }
            self.clear(.endpoints(cluster))
            var reach = Reach(
                endpoints: endpoints, hosts: hosts, serverName: named.serverName, otherNames: named.otherNames,
                repeatsGateways: named.repeatsGateways,
                active: isWritten ? 0 : lists.firstIndex { !$0.isEmpty }, problems: problems,
                ejectedPercent: ProxyDefaults.ejectedPercent(among: lists, after: last?.ejectedPercent))
            if let target = destination.targets.first, target.certifiesAddresses {
                let rows: [ServiceHealth] = self.catalog.services[target.service.service]?.all ?? []
                reach.addresses = Set(
                    rows.compactMap { MeshInstance(outside: $0)?.address } + lists.joined().map(\.address)
                ).sorted()
            }
            reach.importedProtocol =
                destination.targets.first.flatMap { self.importedView(of: $0)?.spoken } ?? last?.importedProtocol
            if !isWritten, hosts.isEmpty, named.repeatsGateways || destination.targets.contains(where: \.prefersNearby)
            {
                reach.groups = zip(lists, destination.targets).map {
                    .init(instances: $0, prefersNearby: $1.prefersNearby)
                }
            }
            return reach
        } catch {
            self.raise(
                .endpoints(cluster),
                Problem(summary: "the list of a service's instances can't be encoded", reason: "\(error)"),
                ["cluster": cluster])
            return nil
        }
    }

    /// The endpoints of each target. A target whose filter exceeds its budget has none.
    private mutating func endpoints(
        of destination: Destination, named cluster: String, _ visibility: CatalogVisibility,
        among candidates: [[CatalogService.Instance]]
    ) -> [TargetEndpoints] {
        var groups: [TargetEndpoints] = []
        var problem: Problem?
        for (target, (filter, instances)) in zip(destination.targets, zip(destination.filters, candidates)) {
            let isShown: Bool = visibility.at(self.farDatacenter(of: target)).shows(service: target.service.service)
            do throws(FilterError) {
                groups.append(try self.endpoints(of: target, filter, among: isShown ? instances : []))
            } catch {
                groups.append(([], []))
                problem = Problem(
                    summary: "the filter of a service's subset is too costly: the subset has no instances",
                    service: target.service.service, reason: error.text)
            }
        }
        if let problem {
            self.raise(.filterBudget(cluster), problem, ["cluster": cluster])
        } else if !visibility.isLimited {
            self.clear(.filterBudget(cluster))
        }
        return groups
    }

    /// The healthy instances of one target, and the terminating gateways that lead to it.
    private func endpoints(
        of target: MeshCluster.Target, _ filter: InstanceFilter, among instances: [CatalogService.Instance]
    ) throws(FilterError) -> TargetEndpoints {
        if case .backends(let chosen)? = target.selection { return (self.endpoints(of: chosen, among: instances), []) }
        let service = target.service.service
        func fitting(_ endpointKind: CatalogService.EndpointKind) throws(FilterError) -> [MeshInstance] {
            let healthy: [CatalogService.Instance] = instances.filter { $0.endpointKind == endpointKind }.compactMap {
                $0.reaching(port: target.port)
            }
            .filter { $0.health.getsCalls(onlyPassing: target.takesOnlyPassing) }
            return try filter.select(healthy).map(\.instance)
        }
        if target.isOutside { return (try fitting(.plain(service)), []) }
        let own = try fitting(.mesh(service))
        guard target.port.isEmpty else { return (own, []) }
        // The instances of a far target include only the gateways that lead to it.
        let gateways: Set<String> =
            self.farDatacenter(of: target) == nil
            ? self.gateways(to: service) : Set(self.policy.gateways.map(\.name.asciiLowercased))
        // A gateway without a healthy instance behind it would keep the calls from the next failover target.
        if gateways.isEmpty { return (own, []) }
        if !self.policy.withDestination.contains(service), try fitting(.plain(service)).isEmpty { return (own, []) }
        let leading = instances.filter {
            if case .gateway(let name) = $0.endpointKind { gateways.contains(name) } else { false }
        }
        return (own, leading.map(\.instance))
    }

    /// Logs which target has taken over.
    /// - Parameter position: of the target that gets the traffic. Nil if no target has an instance.
    private mutating func report(_ position: Int?, of cluster: String) {
        guard let destination = self.catalog.destinations[cluster], let first = destination.targets.first,
            first.relay == nil
        else {
            return
        }
        let before = destination.active
        self.catalog.destinations[cluster]?.active = position
        var details: [String: String] = ["service": first.service.service, "cluster": cluster]
        guard let position else {
            if self.problems.raised[.meshGateways(cluster)] != nil { return }
            return self.direct(.log(.warning, "an upstream of proxies has no healthy instance in the mesh", details))
        }
        if position == before ?? 0 { return }
        details["target"] = destination.targets[position].service.service
        details["remote"] = self.farDatacenter(of: destination.targets[position])
        let silent: MeshCluster.Target? = destination.targets[..<position].first(where: self.isSilent)
        details["silent"] = silent?.service.datacenter
        let text =
            position == 0
            ? "a service has a healthy instance again: its traffic returns from the failover target"
            : silent == nil
                ? "a service has no healthy instance: its traffic goes to a failover target"
                : "a service's datacenter does not respond: its traffic goes to a failover target"
        self.direct(.log(.notice, text, details))
    }
}
