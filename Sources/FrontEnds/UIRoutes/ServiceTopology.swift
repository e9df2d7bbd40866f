import AccessPolicy
import CallRecord
import ClusterAPI
import HTTPAPI
import JSON
import LocalAgent
import MeshPolicy
import MeshRoutes
import Registry
import Units

/// The neighbours of a service in the mesh (`/v1/internal/ui/service-topology/…`).
struct ServiceTopology: AccessFiltered {
    /// Why two services are neighbours, and whether the one may call the other.
    struct Link: Sendable {
        var isAllowed: Bool
        var isAllowedByDefault: Bool
        var hasPermissions: Bool
        /// True if an intention names both services.
        var isExact: Bool
        /// The calls of the last day. Nil if there were none, or nobody asked for them.
        var traffic: CallCounts?
    }

    struct Neighbour: ProtectedRow {
        var line: ServiceLine
        var link: Link
        func isVisible(to caller: Caller) -> Bool { self.line.isVisible(to: caller) }
    }

    var speaks: ServiceProtocol
    /// True if its proxies take all of its connections.
    var isTransparent: Bool
    /// The services that it calls, and those that call it, by the upstreams of their sidecars.
    var upstreams: [Neighbour]
    var downstreams: [Neighbour]
    var isFiltered = false
    var isPermissive: Bool = false
    /// The connections without mutual TLS of the last day. Nil if none was in use, or nobody asked for them.
    var plain: CallCounts?

    mutating func removeHidden(from caller: Caller) -> Bool {
        let (up, down) = (self.upstreams.removeHidden(from: caller), self.downstreams.removeHidden(from: caller))
        self.isFiltered = self.isFiltered || up || down
        return self.isFiltered
    }
}

extension Registry {
    /// - Parameters:
    ///   - reader: only the instances and sidecars that it may see count.
    ///   - traffic: adds neighbours that no registration names.
    func topology(
        of service: String, for reader: Caller, fallback: Intention.Action, traffic: [CallPair: CallCounts] = [:]
    ) -> Answer<ServiceTopology> {
        var (upstreams, downstreams): (Set<String>, Set<String>) = ([], [])
        var (isTransparent, isFiltered) = (false, false)
        self.forEachSidecar { sidecar in
            guard let caller = sidecar.proxiedService else { return }
            let calls = sidecar.upstreams
            guard caller == service || calls.contains(service) else { return }
            guard sidecar.isVisible(to: reader), reader.permits(.read(.node, sidecar.node)) else {
                isFiltered = true
                return
            }
            if caller == service {
                upstreams.formUnion(calls)
                isTransparent = isTransparent || sidecar.proxy?.isTransparent == true
            }
            if calls.contains(service) { downstreams.insert(caller) }
        }
        let own = service.asciiLowercased
        func add(_ folded: [String], to names: inout Set<String>) {
            names.formUnion(Set(folded).subtracting(names.map(\.asciiLowercased)))
        }
        add(traffic.keys.filter { $0.source == own }.map(\.destination), to: &upstreams)
        add(traffic.keys.filter { $0.destination == own && !$0.isPlain }.map(\.source), to: &downstreams)
        let settings = self.serviceSettings(service)
        let intentions = self.changes(ofDocuments: ConfigEntry.Kind.serviceIntentions.rawValue)
        let ownRules = self.rules(toward: service, fallback: fallback).value
        let known = upstreams.union(downstreams)
        var nodes = self.wholeNodes(of: known)
        if !reader.seesCatalog, nodes.removeHidden(from: reader) { isFiltered = true }
        let lines = Dictionary(
            uniqueKeysWithValues: ServiceLine.all(nodes, only: known).map { ($0.name, $0) })
        func neighbour(_ name: String, _ source: String, _ destination: String) -> ServiceTopology.Neighbour {
            let rules = destination == service ? ownRules : self.rules(toward: destination, fallback: fallback).value
            let verdict = rules.explain(from: source, request: nil)
            var hasPermissions = false
            if case .permissions? = verdict.intention?.rule { hasPermissions = true }
            let link = ServiceTopology.Link(
                isAllowed: verdict.action == .allow, isAllowedByDefault: fallback == .allow,
                hasPermissions: hasPermissions, isExact: verdict.intention?.precedence == 9,
                traffic: traffic[
                    CallPair(source: source.asciiLowercased, destination: destination.asciiLowercased)])
            return .init(line: lines[name] ?? ServiceLine(name: name), link: link)
        }
        var topology = ServiceTopology(
            speaks: settings.value.protocol, isTransparent: isTransparent || settings.value.redirection.isOn,
            upstreams: upstreams.sorted(by: utf8Precedes).map { neighbour($0, service, $0) },
            downstreams: downstreams.sorted(by: utf8Precedes).map { neighbour($0, $0, service) }, isFiltered: isFiltered
        )
        if reader.permits(.read(.service, service)) {
            topology.isPermissive = settings.value.isPermissive
            topology.plain = traffic[CallPair(plainTo: own)]
        }
        return Answer(
            value: topology, index: self.topologyIndex(of: service),
            watch: Self.catalogWatch + settings.watch + intentions.watch)
    }

    /// The index of `topology`.
    fileprivate func topologyIndex(of service: String) -> UInt64 {
        let rules = self.documentIndex(ConfigEntry.Kind.serviceIntentions.rawValue)
        return max(self.catalogIndex, self.serviceSettings(service).index, rules)
    }

    /// The nodes with instances of these services or with their sidecars, in order of the names.
    func wholeNodes(of services: Set<String>) -> [WholeNode] {
        if services.isEmpty { return [] }
        var names: [String] = []
        for service in services {
            for instance in self.instances(ofService: service).value { names.append(instance.node.name) }
            for instance in self.instances(ofMeshService: service).value { names.append(instance.node.name) }
        }
        let sorted = Set(names.map { ByteKey($0.asciiLowercased) }).sorted()
        return sorted.compactMap { self.node(named: $0.description).value }.map { self.whole($0) }
    }
}

struct TopologyHandlers {
    let traffic: CallHandlers

    func topology(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let name = request.restText
        if name.isEmpty { throw APIError(400, "Missing service name") }
        let (fallback, caller) = (api.settings.intentionFallback, request.caller)
        // Our own parameter: the answer also says who has called whom. That changes without an index.
        if try request.flag("traffic") == true {
            let traffic = try await self.traffic.sent(seconds: 86_400, about: name.asciiLowercased).calls
            let registry: Registry = try await api.view(.stale).registry
            let remote: [RemoteUpstream] = registry.remoteUpstreams(
                of: name, in: api.cluster.identity.datacenter, for: caller)
            let health: [String: TargetHealth] = await api.cluster.health(ofFar: remote.map(\.target), policy: registry)
            return try await api.read(
                request, { $0.topology(of: name, for: caller, fallback: fallback, traffic: traffic) }
            ) {
                self.answer(api, request, $0, $1, remote: remote.map { ($0, health[$0.target.id] ?? .unknown) })
            }
        }
        return try await api.readCached(
            request, isCatalog: false, isSummary: true, index: { $0.topologyIndex(of: name) },
            { $0.topology(of: name, for: caller, fallback: fallback) }
        ) { self.answer(api, request, $0, $1) }
    }

    private func answer(
        _ api: HTTPAPI, _ request: APIRequest, _ topology: ServiceTopology, _ mark: ReadHeaders,
        remote: [(upstream: RemoteUpstream, health: TargetHealth)] = []
    ) -> APIResponse {
        let datacenter = api.cluster.identity.datacenter
        return .json(request, mark: mark, capacity: 4096) { writer in
            writer.object { writer in
                writer.field("Protocol", topology.speaks.rawValue)
                writer.field("TransparentProxy", topology.isTransparent)
                if topology.isPermissive { writer.field("MutualTLSMode", "permissive") }
                if let plain = topology.plain { writer.field("PlainConnections", plain[.connections]) }
                writer.array("Upstreams", topology.upstreams) { $0.serviceLine($1.line, datacenter, $1.link) }
                writer.array("Downstreams", topology.downstreams) { $0.serviceLine($1.line, datacenter, $1.link) }
                if !remote.isEmpty {
                    writer.array("RemoteUpstreams", remote) { $0.remoteUpstream($1.upstream, $1.health) }
                }
                writer.field("FilteredByACLs", topology.isFiltered)
            }
        }
    }
}

extension JSONWriter {
    mutating func topologyLink(_ link: ServiceTopology.Link) {
        self.field("Source", "proxy-registration")
        self.object("Intention") { writer in
            writer.field("DefaultAllow", link.isAllowedByDefault)
            writer.field("Allowed", link.isAllowed)
            writer.field("HasPermissions", link.hasPermissions)
            writer.field("HasExact", link.isExact)
            writer.field("ExternalSource", "")
        }
        guard let traffic = link.traffic else { return }
        self.object("Traffic") { writer in
            writer.field("Requests", traffic[.requests])
            writer.field("Failures", traffic.sentInVain)
            writer.field("Refusals", traffic[.refused])
            writer.field("Connections", traffic[.connections])
        }
    }
}
