import Units

/// Where the requests of an API gateway go (`http-route`).
public struct HTTPRoute: Sendable, Equatable {
    public struct Rule: Sendable, Equatable {
        /// At least one.
        public var matches: [RouteMatch]
        /// The header changes of the action are unused: there may be several.
        public var action: RouteAction
        public var requestHeaders: [HeaderChanges]
        public var responseHeaders: [HeaderChanges]
        /// Chance decides, by weight. Without any, the rule's requests are answered with 503.
        public var legs: [Leg]
        /// The token that requests must carry. The listener may demand another one.
        var token: TokenRequirement?
    }

    public struct Leg: Sendable, Equatable {
        public var service: String
        public var weight: Int
        public var requestHeaders: [HeaderChanges]
        public var responseHeaders: [HeaderChanges]
        /// Replaces that of the rule. Empty if it has none.
        public var prefixRewrite: String
        var limits: Definition?
    }

    public var name: String
    var parents: [RouteParent]
    /// Empty for all hosts of the listener.
    var hosts: [String]
    public var rules: [Rule]

    init(_ entry: ConfigEntry) {
        self.name = entry.name
        self.parents = entry.fields.list("Parents").map { RouteParent($0) }
        self.hosts = entry.fields.texts("Hostnames").map { IngressGateway.name(ofHost: $0).asciiLowercased }
        self.rules = entry.fields.list("Rules").map { Rule($0) }
    }

    /// Nil if all rules lead to a service.
    var problem: String? {
        self.rules.firstIndex(where: \.legs.isEmpty).map { "Rules[\($0)] leads to no service: its requests get 503" }
    }

    /// The names that the route takes at a listener. Empty if none fits both.
    func hosts(at listener: GatewayListener) -> [String] {
        if self.hosts.isEmpty { return [listener.host] }
        return self.hosts.compactMap { host in
            if Self.covers(listener.host, host) { return host }
            return Self.covers(host, listener.host) ? listener.host : nil
        }
    }

    /// Whether all names that fit `inner` also fit `outer`.
    private static func covers(_ outer: String, _ inner: String) -> Bool {
        if outer == "*" || outer.utf8.elementsEqual(inner.utf8) { return true }
        return outer.hasPrefix("*.") && inner.hasSuffix(outer.dropFirst())
    }
}

/// Which service gets the connections of an API gateway (`tcp-route`).
struct TCPRoute {
    var name: String
    var parents: [RouteParent]
    var service: String?

    init(_ entry: ConfigEntry) {
        self.name = entry.name
        self.parents = entry.fields.list("Parents").map { RouteParent($0) }
        self.service = entry.fields.list("Services").first?.text("Name")
    }
}

extension [TCPRoute] {
    /// The routes with a service that name one of the listeners. Only the first one gets the connections.
    func bound(to listeners: [GatewayListener], of gateway: String) -> [TCPRoute] {
        self.filter { route in
            route.service != nil && listeners.contains { !$0.isHTTP && route.parents.includes($0, of: gateway) }
        }
    }
}

/// The gateway to which a route belongs, or one of its listeners.
struct RouteParent: Equatable {
    var gateway: String
    /// Empty for all listeners with the route's protocol.
    var listener: String

    fileprivate init(_ fields: EntryFields) {
        self.gateway = fields.text("Name")
        self.listener = fields.text("SectionName")
    }
}

extension [RouteParent] {
    func includes(_ listener: GatewayListener, of gateway: String) -> Bool {
        self.contains { parent in
            ConfigEntry.documentName(parent.gateway) == ConfigEntry.documentName(gateway)
                && (parent.listener.isEmpty || parent.listener == listener.name)
        }
    }
}

// MARK: - Reading

extension EntryFields {
    /// A newer version may check tokens for single services. A rule that demands one must not admit requests without it.
    fileprivate var wantsTokens: Bool { self.list("Services").contains { $0.object("Filters").has("JWT") } }
}

extension HTTPRoute.Rule {
    fileprivate init(_ fields: EntryFields) {
        let filters = fields.object("Filters")
        let matches = fields.list("Matches").map { RouteMatch(ofRoute: $0) }
        var action = RouteAction()
        action.prefixRewrite = filters.object("URLRewrite").text("Path")
        let (retries, limits) = (filters.object("RetryFilter"), filters.object("TimeoutFilter"))
        action.retries.count = retries.integerOrZero("NumRetries")
        action.retries.conditions = retries.texts("RetryOn")
        action.retries.statusCodes = retries.integers("RetryOnStatusCodes")
        action.retries.onConnectFailure = retries.flag("RetryOnConnectFailure")
        action.requestTimeout = limits.requestTimeout("RequestTimeout")
        action.idleTimeout = limits.requestTimeout("IdleTimeout")
        let services = fields.wantsTokens ? [] : fields.list("Services")
        if services.count == 1, let path = services.first?.object("Filters").object("URLRewrite").text("Path"),
            !path.isEmpty
        {
            action.prefixRewrite = path
        }
        self.init(
            matches: matches.isEmpty ? [RouteMatch()] : matches, action: action,
            requestHeaders: filters.list("Headers").map { HeaderChanges($0) },
            responseHeaders: fields.object("ResponseFilters").list("Headers").map { HeaderChanges($0) },
            legs: zip(services, services.weights).filter { $0.1 > 0 }.map { HTTPRoute.Leg($0.0, weight: $0.1) },
            token: TokenRequirement(filters))
    }
}

extension HTTPRoute.Leg {
    fileprivate init(_ fields: EntryFields, weight: Int) {
        self.init(
            service: fields.text("Name"), weight: weight,
            requestHeaders: fields.object("Filters").list("Headers").map { HeaderChanges($0) },
            responseHeaders: fields.object("ResponseFilters").list("Headers").map { HeaderChanges($0) },
            prefixRewrite: fields.object("Filters").object("URLRewrite").text("Path"),
            limits: fields.has("Limits") ? Definition(fields.object("Limits").value) : nil)
    }
}

extension [EntryFields] {
    /// The weights of a rule's services, from 0 to 10,000. Go's clients send 0 for all if none is set.
    var weights: [Int] {
        let written: [Int] = self.map { Swift.min(Swift.max(0, $0.integerOrZero("Weight") ?? 1), 1_000_000) }
        guard let largest = written.max(), largest > 0 else { return written.map { _ in 1 } }
        if largest <= 10_000 { return written }
        return written.map { (weight: Int) -> Int in (weight * 10_000 + largest - 1) / largest }
    }
}

extension RouteMatch {
    fileprivate init(ofRoute fields: EntryFields) {
        self.init()
        let path = fields.object("Path")
        switch path.text("Match") {
        case "exact": self.path = .exact(path.text("Value"))
        case "prefix": self.path = .prefix(path.text("Value"))
        case "regex": self.path = .regex(path.text("Value"))
        default: break
        }
        self.headers = fields.list("Headers").map { Test(ofRoute: $0) }
        self.parameters = fields.list("Query").map { Test(ofRoute: $0) }
        let method = fields.text("Method").uppercased()
        self.methods = method.isEmpty ? [] : [method]
    }
}

extension RouteMatch.Test {
    fileprivate init(ofRoute fields: EntryFields) {
        let text = fields.text("Value")
        let value: Value =
            switch fields.text("Match") {
            case "exact": .exact(text)
            case "prefix": .prefix(text)
            case "suffix": .suffix(text)
            case "regex": .regex(text)
            default: .present
            }
        self.init(name: fields.text("Name"), value: value)
    }
}
