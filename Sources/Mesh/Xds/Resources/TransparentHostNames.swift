import EnvoyMessages
import EnvoyProtocol
import MeshPolicy
import SwiftProtobuf
import Units

// Redirected connections to host names outside of the mesh. The proxy does not know which addresses the caller found for a name.
// So it reads the name from the connection: the server name of TLS, or the host of each HTTP request.

extension ProxySnapshot {
    /// Adds the filters that read the names, and the filter chains for requests.
    /// - Parameter others: the filter chain for connections without a known name.
    /// - Returns: by port, what selects the filter chain of a connection to an unknown address.
    func addHostNames(
        _ redirected: TransparentConnections, others: String, to listener: inout EnvoyListener,
        _ set: inout ResourceSet,
        _ clusters: inout [String]
    ) throws -> [Int: EnvoyMatcher] {
        var matchers: [Int: EnvoyMatcher] = [:]
        let ports = Set(redirected.hosts.keys.map(\.port)).sorted()
        for port in ports {
            let hosts = redirected.hosts.filter { $0.key.port == port }.map { place, destination in
                let chain = self.chainName(destination)
                return NamedHost(
                    name: place.address, upstream: self.upstreams.first { $0.bind == nil && $0.chainName == chain })
            }.sorted { $0.name < $1.name }
            var spoken: [String: EnvoyMatcher.OnMatch] = [:]
            for version in HTTPVersion.allCases where hosts.contains(where: { $0.accepts(version) }) {
                let name = "hosts_\(port)_\(version)"
                let routes = try self.routes(name, to: hosts, version, closesOthers: redirected.closesOthers, &set)
                set.insert(.route, routes)
                clusters += routes.clusters
                var chain = EnvoyFilterChain()
                chain.name = name
                chain.filters = [try self.requests(name, route: name, []) { _ in }]
                listener.filterChains.append(chain)
                spoken[version.rawValue] = try .chain(name)
            }
            var secure: [String: EnvoyMatcher.OnMatch] = [:]
            for host in hosts where host.upstream?.protocol.isHTTP != true {
                secure[host.name] = try .chain(host.upstream?.chainName ?? MeshName.closed)
            }
            let rest = try EnvoyMatcher.OnMatch.chain(others)
            let tls = secure.isEmpty ? rest : .next(try EnvoyMatcher(EnvoyServerNameInput(), secure, others: rest))
            let plain = try EnvoyMatcher(EnvoyApplicationProtocolInput(), spoken, others: rest)
            matchers[port] = try EnvoyMatcher(EnvoyTransportProtocolInput(), ["tls": tls], others: .next(plain))
        }
        if !ports.isEmpty { try listener.inspect(ports: ports) }
        return matchers
    }

    /// A virtual host for each name. Requests for other hosts go on to their original address, or get 404.
    private func routes(
        _ name: String, to hosts: [NamedHost], _ version: HTTPVersion, closesOthers: Bool, _ set: inout ResourceSet
    ) throws -> EncodedResource {
        var configuration = EnvoyRouteConfiguration(name, [])
        let others = configuration.virtualHosts.removeFirst()
        configuration.ignorePortInHostMatching = true
        var clusters: [String] = []
        for host in hosts {
            var virtual = others
            virtual.name = host.name
            virtual.domains = [host.name]
            if let upstream = host.upstream, host.accepts(version) {
                if upstream.protocol.isHTTP {
                    virtual.routes = try upstream.routes()
                } else if let cluster = upstream.connectionCluster {
                    virtual.routes = try EnvoyRoute.all(to: cluster.name, timeout: .zero, idle: .zero)
                }
                clusters += upstream.routedClusters
            }
            configuration.virtualHosts.append(virtual)
        }
        if !closesOthers {
            var cluster = EnvoyCluster.originalDestination("\(MeshName.originalDestination)-\(version)")
            if version == .http2 { try cluster.speak(.http2) }
            set.insert(.cluster, try EncodedResource(cluster.name, cluster))
            clusters.append(cluster.name)
            var virtual = others
            virtual.routes = try EnvoyRoute.all(to: cluster.name, timeout: .zero, idle: .zero)
            for position in virtual.routes.indices { virtual.routes[position].route.clearRetryPolicy() }
            configuration.virtualHosts.append(virtual)
        }
        configuration.retryRefusals(of: self.identity)
        return try EncodedResource(name, configuration, clusters: clusters)
    }
}

/// The raw values are what Envoy's matcher gets from its HTTP inspector.
private enum HTTPVersion: String, CaseIterable {
    case http1 = "'http/1.1'"
    case http2 = "'h2c'"
}

private struct NamedHost {
    var name: String
    /// Nil if several services have the name.
    var upstream: ProxySnapshot.Upstream?

    /// Toward a TCP service, Envoy would turn requests of HTTP/2 into HTTP/1.1.
    func accepts(_ version: HTTPVersion) -> Bool { version == .http1 || self.upstream?.protocol.isHTTP == true }
}

extension EnvoyListener {
    /// How long a client may stay silent before its connection counts as one without a name.
    private static let inspectionTime: Nanoseconds = .seconds(2)

    /// Reads the first bytes of connections to these ports. At other ports, servers that speak first must not be held up.
    fileprivate mutating func inspect(ports: [Int]) throws {
        var http = EnvoyListenerFilter()
        http.name = "envoy.filters.listener.http_inspector"
        http.typedConfig = try Google_Protobuf_Any(encoding: EnvoyHttpInspector())
        for var filter in [try EnvoyListenerFilter.serverNames(), http] {
            filter.filterDisabled.notMatch = .any(of: ports)
            self.listenerFilters.append(filter)
        }
        self.listenerFiltersTimeout = Google_Protobuf_Duration(Self.inspectionTime)
        self.continueOnListenerFiltersTimeout = true
    }
}
