import EnvoyMessages
import EnvoyProtocol
import LocalAgent
import MeshPolicy
import Revocation
import SwiftProtobuf
import Units

/// An extension at one proxy.
struct AppliedExtension {
    let source: EnvoyExtension
    /// The cluster of its target.
    private(set) var cluster: String?
    /// Why it can't be applied at all.
    private(set) var problem: String?
    /// True if a filter that needs HTTP refuses plain connections, which would otherwise be a way around it.
    let closesTCP: Bool

    init(_ source: EnvoyExtension, at proxy: ProxySnapshot) {
        (self.source, self.problem) = (source, source.problem)
        // A script for the whole mesh is not meant for its databases. A registration alone can't make a service one of those.
        let isHTTP: Bool = proxy.spokenProtocol.isHTTP || proxy.settings.protocol.isHTTP
        let isMeant: Bool =
            source.isInbound && proxy.registration.kind == .sidecar && (!source.isShared || isHTTP)
        self.closesTCP = source.kind == .authorization || source.isRequired && isMeant
        switch source.target {
        case nil: break
        case .address(let host, let port):
            // A cluster that changes ends its running calls. So each server has its own.
            let server: String = .init(host.map { ".:".contains($0) ? Character("_") : $0 })
            self.cluster = "local_\(source.id)_\(source.usesGRPC ? "grpc" : "http")_\(server)_\(port)"
        case .upstream(let service):
            let upstream: ProxySnapshot.Upstream? = proxy.upstreams.first {
                sameName($0.service, service) && $0.identity.peer == nil
            }
            let name: String? = upstream?.effectiveRouting.routes.last?.legs.max { $0.weight < $1.weight }?.cluster
            guard let cluster = proxy.clusters.first(where: { $0.name == name }) else {
                self.problem = "its target \(service) is no upstream of the proxy"
                return
            }
            self.cluster = cluster.name
            if source.usesGRPC, cluster.protocol != .grpc, cluster.protocol != .http2 {
                self.problem = "its target \(service) needs the protocol grpc"
            }
        }
    }

    fileprivate var deniesAllConnections: Bool {
        self.problem == nil ? self.source.needsHTTP && self.closesTCP : self.source.failsClosed
    }

    /// The cluster for a target that is no upstream.
    var ownCluster: EncodedResource? {
        get throws {
            guard case .address(let host, let port) = self.source.target, let name = self.cluster else { return nil }
            var cluster: EnvoyCluster = .init()
            (cluster.name, cluster.type, cluster.circuitBreakers) = (name, .static, .unlimited)
            // Its metrics keep their name when the server moves.
            cluster.altStatName = "local_" + self.source.id
            if IPAddress(host) == nil {
                (cluster.type, cluster.dnsLookupFamily, cluster.waitForWarmOnInit) = (.strictDns, .v4Preferred, false)
            }
            cluster.loadAssignment = EnvoyClusterLoadAssignment(
                name, [[MeshInstance(address: host, port: port, weight: 1)]])
            try cluster.speak(self.source.usesGRPC ? .grpc : .http)
            return try EncodedResource(name, cluster)
        }
    }

    /// Adds its filter, and the resource with the settings.
    /// - Parameter first: the first place after the intentions.
    fileprivate func insert<Link: ChainLink>(into filters: inout [Link], from first: Int, _ set: inout ResourceSet)
        throws
    {
        let isHTTP: Bool = Link.self == EnvoyHttpFilter.self
        let settings: EnvoyExtension.Settings? =
            self.source.isFilter ? self.source.settings(isHTTP: isHTTP, cluster: self.cluster ?? "") : nil
        let closes: Bool = self.problem == nil ? self.source.isFilter && self.closesTCP : self.source.failsClosed
        guard settings != nil || closes else { return }
        // It stands in while Envoy lacks or refuses the settings. Empty rules admit nobody, and missing rules everybody.
        var (requests, connections): (EnvoyHTTPRBAC, EnvoyNetworkRBAC) = (.init(), .init())
        connections.statPrefix = "extension"
        if self.source.failsClosed { (requests.rules, connections.rules) = (EnvoyRBAC(), EnvoyRBAC()) }
        let substitute: Google_Protobuf_Any = try isHTTP ? .init(encoding: requests) : .init(encoding: connections)

        var filter: Link = .init()
        let prefix: String = self.source.failsClosed ? MeshName.guardPrefix : MeshName.extensionPrefix
        filter.name = "\(prefix)\(self.source.id):\(isHTTP ? "http" : "tcp")"
        filter.configDiscovery.configSource = .stream
        filter.configDiscovery.defaultConfig = substitute
        filter.configDiscovery.typeUrls = [settings?.typeURL, substitute.typeURL].compactMap { $0 }
        // Chains that share a name must accept the same types.
        if settings == nil { filter.name += ":closed" }
        var resource: EnvoyTypedExtensionConfig = .init()
        (resource.name, resource.typedConfig) = (filter.name, substitute)
        let plain = try EncodedResource(resource.name, resource)
        if let settings, self.problem == nil { resource.typedConfig = Google_Protobuf_Any(settings) }
        let clusters: [String] = self.cluster.map { [$0] } ?? []
        set.insert(.filter, try EncodedResource(resource.name, resource, clusters: clusters))
        set[.filter][resource.name]?.addPlainer(plain)
        set[.filter][resource.name]?.needsValidToken = !self.source.isInbound
        filters.insert(filter, at: max(first, min(self.place(among: filters) ?? .max, filters.count - 1)))
    }

    /// Nil for the last place.
    private func place(among filters: [some ChainLink]) -> Int? {
        let matches: [Int] = filters.indices.filter {
            filters[$0].name != CallerMetadata.filterName && RevocationFilter(name: filters[$0].name) == nil
                && filters[$0].isKind(self.source.neighbor)
        }
        return switch self.source.location {
        case .first: 0
        case .last: nil
        case .beforeFirstMatch: matches.first
        case .beforeLastMatch: matches.last
        case .afterFirstMatch: matches.first.map { $0 + 1 }
        case .afterLastMatch: matches.last.map { $0 + 1 }
        }
    }
}

extension EnvoyFilterChain {
    mutating func addFilters(_ all: [AppliedExtension], _ set: inout ResourceSet) throws {
        if self.name == MeshName.permissive, !self.hasTransportSocket { return }
        var remaining: [AppliedExtension] = all
        try self.changeLast(EnvoyHttpConnectionManager.self) { manager in
            remaining = all.filter(\.source.isNetworkFilter)
            let before: [EnvoyHttpFilter] = manager.httpFilters
            let rules: Int? = before.lastIndex { $0.isKind("envoy.filters.http.rbac") }
            let check: Int? = rules ?? before.lastIndex { $0.isKind("envoy.filters.http.jwt_authn") }
            for one in all where !one.source.isNetworkFilter {
                try one.insert(into: &manager.httpFilters, from: (check ?? -1) + 1, &set)
            }
            // An extension may change the path or the headers. So the intentions must allow the result, too.
            if let rules, manager.httpFilters.count > before.count {
                manager.httpFilters.insert(before[rules], at: manager.httpFilters.count - 1)
            }
        }
        let gate: Int? = self.filters.lastIndex { $0.isKind("envoy.filters.network.rbac") }
        for one in remaining { try one.insert(into: &self.filters, from: (gate ?? -1) + 1, &set) }
        // A filter denies only when the caller sends something. Until then, the caller could read.
        if remaining.contains(where: \.deniesAllConnections) {
            try self.changeLast(EnvoyTcpProxy.self) { $0.cluster = MeshName.closed }
        }
    }

    mutating func addLogs(_ all: [AppliedExtension]) throws {
        var logs: [EnvoyAccessLog] = []
        for one in all where one.source.kind == .accessLog && one.problem == nil {
            guard let settings = one.source.settings(isHTTP: true, cluster: one.cluster ?? "") else { continue }
            var log: EnvoyAccessLog = .init()
            (log.name, log.typedConfig) = ("envoy.access_loggers.open_telemetry", Google_Protobuf_Any(settings))
            logs.append(log)
        }
        if logs.isEmpty { return }
        try self.changeLast(EnvoyHttpConnectionManager.self) { $0.accessLog += logs }
        try self.changeLast(EnvoyTcpProxy.self) { $0.accessLog += logs }
    }

    /// Changes the settings of the last filter, if they have this type.
    mutating func changeLast<Content: Message>(_ type: Content.Type, _ change: (inout Content) throws -> Void)
        throws
    {
        guard let last = self.filters.last, last.typedConfig.isA(type) else { return }
        var content: Content = try Content(serializedBytes: last.typedConfig.value)
        try change(&content)
        self.filters[self.filters.count - 1].typedConfig = try Google_Protobuf_Any(encoding: content)
    }
}

/// A filter for requests or for connections.
private protocol ChainLink {
    init()
    var name: String { get set }
    var typedConfig: Google_Protobuf_Any { get }
    var configDiscovery: EnvoyExtensionConfigSource { get set }
}

extension EnvoyFilter: ChainLink {}
extension EnvoyHttpFilter: ChainLink {}

extension ChainLink {
    /// - Parameter name: Envoy's usual name, such as `envoy.filters.http.rbac`. The type tells it, because Serai has its own names.
    fileprivate func isKind(_ name: String) -> Bool {
        (self.configDiscovery.typeUrls.first ?? self.typedConfig.typeURL)
            .hasPrefix("type.googleapis.com/envoy.extensions.\(name.dropFirst("envoy.".count)).")
    }
}
