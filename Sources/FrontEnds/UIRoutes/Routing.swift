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
}

extension UIHandlers {
    static func routing(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let name = request.restText
        if name.isEmpty { throw APIError(400, "Missing service name") }
        let (caller, datacenter) = (request.caller, api.cluster.identity.datacenter)
        let fallback = api.settings.intentionFallback
        let query: (Registry) throws(APIError) -> Answer<Prefiltered<Routing>> = { registry in
            var builder = RoutingBuilder(name, registry, caller, datacenter: datacenter, fallback: fallback)
            builder.build()
            let entries = ConfigEntry.Kind.allCases.map { registry.changes(ofDocuments: $0.rawValue) }
            return Answer(
                value: Prefiltered(builder.routing, isReduced: builder.isReduced),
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
            writer.texts("Routing", routing.marks.words)
            writer.key("Listeners")
            writer.array(routing.listeners) { $0.listener($1) }
            writer.key("Targets")
            writer.array(routing.targets) { $0.target($1) }
            writer.count("Unreached", routing.unreached)
            writer.texts("LedFrom", routing.ledFrom)
            writer.texts("Problems", routing.problems)
            writer.flag("HidesRoutes", routing.hidesRoutes)
            writer.flag("Cut", routing.isCut)
        }
    }

    private mutating func listener(_ listener: Routing.Listener) {
        self.object { writer in
            writer.count("Port", listener.port)
            writer.optionalField("Name", listener.name)
            writer.optionalField("Protocol", listener.speaks)
            writer.flag("TLS", listener.usesTLS)
            writer.key("Routes")
            writer.array(listener.routes) { $0.route($1) }
        }
    }

    private mutating func route(_ route: Routing.Route) {
        self.object { writer in
            writer.texts("Hosts", route.hosts)
            writer.optionalField("Match", route.match)
            writer.texts("Notes", route.notes)
            writer.key("Legs")
            writer.array(route.legs) { $0.leg($1) }
        }
    }

    private mutating func leg(_ leg: Routing.Leg) {
        self.object { writer in
            writer.key("Share")
            writer.number(leg.share)
            writer.key("Target")
            writer.number(leg.target)
            writer.optionalField("RedirectedFrom", leg.redirectedFrom)
        }
    }

    private mutating func target(_ target: Routing.Target) {
        self.object { writer in
            writer.field("Service", target.service)
            writer.optionalField("Subset", target.group.name)
            writer.optionalField("Filter", target.group.filter)
            writer.flag("OnlyPassing", target.group.takesOnlyPassing)
            writer.optionalField("Datacenter", target.datacenter)
            if !target.failover.isEmpty {
                writer.key("Failover")
                writer.array(target.failover) { $0.number($1) }
            }
            writer.flag("Refused", target.isRefused)
            guard let instances = target.instances else { return writer.flag("Hidden", true) }
            writer.instances(instances)
        }
    }

    private mutating func instances(_ instances: TargetInstances) {
        self.count("Instances", instances.all.count)
        self.count("Critical", instances.all.count { $0.state == .critical })
        self.count("Warning", instances.all.count { $0.state == .warning })
        self.count("Maintenance", instances.all.count { $0.state == .maintenance })
        self.count("Usable", instances.usable)
        self.count("WithoutSidecar", instances.withoutSidecar)
        self.texts("Gateways", instances.gateways)
        self.texts("Hosts", instances.hosts)
        self.key("Worst")
        self.array(instances.worst) { writer, instance in
            writer.object { writer in
                writer.field("Node", instance.node)
                writer.field("ID", instance.id)
                writer.field("Status", instance.state.name)
            }
        }
    }

    private mutating func texts(_ name: StaticString, _ texts: [String]) {
        if texts.isEmpty { return }
        self.key(name)
        self.strings(texts)
    }

    private mutating func count(_ name: StaticString, _ count: Int) {
        if count == 0 { return }
        self.key(name)
        self.number(count)
    }

    private mutating func flag(_ name: StaticString, _ isSet: Bool) {
        if !isSet { return }
        self.key(name)
        self.bool(true)
    }
}
