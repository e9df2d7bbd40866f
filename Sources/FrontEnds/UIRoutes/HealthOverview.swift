import APIModel
import AccessPolicy
import HTTPAPI
import JSON
import LocalAgent
import Registry
import Units

/// The health of all services and nodes in one short answer: how many instances of each service fail, and what the
/// failing checks say. The web interface shows it. Its size depends on the number of services and failures, not on the
/// number of instances.
struct HealthOverview {
    private(set) var nodeCount = 0
    /// In order of the names. A sidecar has no line: its checks count for the instance behind it.
    private(set) var services: [ServiceLine] = []
    /// Nodes whose own checks don't pass.
    private(set) var nodes: [NodeLine] = []
    /// Names that have routing, but no instance, such as a redirect. In order of the names.
    private(set) var virtual: [ServiceLine] = []

    struct ServiceLine {
        var name: String
        var kind = ""
        var tags: Set<String> = []
        /// The tags of the last instance. Most instances of a service have the same ones.
        var lastTags: [String] = []
        var instances = 0
        /// The numbers of instances in each state except `passing`.
        var states: [State: Int] = [:]
        /// The number of instances that only fail or warn because of their node.
        var byNode = 0
        var says = OutputSummary()
        /// The services whose sidecars have this one as an upstream. Only known for services that fail by themselves.
        var callers: Set<String> = []
        /// See `RoutingMarks.words`.
        var routing: [String] = []

        var isCause: Bool {
            (self.states[.critical] ?? 0) + (self.states[.warning] ?? 0) > self.byNode
        }
    }

    struct NodeLine {
        var name: String
        var state: State
        var says = OutputSummary()
        var services: Set<String> = []
    }

    /// The state of an instance is the worst of its checks. Maintenance wins, because it explains all others.
    enum State: Int, Comparable {
        case passing, warning, critical, maintenance

        static func < (left: State, right: State) -> Bool { left.rawValue < right.rawValue }

        init(_ checks: [HealthCheck]) { self = checks.lazy.map { State($0) }.max() ?? .passing }

        init(_ check: HealthCheck) {
            switch check.status {
            case .passing: self = .passing
            case .warning: self = .warning
            case .critical: self = Maintenance.isMaintenance(checkID: check.id) ? .maintenance : .critical
            }
        }
    }

    /// - Parameter newest: returns the checks with their newest outputs. It is called only for nodes with failing checks.
    init(_ catalog: WholeCatalog, _ digests: NodeDigests, newest: ([HealthCheck]) -> [HealthCheck]) {
        var lines: [String: ServiceLine] = [:]
        var sidecars: [ServiceInstance] = []
        catalog.forEachNode(digests) { node in
            self.nodeCount += 1
            for instance in node.instances {
                lines[instance.service, default: ServiceLine(name: instance.service)].add(instance)
            }
            if let failing = node.failing { self.add(failing, newest(failing.checks), to: &lines) }
            sidecars += node.sidecars
        }
        if lines.values.contains(where: \.isCause) { Self.findCallers(sidecars, of: &lines) }
        self.services = lines.values.sorted { utf8Precedes($0.name, $1.name) }
        self.mark(catalog.routed)
    }

    private mutating func mark(_ routed: [String: RoutingMarks]) {
        if routed.isEmpty { return }
        var left = routed
        for place in self.services.indices {
            let name = self.services[place].name.asciiLowercased
            self.services[place].routing = routed[name]?.words ?? []
            left[name] = nil
        }
        self.virtual = left.values.map { ServiceLine(name: $0.name, kind: $0.gateway, routing: $0.words) }
            .sorted { utf8Precedes($0.name, $1.name) }
    }

    private static func findCallers(_ sidecars: [ServiceInstance], of lines: inout [String: ServiceLine]) {
        for service in sidecars {
            guard let caller = service.proxiedService else { continue }
            for name in service.upstreams where lines[name]?.isCause == true { lines[name]?.callers.insert(caller) }
        }
    }

    private mutating func add(_ node: WholeNode, _ checks: [HealthCheck], to lines: inout [String: ServiceLine]) {
        let places = node.places
        var checksOf: [String: [HealthCheck]] = [:]
        for check in checks where check.status != .passing { checksOf[check.serviceID, default: []].append(check) }
        let ofNode = State(checksOf[""] ?? [])
        // An instance with the checks of its sidecars.
        var all: [String: [HealthCheck]] = [:]
        for (service, place) in zip(node.services, places) where !checksOf.isEmpty {
            all[place, default: []] += checksOf[service.id] ?? []
        }
        for (service, place) in zip(node.services, places) where place == service.id {
            lines[service.name, default: ServiceLine(name: service.name)]
                .add(service, all[service.id] ?? [], ofNode)
        }
        if ofNode == .passing { return }
        var line = NodeLine(name: node.node.name, state: ofNode)
        for check in checksOf[""] ?? [] { line.says.add(check) }
        line.services = Set(zip(node.services, places).filter { $0.0.id == $0.1 }.map { $0.0.name })
        self.nodes.append(line)
    }
}

extension HealthOverview.ServiceLine {
    /// Adds an instance whose checks all pass.
    fileprivate mutating func add(_ instance: NodeDigest.Instance) {
        self.instances += 1
        self.kind = instance.kind
        if instance.tags == self.lastTags { return }
        self.lastTags = instance.tags
        self.tags.formUnion(instance.tags)
    }

    fileprivate mutating func add(_ service: ServiceInstance, _ checks: [HealthCheck], _ ofNode: HealthOverview.State) {
        self.add(NodeDigest.Instance(service))
        let own = HealthOverview.State(checks)
        let state = max(own, ofNode)
        if state == .passing { return }
        self.states[state, default: 0] += 1
        if own == .passing { self.byNode += 1 }
        for check in checks { self.says.add(check) }
    }
}

extension WholeNode {
    /// For each service, the id of the instance for which its checks count: the one behind a sidecar, or the service itself.
    /// A service that is its own place has a line of its own in summaries.
    var places: [String] {
        let plain = self.services.lazy.filter { $0.kind != ServiceInstance.sidecarKind }
        if plain.count == self.services.count { return self.services.map(\.id) }
        let ids = Set(plain.map(\.id))
        let byName = Dictionary(plain.map { ($0.name.asciiLowercased, $0.id) }) { first, _ in first }
        return self.services.map { service in
            guard let name = service.proxiedService else { return service.id }
            // Without its instance on this node, the sidecar has a line of its own. So no failing check is left out.
            guard let wanted = service.proxiedInstance else { return byName[name.asciiLowercased] ?? service.id }
            return ids.contains(wanted) ? wanted : service.id
        }
    }
}

extension ServiceInstance {
    /// The services that a sidecar's service calls in this datacenter.
    var upstreams: [String] {
        ProxyBlock(stored: self.proxyJSON).upstreams
            .filter { $0.datacenter.isEmpty && $0.destinationPeer.isEmpty && !$0.isPreparedQuery }
            .map(\.destinationName).filter { !$0.isEmpty }
    }
}

/// The outputs of failing checks. Equal outputs are counted, and only the first few different ones are kept.
struct OutputSummary {
    struct Sample {
        var check: String
        var state: HealthOverview.State
        var output: String
        var count = 1
    }

    private static let limit = 5
    /// In bytes.
    private static let longest = 4096

    private(set) var all: [Sample] = []
    /// The number of failing checks that say something else.
    private(set) var others = 0

    mutating func add(_ check: HealthCheck) {
        let state = HealthOverview.State(check)
        if state == .passing { return }
        let output =
            check.output.utf8.count <= Self.longest
            ? check.output : String(decoding: check.output.utf8.prefix(Self.longest), as: UTF8.self) + "…"
        if let known = self.all.firstIndex(where: {
            $0.state == state && $0.output == output && $0.check == check.name
        }) {
            self.all[known].count += 1
        } else if self.all.count < Self.limit {
            self.all.append(Sample(check: check.name, state: state, output: output))
        } else if let milder = self.all.firstIndex(where: { $0.state < state }) {
            self.others += self.all[milder].count
            self.all[milder] = Sample(check: check.name, state: state, output: output)
        } else {
            self.others += 1
        }
    }
}

/// `/v1/health/overview` and `/v1/health/nodes`, routes of our own.
struct HealthSummaries {
    let digests = NodeDigests()

    /// With `?failing`, services whose instances all pass are left out, but still counted.
    func overview(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let onlyFailing = try request.flag("failing") ?? false
        return try await api.readCached(
            request, showsOutputs: true, isSummary: true, index: { $0.indexWithRouting }, { $0.catalogWithRouting }
        ) { catalog, mark in
            let overview = HealthOverview(catalog, self.digests) { api.newest($0) }
            let shown = onlyFailing ? overview.services.filter { !$0.states.isEmpty } : overview.services
            return .json(request, mark: mark, capacity: shown.count * 128 + 1024) { writer in
                writer.object { writer in
                    writer.field("NodeCount", overview.nodeCount)
                    writer.field("ServiceCount", overview.services.count)
                    // Many long outputs would make the answer too large for a page.
                    var budget = 1 << 20
                    writer.array("Nodes", overview.nodes) { $0.line($1, &budget) }
                    writer.array("Services", shown) { $0.line($1, &budget) }
                    if onlyFailing || overview.virtual.isEmpty { return }
                    writer.array("Virtual", overview.virtual) { $0.line($1, &budget) }
                }
            }
        }
    }
}

extension JSONWriter {
    fileprivate mutating func line(_ line: HealthOverview.NodeLine, _ budget: inout Int) {
        self.object { writer in
            writer.field("Name", line.name)
            writer.field("Status", line.state.name)
            writer.says(line.says, &budget)
            writer.field("Services", line.services.sorted(by: utf8Precedes))
        }
    }

    fileprivate mutating func line(_ line: HealthOverview.ServiceLine, _ budget: inout Int) {
        self.object { writer in
            writer.field("Name", line.name)
            writer.optionalField("Kind", line.kind)
            writer.field("Instances", line.instances)
            writer.optionalField("Tags", line.tags.sorted(by: utf8Precedes))
            writer.optionalField("Routing", line.routing)
            if line.states.isEmpty { return }
            writer.field("Critical", line.states[.critical] ?? 0)
            writer.field("Warning", line.states[.warning] ?? 0)
            writer.field("Maintenance", line.states[.maintenance] ?? 0)
            writer.field("ByNode", line.byNode)
            writer.field("CalledBy", line.callers.sorted(by: utf8Precedes))
            writer.says(line.says, &budget)
        }
    }

    private mutating func says(_ says: OutputSummary, _ budget: inout Int) {
        let shown = says.all.sorted { $0.state > $1.state }.prefix { saying in
            budget -= saying.output.utf8.count
            return budget >= 0
        }
        self.array("Says", shown) { writer, saying in
            writer.object { writer in
                writer.field("Check", saying.check)
                writer.field("Status", saying.state.name)
                writer.field("Output", saying.output)
                writer.field("Count", saying.count)
            }
        }
        self.field("SaysMore", says.others + says.all.dropFirst(shown.count).reduce(0) { $0 + $1.count })
    }
}

extension HealthOverview.State {
    var name: String {
        switch self {
        case .passing: "passing"
        case .warning: "warning"
        case .critical: "critical"
        case .maintenance: "maintenance"
        }
    }
}
