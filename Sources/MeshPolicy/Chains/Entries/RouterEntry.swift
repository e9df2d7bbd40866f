import Units

/// A `service-router`.
struct RouterEntry: Sendable {
    struct Route: Sendable {
        var match: RouteMatch
        var action: RouteAction
        /// Empty for the router's own service.
        var service: String
        var subset: String
        var definition: Definition
    }

    var routes: [Route]

    init(_ fields: EntryFields) {
        self.routes = fields.list("Routes").map { route in
            let destination = route.object("Destination")
            return Route(
                match: RouteMatch(route.object("Match").object("HTTP")), action: RouteAction(destination),
                service: destination.text("Service"), subset: destination.text("ServiceSubset"),
                definition: Definition(route.value))
        }
    }
}

extension RouteMatch {
    fileprivate init(_ fields: EntryFields) {
        self.init()
        if fields.has("PathExact") {
            self.path = .exact(fields.text("PathExact"))
        } else if fields.has("PathPrefix") {
            self.path = .prefix(fields.text("PathPrefix"))
        } else if fields.has("PathRegex") {
            self.path = .regex(fields.text("PathRegex"))
        }
        self.ignoresCase = fields.flag("CaseInsensitive")
        self.headers = fields.list("Header").map { Test($0) }
        self.parameters = fields.list("QueryParam").map { Test($0) }
        self.methods = fields.texts("Methods")
    }
}

extension RouteMatch.Test {
    fileprivate init(_ fields: EntryFields) {
        let value: Value =
            if fields.has("Exact") { .exact(fields.text("Exact")) } else if fields.has("Prefix") {
                .prefix(fields.text("Prefix"))
            } else if fields.has("Suffix") { .suffix(fields.text("Suffix")) } else if fields.has("Regex") {
                .regex(fields.text("Regex"))
            } else { .present }
        self.init(name: fields.text("Name"), value: value, isInverted: fields.flag("Invert"))
    }
}

extension RouteAction {
    fileprivate init(_ fields: EntryFields) {
        self.init()
        self.prefixRewrite = fields.text("PrefixRewrite")
        self.requestTimeout = fields.requestTimeout("RequestTimeout")
        self.idleTimeout = fields.requestTimeout("IdleTimeout")
        self.retries.count = fields.integer("NumRetries")
        self.retries.onConnectFailure = fields.flag("RetryOnConnectFailure")
        self.retries.conditions = fields.texts("RetryOn")
        self.retries.statusCodes = fields.integers("RetryOnStatusCodes")
        self.requestHeaders = HeaderChanges(fields.object("RequestHeaders"))
        self.responseHeaders = HeaderChanges(fields.object("ResponseHeaders"))
    }
}

extension EntryFields {
    /// Zero means no timeout, which entries write as a negative duration. Nil means the default.
    func requestTimeout(_ name: String) -> Nanoseconds? {
        self.text(name).hasPrefix("-") ? .zero : self.duration(name)
    }
}
