import PersistentMap
import Units

extension Registry {
    /// `GET /v1/catalog/nodes`, in order of the names.
    public func allNodes() -> Answer<[Node]> {
        var nodes: [Node] = []
        nodes.reserveCapacity(self.nodes.count)
        self.nodes.forEach { _, node in nodes.append(node) }
        return Answer(value: nodes, index: self.tableIndexes.nodes, watch: [.all(.nodes)])
    }

    /// Ignores ASCII case.
    public func node(named name: String) -> Answer<Node?> {
        let key = foldedKey(name)
        return Answer(
            value: self.nodes.get(key), index: self.tableIndexes.nodes, watch: [WatchKey(table: .nodes, key: key)])
    }

    /// Finds the node by its UUID.
    public func node(withID id: String) -> Answer<Node?> {
        let node = id.isEmpty ? nil : self.nodesByID.get(foldedKey(id)).flatMap { self.nodes.get($0) }
        return Answer(value: node, index: self.tableIndexes.nodes, watch: [.all(.nodes)])
    }

    /// `GET /v1/catalog/node/:node`; nil for an unknown node.
    public func nodeServices(_ name: String) -> Answer<NodeServices?> {
        let value = self.nodes.get(foldedKey(name)).map { NodeServices(node: $0, services: self.instances(on: name)) }
        return Answer(
            value: value, index: max(self.tableIndexes.nodes, self.tableIndexes.services),
            watch: [
                WatchKey(table: .nodes, key: foldedKey(name)),
                WatchKey(table: .services, key: servicesOnNodeWatchKey(name)),
            ])
    }

    /// The services of a node in order of their ids; none for an unknown node.
    public func services(onNode name: String) -> [ServiceInstance] { self.instances(on: name) }

    /// `GET /v1/catalog/services`: in bytewise order of the names, each with the tags of all its instances.
    public func allServices() -> Answer<[ServiceSummary]> {
        Answer(
            value: self.summaries { _ in true }, index: self.tableIndexes.services, watch: [.all(.services)])
    }

    /// Like `allServices`, but only for instances that `isIncluded` accepts (`filter`, `node-meta`). The answer also
    /// depends on the nodes, because a changed node may change what `isIncluded` accepts.
    public func services(where isIncluded: (CatalogInstance) -> Bool) -> Answer<[ServiceSummary]> {
        Answer(
            value: self.summaries(where: isIncluded), index: max(self.tableIndexes.services, self.tableIndexes.nodes),
            watch: [.all(.services), .all(.nodes)])
    }

    private func summaries(where isIncluded: (CatalogInstance) -> Bool) -> [ServiceSummary] {
        func add(_ next: ServiceSummary, to summaries: inout [ServiceSummary]) {
            guard summaries.last?.name.utf8.elementsEqual(next.name.utf8) == true else { return summaries.append(next) }
            summaries[summaries.count - 1].tags += next.tags
        }
        var runs: [ServiceSummary] = []
        self.servicesByName.forEach { key in
            guard let service = self.services.indexed(key), let node = self.nodes.get(foldedKey(service.node)),
                isIncluded(CatalogInstance(node: node, service: service))
            else { return }
            add(ServiceSummary(name: service.name, tags: service.tags), to: &runs)
        }
        // Names that differ only in case take turns in the index. Sorting brings the runs of each name together.
        var summaries: [ServiceSummary] = []
        for run in runs.sorted(by: { utf8Precedes($0.name, $1.name) }) { add(run, to: &summaries) }
        for slot in summaries.indices { summaries[slot].tags = Self.sortedUnion(summaries[slot].tags) }
        return summaries
    }

    private static func sortedUnion(_ tags: [String]) -> [String] {
        var union: [String] = []
        for tag in tags.sorted(by: utf8Precedes) where union.last != tag { union.append(tag) }
        return union
    }

    /// `GET /v1/catalog/service/:name`: the instances that have all of `tags`, healthy or not, in order of node and id.
    public func instances(ofService name: String, tags: [String] = []) -> Answer<[CatalogInstance]> {
        var found: [CatalogInstance] = []
        self.forEachInstance(of: name, tags: tags) { found.append(CatalogInstance(node: $0, service: $1)) }
        return self.serviceAnswer(found, name)
    }

    /// `GET /v1/health/service/:name`. With `passingOnly`, only instances whose checks all pass.
    public func health(
        ofService name: String, tags: [String] = [], passingOnly: Bool = false
    ) -> Answer<[ServiceHealth]> {
        var found: [ServiceHealth] = []
        self.forEachInstance(of: name, tags: tags) { node, service in
            let health = self.health(of: CatalogInstance(node: node, service: service))
            if !passingOnly || health.status == .passing { found.append(health) }
        }
        return self.serviceAnswer(found, name)
    }

    /// The node's own checks come first, then those of the service.
    func health(of instance: CatalogInstance) -> ServiceHealth {
        var checks: [HealthCheck] = []
        var own: [HealthCheck] = []
        let id = instance.service.id
        // Most nodes have few checks. To read them all costs less than to look each one up through the index.
        var left = Self.mostScannedChecks
        self.checks.rows.forEachRun(prefix: checksPrefix(instance.node.name), while: { left >= 0 }) { run in
            left -= run.count
            for slot in run.indices {
                if run[slot].row.serviceID.isEmpty {
                    checks.append(run[slot].row)
                } else if sameFolded(run[slot].row.serviceID, id) {
                    own.append(run[slot].row)
                }
            }
        }
        if left < 0 {
            checks = self.serviceChecks("", on: instance.node.name)
            own = id.isEmpty ? [] : self.serviceChecks(id, on: instance.node.name)
        }
        return ServiceHealth(node: instance.node, service: instance.service, checks: checks + own)
    }

    private static let mostScannedChecks = 64

    /// `GET /v1/health/checks/:service`: the checks of the service, without those of its nodes.
    public func checks(ofService name: String) -> Answer<[HealthCheck]> {
        var found: [HealthCheck] = []
        self.forEachInstance(of: name, tags: []) { found += self.serviceChecks($1.id, on: $0.name) }
        return self.serviceAnswer(found, name)
    }

    /// `GET /v1/health/node/:node`: the checks of the node and of its services.
    public func checks(onNode node: String) -> Answer<[HealthCheck]> {
        Answer(
            value: self.nodeChecks(node), index: self.tableIndexes.checks,
            watch: [WatchKey(table: .checks, key: foldedKey(node))])
    }

    public func check(_ id: String, onNode node: String) -> HealthCheck? { self.checks.get(checkKey(node, id)) }

    /// `GET /v1/health/state/:state`, where nil stands for `any`. In order of node and check id.
    public func checks(inState status: CheckStatus?) -> Answer<[HealthCheck]> {
        var found: [HealthCheck] = []
        var watch = WatchKey.all(.checks)
        if let status {
            watch = WatchKey(table: .checks, key: status.watchKey)
            self.checksByStatus.forEach(in: status.key) { key in
                if let check = self.checks.indexed(key) { found.append(check) }
            }
        } else {
            self.checks.forEach { _, check in found.append(check) }
        }
        return Answer(value: found, index: self.tableIndexes.checks, watch: [watch])
    }

    /// The numbers of nodes, service names, instances and checks, for metrics and `operator usage`.
    public var catalogCounts: (nodes: Int, services: Int, instances: Int, checks: Int) {
        (self.nodes.count, self.serviceIndexes.count, self.services.count, self.checks.count)
    }

    private func forEachInstance(of name: String, tags: [String], _ body: (Node, ServiceInstance) -> Void) {
        let wanted = Set(tags.map(foldedKey))
        self.servicesByName.forEach(in: foldedKey(name)) { key in
            if let service = self.services.indexed(key), let node = self.nodes.get(foldedKey(service.node)),
                tags.isEmpty || wanted.count <= service.tags.count && wanted.isSubset(of: service.tags.map(foldedKey))
            {
                body(node, service)
            }
        }
    }

    private func serviceAnswer<Value: Sendable>(_ value: Value, _ name: String) -> Answer<Value> {
        let key = foldedKey(name)
        return Answer(value: value, index: self.serviceIndex(key), watch: [WatchKey(table: .services, key: key)])
    }

    /// The index of every answer about this service. It changes whenever such an answer changes.
    public func serviceIndex(named name: String) -> UInt64 { max(self.serviceIndex(foldedKey(name)), 1) }

    /// The index of `allServices`.
    public var servicesIndex: UInt64 { max(self.tableIndexes.services, 1) }

    /// The index of `services(where:)`.
    public var servicesAndNodesIndex: UInt64 { max(self.tableIndexes.services, self.tableIndexes.nodes, 1) }

    /// The index of an answer about all nodes, services and checks.
    public var catalogIndex: UInt64 { max(self.servicesAndNodesIndex, self.tableIndexes.checks) }

    /// The service's own index. For a service without instances: the index at which any service last lost its last
    /// instance, or the catalog's index if that has never happened.
    /// - Parameter name: in ASCII lower case.
    public func serviceIndex(_ name: ByteKey) -> UInt64 {
        let index = self.serviceIndexes.get(name) ?? self.tableIndexes.serviceExtinction
        return index > 0 ? index : max(self.tableIndexes.nodes, self.tableIndexes.services, self.tableIndexes.checks)
    }
}

// MARK: - The cluster's own

extension Registry {
    /// Agents spread over this time what they would all do at once, such as connecting after the loss of a server. It is a
    /// millisecond for each agent beyond the first 50.
    public var spreadTime: Nanoseconds { .milliseconds(UInt64(min(max(self.agentCount - 50, 0), 30_000))) }

    /// The time that agents get to reach another server when theirs is lost. Their leases go on meanwhile.
    public var leaseGrace: Nanoseconds { Nanoseconds(3 * self.spreadTime.rawValue) }

    /// The names of the client agents that count as alive.
    public var passingClientAgents: [String] {
        let servers: [String] = self.instances(ofService: "consul").value.map(\.node.name)
        return self.allNodes().value.map(\.name).filter {
            self.check(Self.agentCheckID, onNode: $0)?.status == .passing && !servers.contains($0)
        }
    }

    /// True for a server or agent whose certificates the cluster refuses.
    public func isRevoked(_ node: NodeID) -> Bool { self.revoked.contains(node.rawValue) }

    /// All revoked nodes with the names they had, in order of the ids.
    public var revokedNodes: [(id: NodeID, name: String)] {
        self.revoked.rows.map { (NodeID($0.key), $0.value.row.name) }
    }
}

struct RevokedNode: Sendable, Equatable {
    var name: String
}
