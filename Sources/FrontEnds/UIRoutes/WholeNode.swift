import AccessPolicy
import CatalogFilters
import Filter
import HTTPAPI
import Registry

/// A node with its services and checks.
struct WholeNode: Sendable {
    var node: Node
    var services: [ServiceInstance]
    var checks: [HealthCheck]
}

extension WholeNode: ProtectedRow {
    func isVisible(to caller: Caller) -> Bool { self.node.isVisible(to: caller) }

    mutating func removeHiddenParts(from caller: Caller) -> Bool {
        let (services, checks) = (self.services.removeHidden(from: caller), self.checks.removeHidden(from: caller))
        return services || checks
    }

    /// Returns the node with only those services that match the filter.
    func filtered(by filter: RowFilter<ServiceHealth>?) -> WholeNode {
        var node = self
        let byService = Dictionary(grouping: self.checks, by: \.serviceID)
        node.services = self.services.filter { service in
            let checks = (byService[""] ?? []) + (byService[service.id] ?? [])
            return filter.admits(ServiceHealth(node: self.node, service: service, checks: checks))
        }
        return node
    }
}

extension Registry {
    var wholeNodes: Answer<[WholeNode]> {
        Answer(value: self.allNodes().value.map { self.whole($0) }, index: self.catalogIndex, watch: Self.catalogWatch)
    }

    func whole(_ node: Node) -> WholeNode {
        WholeNode(node: node, services: self.services(onNode: node.name), checks: self.checks(onNode: node.name).value)
    }

    func wholeNode(_ name: String) -> Answer<WholeNode?> {
        let found = self.nodeServices(name)
        let checks = self.checks(onNode: name)
        return Answer(
            value: found.value.map { WholeNode(node: $0.node, services: $0.services, checks: checks.value) },
            index: max(found.index, checks.index), watch: found.watch + checks.watch)
    }
}

extension FilterSchema<WholeNode> {
    static let wholeNode = FilterSchema([
        "ID": .string { $0.node.shownID },
        "Node": .string { $0.node.name },
        "Address": .string { $0.node.address },
        "TaggedAddresses": .map { $0.node.taggedAddresses },
        "Meta": .map { $0.node.meta },
        "Services": .objects({ $0.services }, .service),
        "Checks": .objects({ $0.checks }, .check),
    ])
}

extension HTTPAPI {
    func newest(_ node: WholeNode) -> WholeNode {
        var node = node
        node.checks = self.newest(node.checks)
        return node
    }
}
