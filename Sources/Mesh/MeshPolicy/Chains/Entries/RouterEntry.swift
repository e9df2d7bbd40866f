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

extension EntryFields {
    /// Zero means no timeout, which entries write as a negative duration. Nil means the default.
    func requestTimeout(_ name: String) -> Nanoseconds? {
        self.text(name).hasPrefix("-") ? .zero : self.duration(name)
    }
}
