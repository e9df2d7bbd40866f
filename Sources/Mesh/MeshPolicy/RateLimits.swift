/// How many requests an instance of a service takes. Its proxy answers the others with 429.
public struct RateLimits: Sendable, Equatable {
    public struct Limit: Sendable, Equatable {
        public var perSecond: Int
        /// The largest number at the same time.
        public var burst: Int
    }

    /// Requests with a limit of their own.
    public struct Route: Sendable, Equatable {
        public var path: RouteMatch.Path
        public var limit: Limit
    }

    /// For all requests without a route. Nil for no limit.
    public var limit: Limit?
    /// The first match counts.
    public var routes: [Route] = []

    public init() {}

    public var isEmpty: Bool { self.limit == nil && self.routes.isEmpty }
}

extension RateLimits {
    init(_ fields: EntryFields) {
        self.limit = Limit(fields)
        self.routes = fields.list("Routes").compactMap { route in
            let path: RouteMatch.Path =
                if route.has("PathExact") { .exact(route.text("PathExact")) } else if route.has("PathPrefix") {
                    .prefix(route.text("PathPrefix"))
                } else { .regex(route.text("PathRegex")) }
            return Limit(route).map { Route(path: path, limit: $0) }
        }
    }
}

extension RateLimits.Limit {
    fileprivate init?(_ fields: EntryFields) {
        guard let rate = fields.integer("RequestsPerSecond"), rate > 0 else { return nil }
        self.init(perSecond: rate, burst: max(rate, fields.integer("RequestsMaxBurst") ?? 0))
    }
}
