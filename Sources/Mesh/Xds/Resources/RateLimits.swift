import EnvoyMessages
import EnvoyProtocol
import MeshPolicy
import SwiftProtobuf
import Units

extension EnvoyHttpFilter {
    /// The filter that counts requests. The limits are in the routes, so that a new one applies to open connections.
    static func rateLimits() throws -> EnvoyHttpFilter {
        var filter = EnvoyHTTPLocalRateLimit()
        filter.statPrefix = EnvoyHTTPLocalRateLimit.statistics
        return try EnvoyHttpFilter(EnvoyHTTPLocalRateLimit.name, filter)
    }
}

extension EnvoyRouteConfiguration {
    /// Call this when all routes are there.
    mutating func limit(_ limits: RateLimits) throws {
        if let limit = limits.limit { self.typedPerFilterConfig.merge(try limit.settings) { $1 } }
        for host in self.virtualHosts.indices {
            let all = self.virtualHosts[host].routes
            self.virtualHosts[host].routes =
                try limits.routes.flatMap { limited in
                    var match = RouteMatch()
                    match.path = limited.path
                    let settings = try limited.limit.settings
                    return all.map { route in
                        var route = route
                        route.match.add(match)
                        route.typedPerFilterConfig = settings
                        return route
                    }
                } + all
        }
    }
}

extension EnvoyHTTPLocalRateLimit {
    fileprivate static let name = "envoy.filters.http.local_ratelimit"
    fileprivate static let statistics = "rate_limit"
}

extension RateLimits.Limit {
    fileprivate var settings: [String: Google_Protobuf_Any] {
        get throws {
            var always = EnvoyRuntimeFractionalPercent()
            always.defaultValue.numerator = 100
            var filter = EnvoyHTTPLocalRateLimit()
            filter.statPrefix = EnvoyHTTPLocalRateLimit.statistics
            filter.tokenBucket.maxTokens = UInt32(clamping: self.burst)
            filter.tokenBucket.tokensPerFill = Google_Protobuf_UInt32Value(clamping: self.perSecond)
            filter.tokenBucket.fillInterval = Google_Protobuf_Duration(.seconds(1))
            (filter.filterEnabled, filter.filterEnforced) = (always, always)
            return [EnvoyHTTPLocalRateLimit.name: try Google_Protobuf_Any(encoding: filter)]
        }
    }
}
