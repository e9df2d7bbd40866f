import AccessPolicy
import ClusterAPI
import HTTPAPI
import JSON
import MeshPolicy
import Registry
import Units

/// Where the calls to a service, or through a gateway, go (`/v1/internal/ui/routing/…`). It is made from the same chains as the
/// configuration of proxies.
struct Routing: Sendable {
    /// A port of a gateway. A service has one without a number, and so has a terminating gateway.
    struct Listener: Sendable {
        var port = 0
        var name = ""
        var speaks = ""
        var usesTLS = false
        var routes: [Route] = []
    }

    struct Route: Sendable {
        var hosts: [String] = []
        /// Which requests it takes, in words. Empty for all that no earlier route has taken.
        var match = ""
        /// What else happens to them, in words.
        var notes: [String] = []
        var legs: [Leg] = []
    }

    struct Leg: Sendable {
        /// In percent of the route.
        var share: Double
        /// A place in `targets`.
        var target: Int
        /// The service that was named, if it redirects to another one.
        var redirectedFrom = ""
    }

    /// Some instances of a service.
    struct Target: Sendable {
        var service: String
        var group = InstanceGroup.all
        /// Empty for this datacenter.
        var datacenter = ""
        /// Places in `targets`, in the order in which they take over.
        var failover: [Int] = []
        /// Nil if the caller may not read the service.
        var instances: TargetInstances?
        /// An intention keeps the gateway from calling it.
        var isRefused = false
        /// Nil in this datacenter.
        var far: DiscoveryChain.Target?
    }

    var marks: RoutingMarks
    var listeners: [Listener] = []
    var targets: [Target] = []
    /// Instances of the service itself to which no route leads.
    var unreached = 0
    /// Other services whose routing leads here.
    var ledFrom: [String] = []
    var problems: [String] = []
    /// True for an API gateway whose routes the caller may not read.
    var hidesRoutes = false
    /// True if there is more than `RoutingBuilder` takes.
    var isCut = false
    /// By the ids of far targets. Those that the caller may not read are missing.
    var farHealth: [String: TargetHealth] = [:]
}

extension UIHandlers {
    static func routing(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let name = request.restText
        if name.isEmpty { throw APIError(400, "Missing service name") }
        let (caller, datacenter) = (request.caller, api.cluster.identity.datacenter)
        let fallback = api.settings.intentionFallback
        func built(from registry: Registry) -> RoutingBuilder {
            var builder: RoutingBuilder = .init(name, registry, caller, datacenter: datacenter, fallback: fallback)
            builder.build()
            return builder
        }
        var far: [String: TargetHealth]?
        if !api.cluster.otherDatacenters.isEmpty || !api.cluster.peerNames.isEmpty {
            let registry: Registry = try await api.view(.stale).registry
            let shown: [DiscoveryChain.Target] = built(from: registry).routing.targets.compactMap(\.far).filter {
                caller.at($0.datacenter.asciiLowercased).permits(.read(.service, $0.service))
            }
            far = await api.cluster.health(ofFar: shown, policy: registry)
        }
        let query: (Registry) throws(APIError) -> Answer<Prefiltered<Routing>> = { [far] registry in
            let builder: RoutingBuilder = built(from: registry)
            var routing: Routing = builder.routing
            for id in routing.targets.compactMap(\.far?.id) {
                // Without links and peers, no way leads to another cluster.
                routing.farHealth[id] = far == nil ? .unhealthy : far?[id]
            }
            let entries = ConfigEntry.Kind.allCases.map { registry.changes(ofDocuments: $0.rawValue) }
            return Answer(
                value: Prefiltered(routing, isReduced: builder.isReduced),
                index: entries.reduce(registry.catalogIndex) { max($0, $1.index) },
                watch: Registry.catalogWatch + entries.flatMap(\.watch))
        }
        return try await api.read(request, query) { routing, mark in
            .json(request, mark: mark, capacity: 2048) { $0.routing(routing.value) }
        }
    }
}

// What is empty, zero or false is left out.
extension JSONWriter {
    fileprivate mutating func routing(_ routing: Routing) {
        self.object { writer in
            writer.optionalField("Kind", routing.marks.gateway)
            writer.optionalField("Routing", routing.marks.words)
            writer.array("Listeners", routing.listeners) { $0.listener($1) }
            writer.array("Targets", routing.targets) { $0.target($1, far: routing.farHealth) }
            writer.optionalField("Unreached", routing.unreached)
            writer.optionalField("LedFrom", routing.ledFrom)
            writer.optionalField("Problems", routing.problems)
            writer.optionalField("HidesRoutes", routing.hidesRoutes)
            writer.optionalField("Cut", routing.isCut)
        }
    }

    private mutating func listener(_ listener: Routing.Listener) {
        self.object { writer in
            writer.optionalField("Port", listener.port)
            writer.optionalField("Name", listener.name)
            writer.optionalField("Protocol", listener.speaks)
            writer.optionalField("TLS", listener.usesTLS)
            writer.array("Routes", listener.routes) { $0.route($1) }
        }
    }

    private mutating func route(_ route: Routing.Route) {
        self.object { writer in
            writer.optionalField("Hosts", route.hosts)
            writer.optionalField("Match", route.match)
            writer.optionalField("Notes", route.notes)
            writer.array("Legs", route.legs) { $0.leg($1) }
        }
    }

    private mutating func leg(_ leg: Routing.Leg) {
        self.object { writer in
            writer.field("Share", leg.share)
            writer.field("Target", leg.target)
            writer.optionalField("RedirectedFrom", leg.redirectedFrom)
        }
    }

    private mutating func target(_ target: Routing.Target, far: [String: TargetHealth]) {
        self.object { writer in
            writer.field("Service", target.service)
            writer.optionalField("Subset", target.group.name)
            writer.optionalField("Filter", target.group.filter)
            writer.optionalField("OnlyPassing", target.group.takesOnlyPassing)
            writer.optionalField("Datacenter", target.datacenter)
            if let id = target.far?.id { writer.field("Health", (far[id] ?? .unknown).rawValue) }
            if !target.failover.isEmpty {
                writer.array("Failover", target.failover) { $0.number($1) }
            }
            writer.optionalField("Refused", target.isRefused)
            guard let instances = target.instances else { return writer.optionalField("Hidden", true) }
            writer.instances(instances)
        }
    }

    private mutating func instances(_ instances: TargetInstances) {
        self.optionalField("Instances", instances.all.count)
        self.optionalField("Critical", instances.all.count { $0.state == .critical })
        self.optionalField("Warning", instances.all.count { $0.state == .warning })
        self.optionalField("Maintenance", instances.all.count { $0.state == .maintenance })
        self.optionalField("Usable", instances.usable)
        self.optionalField("WithoutSidecar", instances.withoutSidecar)
        self.optionalField("Gateways", instances.gateways)
        self.optionalField("Hosts", instances.hosts)
        self.array("Worst", instances.worst) { writer, instance in
            writer.object { writer in
                writer.field("Node", instance.node)
                writer.field("ID", instance.id)
                writer.field("Status", instance.state.name)
            }
        }
    }
}
