import EnvoyMessages
import EnvoyProtocol
import MeshPolicy
import SwiftProtobuf
import Units

extension ProxySnapshot {
    func addGateway(_ settings: IngressGateway.Listener, at address: String, to set: inout ResourceSet) throws {
        guard (1...65_535).contains(settings.port) else { return }
        var clusters: [String] = []
        var chains: [EdgeChain] = []
        if settings.protocol.isHTTP {
            // A service with its own certificate has its own routes, so that no client reaches it without that certificate.
            for service in [nil] + settings.services.filter({ $0.certificate != nil }) as [IngressGateway.Service?] {
                let name: String = "\(settings.port)" + (service.map { "_\($0.name)" } ?? "")
                let (route, leadsTo) = try self.gatewayRoute(name, settings, only: service)
                clusters += leadsTo
                set.insert(.route, try EncodedResource(name, route, clusters: leadsTo))
                var chain = try EnvoyFilterChain(settings, service)
                chain.filters = [try self.edgeRequests(route: name)]
                chains.append((chain, try self.edgeRequests(route: name, hops: self.edgeSettings.trustedHops)))
            }
        } else {
            guard let service = settings.services.first, let upstream = self.upstream(service.name),
                let cluster = upstream.connectionCluster
            else { return }
            var chain = try EnvoyFilterChain(settings, nil)
            chain.filters = [try self.connections(MeshName.upstreamStatistics(upstream), to: cluster)]
            (clusters, chains) = ([cluster.name], [(chain, nil)])
        }
        let listener: EnvoyListener = try self.edge(settings.protocol, at: address, settings.port, chains)
        set.insert(.listener, try EncodedResource(listener.name, listener, clusters: clusters))
    }

    func upstream(_ service: String) -> Upstream? { self.upstreams.first { sameName($0.service, service) } }

    /// Creates a virtual host for each service. Envoy refuses the whole configuration if a domain occurs twice, so only
    /// the first service gets it.
    /// - Parameter only: nil for all services without a certificate of their own.
    private func gatewayRoute(
        _ name: String, _ settings: IngressGateway.Listener, only: IngressGateway.Service?
    ) throws -> (EnvoyRouteConfiguration, clusters: [String]) {
        var route = EnvoyRouteConfiguration()
        route.name = name
        route.validateClusters = Google_Protobuf_BoolValue(true)
        // `Host: shop.example.com:8443` means the same host.
        route.ignorePortInHostMatching = true
        var taken: Set<String> = []
        var clusters: [String] = []
        // A service that is named keeps its own settings, even if `*` stands before it.
        let services: [IngressGateway.Service] = only.map { [$0] } ?? settings.services.filter { $0.certificate == nil }
        let apart: Set<String> = Set(settings.services.filter { $0.certificate != nil }.map(\.name.asciiLowercased))
        let named = services.filter { $0.name != Intention.anyone }
        for service in named + services.filter({ $0.name == Intention.anyone }) {
            let targets =
                service.name == Intention.anyone
                ? self.upstreams.filter {
                    $0.protocol == settings.protocol && !apart.contains($0.service.asciiLowercased)
                }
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
                host.routes = try self.redirectsToHTTPS(domains) + upstream.routes()
                host.requestBodyBufferLimit = Google_Protobuf_UInt64Value(ProxyDefaults.body)
                host.change(service.requestHeaders, service.responseHeaders)
                route.virtualHosts.append(host)
                clusters += upstream.routedClusters
            }
        }
        route.retryRefusals(of: self.identity)
        return (route, clusters)
    }
}

extension EnvoyFilterChain {
    /// - Parameter service: one with its own certificate.
    fileprivate init(_ listener: IngressGateway.Listener, _ service: IngressGateway.Service?) throws {
        self.init()
        if let service { self.filterChainMatch.serverNames = service.hosts.map(IngressGateway.name(ofHost:)) }
        guard listener.usesTLS || service != nil else { return }
        let served: ServedCertificate? = service?.certificate ?? listener.certificate
        let leaf: EnvoySdsSecretConfig = served.map { EnvoySdsSecretConfig($0) } ?? EnvoySdsSecretConfig(MeshName.leaf)
        self.transportSocket = try EnvoyTransportSocket(
            EnvoyDownstreamTlsContext(fromOutside: listener.tls, protocol: listener.protocol, leaves: [leaf]))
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
