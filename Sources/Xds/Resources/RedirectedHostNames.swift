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
        _ redirected: RedirectedConnections, others: String, to listener: inout EnvoyListener, _ set: inout ResourceSet,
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
            for version in HTTPVersion.allCases where hosts.contains(where: { $0.takes(version) }) {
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
            let tls = secure.isEmpty ? rest : .next(EnvoyMatcher(any: .input("ServerNameInput"), secure, others: rest))
            let plain = EnvoyMatcher(any: .input("ApplicationProtocolInput"), spoken, others: rest)
            matchers[port] = EnvoyMatcher(any: .input("TransportProtocolInput"), ["tls": tls], others: .next(plain))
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
            if let upstream = host.upstream, host.takes(version) {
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
    func takes(_ version: HTTPVersion) -> Bool { version == .http1 || self.upstream?.protocol.isHTTP == true }
}

// MARK: - Messages and fields that `Schemas/envoy` does not contain

extension Google_Protobuf_Any {
    /// A message without fields.
    fileprivate static func empty(_ name: String) -> Google_Protobuf_Any {
        var any = Google_Protobuf_Any()
        any.typeURL = "type.googleapis.com/\(name)"
        return any
    }

    fileprivate static func input(_ name: String) -> Google_Protobuf_Any {
        .empty("envoy.extensions.matching.common_inputs.network.v3.\(name)")
    }
}

extension EnvoyListener {
    /// How long a client may stay silent before its connection counts as one without a name.
    private static let inspectionSeconds = 2

    /// Reads the first bytes of connections to these ports. At other ports, servers that speak first must not be held up.
    fileprivate mutating func inspect(ports: [Int]) throws {
        // In a `ListenerFilterChainMatchPredicate`, 1 is `or_match` with at least two rules, 3 is `not_match`, and 5 is
        // `destination_port_range`, whose end is not included.
        let ranges = ports.map { field(5, field(1, $0) + field(2, $0 + 1)) }
        let inspected = ranges.count == 1 ? ranges[0] : field(1, ranges.flatMap { field(1, $0) })
        var http = EnvoyListenerFilter()
        http.name = "envoy.filters.listener.http_inspector"
        http.typedConfig = .empty("envoy.extensions.filters.listener.http_inspector.v3.HttpInspector")
        for var filter in [try EnvoyListenerFilter.serverNames(), http] {
            // `filter_disabled`
            try filter.merge(serializedBytes: field(4, field(3, inspected)))
            self.listenerFilters.append(filter)
        }
        // `listener_filters_timeout` and `continue_on_listener_filters_timeout`
        try self.merge(serializedBytes: field(15, field(1, Self.inspectionSeconds)) + field(17, 1))
    }
}

private func field(_ number: Int, _ value: Int) -> [UInt8] { varint(number << 3) + varint(value) }

private func field(_ number: Int, _ message: [UInt8]) -> [UInt8] {
    varint(number << 3 | 2) + varint(message.count) + message
}

private func varint(_ value: Int) -> [UInt8] {
    value < 0x80 ? [UInt8(value)] : [UInt8(value & 0x7F) | 0x80] + varint(value >> 7)
}
