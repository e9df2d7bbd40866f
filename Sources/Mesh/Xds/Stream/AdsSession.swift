/// The state of one client's stream: what the client has, what it should have, and what may be sent now. A pure value
/// without I/O or clocks: `step` gets an event and returns the actions, in order.
///
/// The rules below follow Envoy's requirements (xDS protocol, "Eventual consistency considerations") and were checked
/// with Envoy 1.40:
/// - A changed cluster waits for its endpoints, and Envoy does not request them again. So they are sent directly after
///   the cluster. Envoy accepts the cluster only once it has them, so the session does not wait for that in between.
/// - A listener or route is sent once all its clusters are accepted, and none is being removed. A cluster is removed once
///   no listener or route that the client may still have uses it. So no request fails in between.
/// - A cluster loses its last endpoint only after the changed routes that have used it.
/// - If only the rules change, all clusters are already there, and nothing has to wait.
/// - Only one response per type is in flight at a time. Later changes are sent with the next one. So a slow client gets
///   the newest state, and no queue grows.
/// - If a client refuses a response, it may have applied any part but the bad resource. So the removals are sent again,
///   and the resources one at a time. The bad one is not sent again until it or its `Needs` change, or until `retry`.
/// - Envoy remembers a filter that it has refused. It accepts the same one again unread, and refuses each new chain that names
///   it. So a filter that may be bad has a plainer form to replace it. It is sent alone, and listeners wait for the result.
public struct AdsSession: Sendable {
    public enum Variant: String, Sendable {
        /// The client gets only the differences (`DeltaAggregatedResources`).
        case incremental
        /// All clusters and all listeners each time (`StreamAggregatedResources`).
        case whole
    }

    public enum Input: Sendable {
        case request(AdsRequest)
        case resources(ResourceSet)
        /// Send the refused clusters, secrets, listeners and filters again. A file may exist by now, or a port be free.
        case retry
    }

    public enum Directive: Sendable {
        case send(AdsResponse)
        /// A refusal, for the log. `keepsOld` is false if the client has no earlier version. A listener's name contains its
        /// address, so one that moves has none. The old one must go all the same: it would get no new intentions.
        case refused(ResourceType, names: [String], reason: String, keepsOld: Bool)
    }

    public let variant: Variant
    /// True if the target is only a part of what the client has: see `Admission`. The client keeps the rest, and opens no other port.
    public var isPartial: Bool = false
    /// False if the client can't run a `RevocationFilter`, or has refused one.
    public var runsWasm: Bool = true
    var target: ResourceSet?
    var types = ResourceType.allCases.map { _ in Subscription() }
    var lastNonce: UInt64 = 0
    /// Clusters that were sent before the client requested their endpoints.
    var withoutEndpoints: Set<String> = []
    var chainsOfLastStream: HeldChains = [:]
    /// The drain filters of the chains whose extensions are moving between `SpareFilters`. A request could miss one.
    var unsettledChains: Set<String> = []
    var routesAwaitingFilters: Set<String> = []
    public var doubtsOfLastStream: Doubts = [:]
    /// By listener. True if the client has opened it without `SO_REUSEPORT`.
    var isExclusive: [String: Bool] = [:]
    /// The clusters that filters have called, with the number of `retry` inputs for which each must stay. Removing a cluster
    /// ends the calls to an authorization server, and so denies their requests.
    var calledClusters: [String: Int] = [:]

    /// The maximum number of names that a client may request on one stream.
    public static let namesMax = 65_536

    public init(_ variant: Variant) { self.variant = variant }

    subscript(type: ResourceType) -> Subscription { self.types[type.rawValue] }

    /// - Throws: `badRequest` if the client requests too much. The caller must then end the stream.
    public mutating func step(_ input: Input) throws(XdsError) -> [Directive] {
        var directives: [Directive] = []
        switch input {
        case .resources(let resources): self.target = self.fitted(resources)
        case .retry:
            self.calledClusters = self.calledClusters.compactMapValues { $0 > 1 ? $0 - 1 : nil }
            for kind in Self.retried {
                let names: [String] = self.retriable(kind)
                self.types[kind.rawValue].due.formUnion(names)
                // Together, one that is still bad would have the others refused, too.
                self.types[kind.rawValue].suspects.formUnion(names)
            }
        case .request(var request):
            self.readPortMarks(&request)
            let slot = request.type.rawValue
            if let refused = self.types[slot].settle(request) { directives.append(refused) }
            self.noteRefusalOfWasm()
            if !self.types[slot].isOpen { self.types[slot].open(request, self.variant) }
            self.inheritDoubts(request.type)
            self.types[slot].subscribe(request, self.variant)
            self.types[slot].forgetUnrequested()
            if request.type == .endpoint { self.sendEndpointsAskedFor() }
            guard self.types.reduce(0, { $0 + $1.names.count + $1.held.count }) <= Self.namesMax else {
                throw .badRequest("more than \(Self.namesMax) resources were asked for")
            }
        }
        guard var target = self.target else { return directives }
        if self.isPartial { target[.listener] = target[.listener].filter { self[.listener].held[$0.key] != nil } }
        self.addReadinessFilter(to: &target)
        if self.runsWasm { self.revokeCallersOfRemovedChains(in: &target) }
        for kind in ResourceType.allCases {
            if kind == .filter {
                self.addFiltersOfEarlierChains(to: &target)
                self.orderTokenFilters(in: &target)
            }
            self.types[kind.rawValue].recognize(target[kind])
            self.types[kind.rawValue].forgetOldRefusals(target[kind])
        }
        // The first `retry` may come at once.
        for name in self[.filter].held.values.flatMap({ $0.resource?.clusters ?? [] }) { self.calledClusters[name] = 2 }
        for kind in Self.usingClusters { self.forgetRefusalsWithOtherNeeds(kind, target[kind]) }
        return directives + self.responses(target)
    }

    /// A route's rules read the tokens that its filter has verified. So the filter gains providers before the route changes, and
    /// loses them afterwards. A route that can't arrive keeps no provider valid.
    private mutating func orderTokenFilters(in target: inout ResourceSet) {
        self.routesAwaitingFilters = []
        for (name, route) in target[.route] where self[.route].held[name]?.version != route.version {
            let filter: String = MeshName.tokens(route: name)
            guard let wanted = target[.filter][filter], let held = self[.filter].held[filter]?.resource,
                wanted.version != held.version, self[.route].held[name] != nil, self[.route].refusals[name] == nil,
                route.clusters.allSatisfy({ self[.cluster].refusals[$0] == nil }),
                let both = try? wanted.verifyingTokens(of: held)
            else { continue }
            target[.filter][filter] = both
            if both.version != held.version, self[.filter].refusals[filter] == nil {
                self.routesAwaitingFilters.insert(name)
            }
        }
    }

    static let usingClusters: [ResourceType] = [.listener, .route]

    /// Nil for the types that rely on nothing.
    func needs(_ kind: ResourceType, _ resource: EncodedResource) -> Needs? {
        guard Self.usingClusters.contains(kind) else { return nil }
        return Needs(
            clusters: resource.clusters.map { self[.cluster].held[$0]?.acceptance },
            surroundings: kind == .listener ? self[.secret].acceptedCount + self[.listener].removalCount : 0)
    }

    private mutating func forgetRefusalsWithOtherNeeds(_ kind: ResourceType, _ wanted: [String: EncodedResource]) {
        for (name, refusal) in self[kind].refusals {
            guard let resource = wanted[name], let then = refusal.needs, let now = self.needs(kind, resource) else {
                continue
            }
            // A listener that runs in a plainer form has its address and its secrets.
            let runs: Bool = self[kind].holdsPlainerForm(of: resource)
            guard then.clusters != now.clusters || !runs && then.surroundings != now.surroundings else { continue }
            self.types[kind.rawValue].tryAgain(name)
        }
    }

    private static let retried: [ResourceType] = [.cluster, .secret, .listener, .filter]

    /// True if `retry` would send something, now or later.
    var needsRetry: Bool {
        Self.retried.contains { !self.retriable($0).isEmpty }
            || self.calledClusters.keys.contains { self.target?[.cluster][$0] == nil }
    }

    private func retriable(_ kind: ResourceType) -> [String] {
        self[kind].refusals.keys.filter { name in
            guard let resource = self.target?[kind][name] else { return false }
            return kind == .listener
                ? !self[kind].holdsPlainerForm(of: resource)
                : kind == .filter || resource.plainer.isEmpty || resource.awaitsFiles
        }
    }
}
