import EnvoyMessages
import EnvoyProtocol
import MeshPolicy
import SwiftProtobuf
import Units

// API and ingress gateways accept clients from outside the mesh, directly or through a load balancer.

extension ProxySnapshot {
    var edgeSettings: EdgeSettings {
        EdgeSettings(registration: self.registration.config, defaults: self.settings.proxyConfig)
    }

    /// `trusted` replaces the filter of the chain for trusted proxies. It is nil if they get the same.
    typealias EdgeChain = (chain: EnvoyFilterChain, trusted: EnvoyFilter?)

    /// - Parameter chains: all but one have server names.
    func edge(_ protocol: ServiceProtocol, at address: String, _ port: Int, _ chains: [EdgeChain]) throws
        -> EnvoyListener
    {
        var listener = EnvoyListener()
        listener.name = MeshName.listener(`protocol`.rawValue, address, port)
        listener.address = self.listening(address, port)
        listener.trafficDirection = .outbound
        listener.keepAlive()
        listener.perConnectionBufferLimitBytes = Google_Protobuf_UInt32Value(ProxyDefaults.buffer)
        let settings: EdgeSettings = self.edgeSettings
        for (var chain, trusted) in chains
        where !settings.trustedProxies.isEmpty && (trusted != nil || settings.usesProxyProtocol) {
            // The direct source is the peer of the socket, whatever a PROXY header says.
            chain.filterChainMatch.directSourcePrefixRanges = settings.trustedProxies.map { EnvoyCidrRange($0) }
            if let trusted { chain.filters = [trusted] }
            listener.filterChains.append(chain)
        }
        if settings.usesProxyProtocol {
            var filter = EnvoyListenerFilter()
            filter.name = "envoy.filters.listener.proxy_protocol"
            filter.typedConfig = try Google_Protobuf_Any(encoding: EnvoyProxyProtocol())
            listener.listenerFilters = [filter]
            // Other peers could claim any address.
            listener.filterChains.append(try self.closedChain())
        } else {
            listener.filterChains += chains.map(\.chain)
        }
        if chains.count > 1 { listener.listenerFilters.append(try .serverNames()) }
        return listener
    }

    /// Parses requests.
    /// - Parameter hops: the number of trusted proxies that a request has passed. With 0, Envoy replaces `X-Forwarded-Proto`.
    func edgeRequests(route: String, _ filters: [EnvoyHttpFilter] = [], hops: Int = 0) throws -> EnvoyFilter {
        try self.requests("ingress_upstream_\(route)", route: route, filters) { manager in
            manager.normalize(self.settings.mesh.normalization)
            manager.limitEdge()
            // Clients from outside could forge this header, but services trust it. So remove it.
            manager.forwardClientCertDetails = .sanitize
            manager.stripTrailingHostDot = true
            manager.xffNumTrustedHops = UInt32(clamping: hops)
            manager.preserveExternalRequestID = hops > 0
        }
    }

    /// The first routes of each host. They test the client's scheme, so a load balancer that terminates TLS causes no loop.
    func redirectsToHTTPS(_ domains: [String]) -> [EnvoyRoute] {
        guard let port = self.edgeSettings.httpsRedirectPort else { return [] }
        var isPlain = EnvoyHeaderMatcher()
        isPlain.name = "x-forwarded-proto"
        isPlain.stringMatch = .exact("http", ignoringCase: true)
        var route = EnvoyRoute()
        route.match.prefix = "/"
        route.match.headers = [isPlain]
        route.redirect.httpsRedirect = true
        // With 308, clients keep the method and the body.
        route.redirect.responseCode = .permanentRedirect
        var withPort: EnvoyRoute = route
        withPort.redirect.portRedirect = UInt32(clamping: port)
        guard port == 443 else { return [withPort] }
        // Envoy would add `:443` to every address. It is needed only in place of another port.
        var hasPort = EnvoyHeaderMatcher()
        hasPort.name = ":authority"
        hasPort.stringMatch = .regex(".*:[0-9]+")
        withPort.match.headers.append(hasPort)
        // Envoy drops a port only if it is 80, or if the route names the host.
        let named: [EnvoyRoute] = domains.filter { !$0.contains("*") }.map { domain in
            var isHost: EnvoyHeaderMatcher = hasPort
            isHost.stringMatch.prefix = domain + ":"
            isHost.stringMatch.ignoreCase = true
            var own: EnvoyRoute = route
            own.match.headers.append(isHost)
            own.redirect.hostRedirect = domain
            return own
        }
        return named + [withPort, route]
    }
}

extension EnvoyCidrRange {
    init(_ range: AddressRange) {
        self.init()
        self.addressPrefix = range.start
        self.prefixLen = Google_Protobuf_UInt32Value(clamping: range.prefix)
    }
}
