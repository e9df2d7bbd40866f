import EnvoyProtocol
import MeshPolicy
import SwiftProtobuf
import Units

extension ProxySnapshot {
    func addGateway(_ settings: IngressGateway.Listener, at address: String, to set: inout ResourceSet) throws {
        guard (1...65_535).contains(settings.port) else { return }
        var chain = EnvoyFilterChain()
        if settings.usesTLS {
            chain.transportSocket = try EnvoyTransportSocket(
                EnvoyDownstreamTlsContext(fromOutside: settings.tls, protocol: settings.protocol))
        }
        let clusters: [String]
        var trusted: EnvoyFilter?
        if settings.protocol.isHTTP {
            let name = "\(settings.port)"
            let (route, leadsTo) = try self.gatewayRoute(name, settings)
            clusters = leadsTo
            set.insert(.route, try EncodedResource(name, route, clusters: clusters))
            chain.filters = [try self.edgeRequests(route: name)]
            trusted = try self.edgeRequests(route: name, hops: self.edgeSettings.trustedHops)
        } else {
            guard let service = settings.services.first, let upstream = self.upstream(service.name),
                let cluster = upstream.connectionCluster
            else { return }
            clusters = [cluster.name]
            chain.filters = [try self.connections(MeshName.upstreamStatistics(upstream), to: cluster)]
        }
        let listener: EnvoyListener = try self.edge(
            settings.protocol, at: address, settings.port, chain, trusted: trusted)
        set.insert(.listener, try EncodedResource(listener.name, listener, clusters: clusters))
    }

    func upstream(_ service: String) -> Upstream? { self.upstreams.first { sameName($0.service, service) } }

    /// Creates a virtual host for each service. Envoy refuses the whole configuration if a domain occurs twice, so only
    /// the first service gets it.
    private func gatewayRoute(
        _ name: String, _ settings: IngressGateway.Listener
    ) throws -> (EnvoyRouteConfiguration, clusters: [String]) {
        var route = EnvoyRouteConfiguration()
        route.name = name
        route.validateClusters = Google_Protobuf_BoolValue(true)
        // `Host: shop.example.com:8443` means the same host.
        route.ignorePortInHostMatching = true
        let redirects: [EnvoyRoute] = self.redirectsToHTTPS
        var taken: Set<String> = []
        var clusters: [String] = []
        // A service that is named keeps its own settings, even if `*` stands before it.
        let named = settings.services.filter { $0.name != Intention.anyone }
        for service in named + settings.services.filter({ $0.name == Intention.anyone }) {
            let targets =
                service.name == Intention.anyone
                ? self.upstreams.filter { $0.protocol == settings.protocol }
                : [self.upstream(service.name)].compactMap { $0 }
            for upstream in targets {
                let hosts =
                    service.hosts.isEmpty
                    ? ["\(upstream.service).ingress.*"] : service.hosts.map(IngressGateway.name(ofHost:))
                let domains = hosts.filter { taken.insert($0.lowercased()).inserted }
                if domains.isEmpty { continue }
                var host = EnvoyVirtualHost()
                host.name = upstream.service
                host.domains = domains
                host.routes = try redirects + upstream.routes()
                host.requestBodyBufferLimit = Google_Protobuf_UInt64Value(ProxyDefaults.body)
                host.change(service.requestHeaders, service.responseHeaders)
                route.virtualHosts.append(host)
                clusters += upstream.routedClusters
            }
        }
        return (route, clusters)
    }
}

extension EnvoyVirtualHost {
    fileprivate mutating func change(_ request: IngressGateway.HeaderChanges, _ response: IngressGateway.HeaderChanges)
    {
        let (request, response) = (HeaderEdits([request]), HeaderEdits([response]))
        self.requestHeadersToAdd = request.options
        self.requestHeadersToRemove = request.removed
        self.responseHeadersToAdd = response.options
        self.responseHeadersToRemove = response.removed
    }
}
