import EnvoyMessages
import EnvoyProtocol
import GatewayGuards
import MeshPolicy
import SwiftProtobuf
import Units

extension ProxySnapshot {
    /// Adds what clients find at one port of an API gateway.
    func addPort(_ port: APIGateway.Port, at address: String, to set: inout ResourceSet) throws {
        var chain = EnvoyFilterChain()
        let spoken: ServiceProtocol
        let clusters: [String]
        var trusted: EnvoyFilter?
        switch port.usage {
        case .requests(let hosts):
            spoken = .http
            let name = "\(port.number)"
            let (route, leadsTo) = try self.route(name, hosts)
            set.insert(.route, try EncodedResource(name, route, clusters: leadsTo))
            if leadsTo.contains(MeshName.nowhere) { set.insert(.cluster, try .nowhere()) }
            clusters = leadsTo
            let filters: [EnvoyHttpFilter] = try self.tokenFilters(port.tokens, route: name, &set)
            chain.filters = [try self.edgeRequests(route: name, filters)]
            trusted = try self.edgeRequests(route: name, filters, hops: self.edgeSettings.trustedHops)
        case .connections(let service):
            spoken = .tcp
            guard let upstream = self.upstream(service), let cluster = upstream.connectionCluster else { return }
            clusters = [cluster.name]
            chain.filters = [try self.connections(MeshName.upstreamStatistics(upstream), to: cluster)]
        }
        let certificates: [EnvoySdsSecretConfig] =
            port.certificates.map { EnvoySdsSecretConfig(MeshName.certificate($0)) }
            + port.servedCertificates.map { EnvoySdsSecretConfig($0) }
        if !certificates.isEmpty {
            chain.transportSocket = try EnvoyTransportSocket(
                EnvoyDownstreamTlsContext(fromOutside: port.tls, protocol: spoken, leaves: certificates))
        }
        let listener: EnvoyListener = try self.edge(spoken, at: address, port.number, [(chain, trusted)])
        set.insert(.listener, try EncodedResource(listener.name, listener, clusters: clusters))
    }

    private func route(
        _ name: String, _ hosts: [APIGateway.Host]
    ) throws -> (EnvoyRouteConfiguration, clusters: [String]) {
        var route = EnvoyRouteConfiguration()
        route.name = name
        route.validateClusters = Google_Protobuf_BoolValue(true)
        route.ignorePortInHostMatching = true
        var clusters: Set<String> = []
        let crossing: Set<String> = self.clustersWithFailover
        let services: [String: [ServiceIdentity]] = Dictionary(
            self.upstreams.flatMap(\.effectiveRouting.clusters).map { ($0.name, $0.identities) }, uniquingKeysWith: +)
        route.virtualHosts = try hosts.map { settings in
            var host = EnvoyVirtualHost()
            host.name = settings.name
            host.domains = [settings.name]
            host.requestBodyBufferLimit = Google_Protobuf_UInt64Value(ProxyDefaults.body)
            host.routes = self.redirectsToHTTPS(host.domains)
            let all: [APIGateway.Route] = settings.routes + settings.inherited
            let routes: [UpstreamRouting.Route] = all.map { self.route($0) }
            if !all.allSatisfy(\.match.takesAllPaths) { host.routes.append(EnvoyRoute(refusing: .hiddenDots)) }
            // Several clusters share instances, such as that of a subset and that of its service.
            let reached: [[ServiceIdentity]] = routes.map { $0.legs.flatMap { services[$0.cluster] ?? [] } }
            let later: [Set<TokenRequirement?>] = TokenRequirement.rivals(of: all.map(\.token), leadingTo: reached)
            let guarded: [Int] = all.indices.filter { all[$0].token != nil }
            for (number, (written, route)) in zip(all, routes).enumerated() {
                let rivals: Set<TokenRequirement?> = later[number]
                for other in route.rewrites == [""] ? [] : guarded where all[other].token != written.token {
                    guard reached[other].contains(where: reached[number].contains) else { continue }
                    host.routes += routes[other].match
                        .reached(through: route.match, rewrites: route.rewrites, own: routes[other].rewrites)
                        .map(EnvoyRoute.init(refusing:))
                }
                clusters.formUnion(route.legs.map(\.cluster))
                var messages = try route.messages(crossing)
                if let token = written.token {
                    let settings = try self.tokenSettings(token, route: name)
                    for place in messages.indices { messages[place].typedPerFilterConfig = settings }
                }
                // The service may read a path as one of another rule, which demands another token.
                if rivals.contains(where: { $0 != nil }) {
                    host.routes += route.match.unclear.map(EnvoyRoute.init(refusing:))
                }
                host.routes += messages
                guard written.token != nil, !rivals.isEmpty else { continue }
                let spelled: [RouteMatch] = route.match.takesAllPaths ? [] : [route.match.inAnySpelling]
                host.routes += (spelled + route.match.withQueryInAnySpelling).map(EnvoyRoute.init(refusing:))
            }
            return host
        }
        route.retryRefusals(of: self.identity)
        return (route, clusters.sorted())
    }

    private var clustersWithFailover: Set<String> {
        Set(self.upstreams.flatMap(\.effectiveRouting.clustersWithFailover))
    }

    /// A route of the gateway, followed by the splits and resolvers of its services. Their own routers are left out, because
    /// only one router can decide. No rule is left out, because a later one would get its requests. So a service whose protocol
    /// is `tcp` gets them, too: its sidecar passes the bytes on.
    private func route(_ written: APIGateway.Route) -> UpstreamRouting.Route {
        let rule = written.rule
        var legs: [UpstreamRouting.Leg] = []
        var inner: [UpstreamRouting.Route] = []
        for leg in rule.legs {
            guard let upstream = self.upstream(leg.service),
                let last = upstream.effectiveRouting.routes.last
            else { continue }
            inner.append(last)
            // Weights count within their service.
            let whole = max(1, last.legs.reduce(0) { $0 + $1.weight })
            for part in last.legs {
                legs.append(
                    UpstreamRouting.Leg(
                        cluster: part.cluster, weight: leg.weight * 10_000 * part.weight / whole,
                        requestHeaders: HeaderEdits(rule.requestHeaders + leg.requestHeaders)
                            .followed(by: part.requestHeaders),
                        responseHeaders: part.responseHeaders
                            .followed(by: HeaderEdits(leg.responseHeaders + rule.responseHeaders)),
                        prefixRewrite: leg.prefixRewrite))
            }
        }
        var route = UpstreamRouting.Route(legs: legs.isEmpty ? [UpstreamRouting.Leg(cluster: MeshName.nowhere)] : legs)
        route.match = written.match
        route.prefixRewrite = rule.action.prefixRewrite
        route.retries = rule.action.retries
        route.hashPolicies = inner.lazy.map(\.hashPolicies).first { !$0.isEmpty } ?? []
        route.requestTimeout =
            rule.action.requestTimeout ?? longest(inner.map(\.requestTimeout), ProxyDefaults.requestTimeout)
        route.idleTimeout = rule.action.idleTimeout ?? longest(inner.map(\.idleTimeout), ProxyDefaults.idleTimeout)
        return route
    }
}

extension UpstreamRouting.Route {
    /// Those of its legs. Empty stands for none.
    fileprivate var rewrites: [String] {
        Set(self.legs.map { $0.prefixRewrite.isEmpty ? self.prefixRewrite : $0.prefixRewrite }).sorted()
    }
}

extension EncodedResource {
    /// A cluster without instances. Its requests are answered with 503.
    fileprivate static func nowhere() throws -> EncodedResource {
        var cluster = EnvoyCluster()
        cluster.name = MeshName.nowhere
        cluster.type = .static
        cluster.loadAssignment = EnvoyClusterLoadAssignment(cluster.name, [])
        return try EncodedResource(cluster.name, cluster)
    }

    /// A certificate in files on the gateway's machine. Envoy reads them again when one is replaced.
    static func certificate(_ reference: CertificateReference, _ chain: String, _ key: String) throws -> EncodedResource
    {
        var secret = EnvoySecret()
        secret.name = MeshName.certificate(reference)
        secret.tlsCertificate.certificateChain.filename = chain
        secret.tlsCertificate.privateKey.filename = key
        secret.tlsCertificate.watchedDirectory.path = chain.lastIndex(of: "/").map { String(chain[..<$0]) } ?? "."
        var resource = try EncodedResource(secret.name, secret)
        resource.namesFiles = true
        return resource
    }
}
