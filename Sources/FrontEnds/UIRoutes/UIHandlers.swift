import APIModel
import AccessPolicy
import CatalogFilters
import ClusterAPI
import Filter
import HTTPAPI
import JSON
import MeshPolicy
import Registry
import Units

/// The routes of `/v1/internal/ui/…` that only read the catalog. Consul's web interface uses them.
enum UIHandlers {
    static func nodes(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let filter = try request.filter(.wholeNode)
        return try await api.read(request, { $0.wholeNodes }) { nodes, mark in
            .json(request, mark: mark, capacity: nodes.count * 1024) { writer in
                writer.array(nodes.map { request.peer.isEmpty ? api.newest($0) : $0 }.filtered(by: filter)) {
                    $0.wholeNode($1, peer: request.peer)
                }
            }
        }
    }

    static func node(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let name = request.restText
        if name.isEmpty { throw APIError(400, "Missing node name") }
        return try await api.read(request, { $0.wholeNode(name) }) { node, mark throws(APIError) in
            guard let node else { return APIResponse(status: 404) }
            return .json(request, mark: mark, capacity: 4096) {
                $0.wholeNode(request.peer.isEmpty ? api.newest(node) : node, peer: request.peer)
            }
        }
    }

    static func services(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let filter = try request.filter(.health)
        let datacenter = api.cluster.identity.datacenter
        return try await api.read(request, { $0.wholeNodes }) { nodes, mark in
            let summaries = ServiceLine.all(filter == nil ? nodes : nodes.map { $0.filtered(by: filter) })
            return .json(request, mark: mark, capacity: summaries.count * 320) { writer in
                writer.array(summaries) { $0.serviceLine($1, datacenter) }
            }
        }
    }

    /// The services behind a gateway, with the addresses that they have there.
    static func gatewayServices(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let gateway = request.restText
        if gateway.isEmpty { throw APIError(400, "Missing gateway name") }
        let datacenter = api.cluster.identity.datacenter
        let domain = "\(datacenter).\(api.settings.domain)"
        let caller = request.caller
        let query: (Registry) throws(APIError) -> Answer<Prefiltered<[ServiceLine]>> = { registry in
            let behind = registry.services(behindGateway: gateway)
            let byName = Dictionary(grouping: behind.value, by: \.service.asciiLowercased)
            var nodes = registry.wholeNodes(of: Set(byName.keys))
            let isReduced = !caller.seesCatalog && nodes.removeHidden(from: caller)
            let lines = ServiceLine.all(nodes).compactMap { $0.behind(byName[$0.name.asciiLowercased] ?? [], domain) }
            return Answer(
                value: Prefiltered(lines, isReduced: isReduced), index: max(behind.index, registry.catalogIndex),
                watch: behind.watch + Registry.catalogWatch)
        }
        return try await api.read(request, query) { lines, mark in
            .json(request, mark: mark, capacity: lines.value.count * 320) { writer in
                writer.array(lines.value) { $0.serviceLine($1, datacenter) }
            }
        }
    }
}

/// The summary of a service's instances.
struct ServiceLine: ProtectedRow {
    var name: String
    var kind = ""
    var tags: Set<String> = []
    var nodes: [String] = []
    var sources: Set<String> = []
    /// In the order of the instances.
    var proxyFor: [String] = []
    private var proxied: Set<String> = []
    var instances = 0
    var checks: [CheckStatus: Int] = [:]
    var isNative = false
    var hasProxy = false
    /// True if a proxy of the service takes all of its connections.
    var isTransparent = false
    /// The service's addresses at the requested gateway. A terminating gateway has none. Nil if no gateway was requested.
    var gatewayAddresses: [String]?

    init(name: String) { self.name = name }

    /// Nil if the gateway does not lead to this service. A service without its own hosts has its name in DNS.
    /// - Parameter own: the gateway's ways to this service.
    fileprivate func behind(_ own: [GatewayService], _ domain: String) -> ServiceLine? {
        if own.isEmpty { return nil }
        var line = self
        line.gatewayAddresses = own.flatMap { service -> [String] in
            guard case .ingress(let port, _, let hosts) = service.kind else { return [] }
            return (hosts.isEmpty ? ["\(service.service).ingress.\(domain)."] : hosts).map { "\($0):\(port)" }
        }
        return line
    }

    func isVisible(to caller: Caller) -> Bool { caller.permits(.read(.service, self.name)) }

    /// In order of the names.
    /// - Parameter only: the names of the wanted services. Nil for all.
    static func all(_ nodes: [WholeNode], only: Set<String>? = nil) -> [ServiceLine] {
        var lines: [String: ServiceLine] = [:]
        /// True for services with a transparent proxy.
        var proxied: [String: Bool] = [:]
        for node in nodes {
            // The checks by their service. Those of the node have the key "".
            let checks = Dictionary(grouping: node.checks, by: \.serviceID)
            for service in node.services {
                // Changes the entry in place. Otherwise each instance would copy all previous ones.
                if only?.contains(service.name) ?? true {
                    lines[service.name, default: ServiceLine(name: service.name)]
                        .add(service, on: node.node.name, (checks[""] ?? []) + (checks[service.id] ?? []))
                }
                if service.kind == "connect-proxy", let proxy = service.proxy {
                    proxied[proxy.destination] = proxied[proxy.destination] == true || proxy.isTransparent
                }
            }
        }
        return lines.values.sorted { utf8Precedes($0.name, $1.name) }.map { line in
            var line = line
            line.hasProxy = proxied[line.name] != nil
            line.isTransparent = proxied[line.name] ?? false
            return line
        }
    }

    private mutating func add(_ service: ServiceInstance, on node: String, _ checks: [HealthCheck]) {
        self.instances += 1
        self.kind = service.kind
        self.isNative = self.isNative || service.isMeshNative
        if self.nodes.last != node { self.nodes.append(node) }
        self.tags.formUnion(service.tags)
        if let source = service.meta["external-source"], !source.isEmpty { self.sources.insert(source) }
        if service.kind == "connect-proxy", let destination = service.proxy?.destination,
            self.proxied.insert(destination).inserted
        {
            self.proxyFor.append(destination)
        }
        for check in checks { self.checks[check.status, default: 0] += 1 }
    }
}

extension ServiceInstance {
    /// The service behind a proxy, and whether the proxy takes all connections of this service.
    var proxy: (destination: String, isTransparent: Bool)? {
        let block = ProxyBlock(stored: self.proxyJSON)
        return block.destinationServiceName.isEmpty ? nil : (block.destinationServiceName, block.mode == "transparent")
    }
}

extension JSONWriter {
    fileprivate mutating func wholeNode(_ whole: WholeNode, peer: String) {
        self.object { writer in
            writer.field("ID", whole.node.shownID)
            writer.field("Node", whole.node.name)
            writer.optionalField("PeerName", peer)
            writer.field("Address", whole.node.address)
            writer.field("TaggedAddresses") { $0.map(whole.node.taggedAddresses) }
            writer.field("Meta") { $0.map(whole.node.meta) }
            writer.array("Services", whole.services) { $0.service($1, noTagsAreNull: true) }
            writer.array("Checks", whole.checks) { $0.check($1, noTagsAreNull: true) }
        }
    }

    mutating func serviceLine(_ line: ServiceLine, _ datacenter: String, _ link: ServiceTopology.Link? = nil) {
        self.object { writer in
            writer.optionalField("Kind", line.kind)
            writer.field("Name", line.name)
            writer.field("Datacenter", datacenter)
            writer.field("Tags") { $0.stringsOrNull(line.tags.sorted(by: utf8Precedes)) }
            writer.field("Nodes", line.nodes)
            writer.field("InstanceCount", line.instances)
            writer.optionalField("ProxyFor", line.proxyFor)
            writer.field("ChecksPassing", line.checks[.passing] ?? 0)
            writer.field("ChecksWarning", line.checks[.warning] ?? 0)
            writer.field("ChecksCritical", line.checks[.critical] ?? 0)
            writer.field("ExternalSources") { $0.stringsOrNull(line.sources.sorted(by: utf8Precedes)) }
            writer.object("GatewayConfig") { $0.optionalField("Addresses", line.gatewayAddresses ?? []) }
            writer.field("TransparentProxy", line.isTransparent)
            writer.field("ConnectNative", line.isNative)
            writer.field("ConnectedWithProxy", line.hasProxy)
            writer.field("ConnectedWithGateway", line.gatewayAddresses != nil)
            if let link { writer.topologyLink(link) }
        }
    }
}
