import AccessPolicy
import HTTPAPI
import JSON
import Registry
import Units

/// A node with the health of its services in numbers.
private struct NodeHealthLine {
    var node: Node
    /// The worst of the checks that belong to the node itself.
    var state: HealthOverview.State
    /// Its agent does not answer.
    var isLost: Bool
    var instances = 0
    /// The numbers of instances in each state except `passing`. All instances fail with their node.
    var states: [HealthOverview.State: Int] = [:]

    init(_ digest: NodeDigest) {
        self.node = digest.node
        // The checks of a sidecar count for the instance behind it.
        self.instances = digest.instances.count
        guard let whole = digest.failing else {
            self.state = .passing
            self.isLost = false
            return
        }
        let bad = whole.checks.filter { $0.status != .passing }
        self.state = HealthOverview.State(bad.filter(\.serviceID.isEmpty))
        self.isLost = bad.contains { $0.id == Registry.agentCheckID && $0.status == .critical }
        let places = whole.places
        let badOf = Dictionary(grouping: bad, by: \.serviceID)
        var worst: [String: HealthOverview.State] = [:]
        for (service, place) in zip(whole.services, places) {
            let own = HealthOverview.State(badOf[service.id] ?? [])
            worst[place] = max(worst[place] ?? self.state, own)
        }
        for (service, place) in zip(whole.services, places) where place == service.id {
            self.instances += 1
            let state = worst[service.id] ?? .passing
            if state != .passing { self.states[state, default: 0] += 1 }
        }
    }
}

extension HealthSummaries {
    /// One short line for each node, in order of the names. What the checks say is not in it.
    func nodes(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        try await api.readCached(
            request, isSummary: true, index: { $0.catalogIndex }, { $0.wholeCatalog }
        ) { catalog, mark in
            var lines: [NodeHealthLine] = []
            catalog.forEachNode(self.digests) { lines.append(NodeHealthLine($0)) }
            return .json(request, mark: mark, capacity: lines.count * 160) { writer in
                writer.array(lines) { $0.line($1) }
            }
        }
    }
}

extension JSONWriter {
    fileprivate mutating func line(_ line: NodeHealthLine) {
        self.object { writer in
            writer.field("Name", line.node.name)
            writer.field("Address", line.node.address)
            writer.field("Status", line.state.name)
            writer.optionalField("Lost", line.isLost)
            writer.field("Instances", line.instances)
            writer.optionalField("Critical", line.states[.critical] ?? 0)
            writer.optionalField("Warning", line.states[.warning] ?? 0)
            writer.optionalField("Maintenance", line.states[.maintenance] ?? 0)
            writer.field("Meta") { $0.map(line.node.meta) }
        }
    }
}
