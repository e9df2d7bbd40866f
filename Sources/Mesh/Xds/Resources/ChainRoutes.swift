import EnvoyMessages
import EnvoyProtocol
import MeshPolicy
import SwiftProtobuf
import Units

extension ProxySnapshot.Upstream {
    /// The routes of a virtual host, in the order in which Envoy tries them.
    func routes() throws -> [EnvoyRoute] {
        let routing = self.effectiveRouting
        let crossing = routing.clustersWithFailover
        return try routing.routes.flatMap { try $0.messages(crossing) }
    }

    /// The clusters that the routes lead to.
    var routedClusters: [String] { self.effectiveRouting.clusters.map(\.name) }

    /// Where connections go. Routes need a protocol whose requests the proxy can read.
    var connectionCluster: MeshCluster? {
        let routing = self.effectiveRouting
        return routing.clusters.first { $0.name == routing.routes.last?.legs.first?.cluster }
    }
}

extension UpstreamRouting {
    /// The clusters that fail over to other targets or zones.
    var clustersWithFailover: Set<String> {
        Set(self.clusters.filter { $0.hasFailover || $0.prefersNearby }.map(\.name))
    }
}

extension UpstreamRouting.Route {
    /// - Parameter crossing: the clusters with failover targets.
    func messages(_ crossing: Set<String>) throws -> [EnvoyRoute] {
        if self.legs.contains(where: { !["", self.prefixRewrite].contains($0.prefixRewrite) }) {
            return try self.messagesByLeg(crossing)
        }
        let match: RouteMatch = self.match.confined(to: self.prefixRewrite)
        let messages: [EnvoyRoute] = try match.rewrites(to: self.prefixRewrite).flatMap {
            try self.messages($0, crossing)
        }
        // A service could read `/public/..%2Fsecret` as a path outside of the folder that the rewrite leads into.
        return self.prefixRewrite.isEmpty ? messages : [EnvoyRoute(refusing: match.withHiddenDots)] + messages
    }

    /// Weighted clusters share one rewrite, so each leg gets its own routes. Envoy draws one number for a request and compares
    /// it with the fraction of each route. So the fractions are running totals: 30%, then 100%.
    private func messagesByLeg(_ crossing: Set<String>) throws -> [EnvoyRoute] {
        let whole: Int = max(1, self.legs.reduce(0) { $0 + $1.weight })
        var total: Int = 0
        var all: [EnvoyRoute] = []
        for leg in self.legs {
            var single: UpstreamRouting.Route = self
            single.legs = [leg]
            if !leg.prefixRewrite.isEmpty { single.prefixRewrite = leg.prefixRewrite }
            total += leg.weight
            for var message in try single.messages(crossing) {
                message.match.runtimeFraction.defaultValue.numerator = UInt32(clamping: total * 1_000_000 / whole)
                message.match.runtimeFraction.defaultValue.denominator = .million
                all.append(message)
            }
        }
        return all
    }

    /// One route for WebSockets and one for all other requests.
    private func messages(_ rewrite: RouteMatch.Rewrite, _ crossing: Set<String>) throws -> [EnvoyRoute] {
        var both = try EnvoyRoute.all(
            to: self.legs.first?.cluster ?? "", timeout: self.requestTimeout, idle: self.idleTimeout)
        for position in both.indices {
            both[position].match.add(rewrite.match)
            both[position].divide(among: self.legs)
            both[position].route.prefixRewrite = rewrite.replacement
            both[position].route.hashPolicy = self.hashPolicies.map(EnvoyRouteAction.HashPolicy.init)
            both[position].route.retryPolicy.add(self.retries)
            if self.legs.contains(where: { crossing.contains($0.cluster) }) {
                try both[position].route.retryPolicy.leaveTarget()
            }
        }
        return both
    }
}

extension EnvoyRoute {
    init(refusing match: RouteMatch) {
        self.init()
        self.match.prefix = "/"
        self.match.add(match)
        self.directResponse.status = 403
    }

    fileprivate mutating func divide(among legs: [UpstreamRouting.Leg]) {
        if legs.count == 1, let leg = legs.first {
            self.requestHeadersToAdd = leg.requestHeaders.options
            self.requestHeadersToRemove = leg.requestHeaders.removed
            self.responseHeadersToAdd = leg.responseHeaders.options
            self.responseHeadersToRemove += leg.responseHeaders.removed
            return
        }
        self.route.weightedClusters.clusters = legs.map { leg in
            var weighted = EnvoyWeightedCluster.ClusterWeight()
            weighted.name = leg.cluster
            weighted.weight = Google_Protobuf_UInt32Value(clamping: leg.weight)
            weighted.requestHeadersToAdd = leg.requestHeaders.options
            weighted.requestHeadersToRemove = leg.requestHeaders.removed
            weighted.responseHeadersToAdd = leg.responseHeaders.options
            weighted.responseHeadersToRemove = leg.responseHeaders.removed
            return weighted
        }
    }
}

// MARK: - Which requests

extension EnvoyRouteMatch {
    /// Adds these tests to those that are there.
    mutating func add(_ match: RouteMatch) {
        switch match.path {
        case nil: break
        case .exact(let path): self.path = path
        case .prefix(let path): self.prefix = path
        case .regex(let expression): self.safeRegex.regex = expression
        }
        // Envoy ignores this for expressions.
        if match.ignoresCase { self.caseSensitive = Google_Protobuf_BoolValue(false) }
        self.headers += match.headers.map(EnvoyHeaderMatcher.init)
        if !match.methods.isEmpty {
            var method = EnvoyHeaderMatcher()
            method.name = ":method"
            method.stringMatch = .regex(match.methods.map(quotedExpression).joined(separator: "|"))
            self.headers.append(method)
        }
        self.queryParameters = match.parameters.map { EnvoyQueryParameterMatcher($0.inQuery) }
    }
}

extension EnvoyHeaderMatcher {
    fileprivate init(_ test: RouteMatch.Test) {
        self.init()
        self.name = test.name
        self.invertMatch = test.isInverted
        if let matcher = EnvoyStringMatcher(test.value) {
            self.stringMatch = matcher
        } else {
            self.presentMatch = true
        }
    }
}

extension EnvoyQueryParameterMatcher {
    /// Tests of parameters can't be inverted, neither in the config entry nor in Envoy.
    fileprivate init(_ test: RouteMatch.Test) {
        self.init()
        self.name = test.name
        if let matcher = EnvoyStringMatcher(test.value) { self.stringMatch = matcher } else { self.presentMatch = true }
    }
}

extension EnvoyStringMatcher {
    /// Nil if the value does not matter.
    fileprivate init?(_ value: RouteMatch.Test.Value) {
        self.init()
        switch value {
        case .present: return nil
        case .exact(let text): self.exact = text
        case .prefix(let text): self.prefix = text
        case .suffix(let text): self.suffix = text
        case .regex(let expression): self.safeRegex.regex = expression
        case .expression(let expression): self.safeRegex.regex = expression.text
        }
    }
}

// MARK: - What happens to them

extension EnvoyRouteAction.HashPolicy {
    fileprivate init(_ policy: LoadBalancer.HashPolicy) {
        self.init()
        self.terminal = policy.isTerminal
        switch policy.source {
        case .header(let name): self.header.headerName = name
        case .cookie(let name, let path, let lifetime):
            self.cookie.name = name
            // Without a path, a browser would keep one cookie for each directory (RFC 6265 §5.1.4).
            self.cookie.path = path.isEmpty && lifetime != nil ? "/" : path
            if let lifetime { self.cookie.ttl = Google_Protobuf_Duration(lifetime) }
        case .queryParameter(let name): self.queryParameter.name = name
        case .sourceAddress: self.connectionProperties.sourceIp = true
        }
    }
}

extension HeaderEdits {
    var options: [EnvoyHeaderValueOption] {
        self.values.map { value in
            var option = EnvoyHeaderValueOption()
            option.header.key = value.name
            option.header.value = value.value
            option.appendAction = value.replaces ? .overwriteIfExistsOrAdd : .appendIfExistsOrAdd
            return option
        }
    }
}
