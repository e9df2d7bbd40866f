// The order of routes at one port of an API gateway. It follows the Gateway API's `HTTPRoute.hostnames` and `matches`.

extension [GatewayListener] {
    /// Envoy tries only one virtual host for a request, so each host needs copies of the routes of its wildcards.
    private static var maxInheritedRoutes: Int { 10_000 }

    /// The hosts of listeners that share a port, by name.
    func hosts(of gateway: String, _ routes: [HTTPRoute], _ problems: inout [String]) -> [APIGateway.Host] {
        var all: [String: [APIGateway.Route]] = [:]
        var byListener: [String: [String: [APIGateway.Route]]] = [:]
        for listener in self {
            let own: [String: [APIGateway.Route]] = listener.routesByHost(of: gateway, routes)
            all.merge(own, uniquingKeysWith: +)
            byListener[listener.host] = own.mapValues(\.mostExactFirst)
        }
        var hosts: [APIGateway.Host] = all.sorted { $0.key < $1.key }
            .map { APIGateway.Host(name: $0.key, routes: $0.value.mostExactFirst) }
        var room: Int = Self.maxInheritedRoutes
        for (place, host) in hosts.enumerated() where !host.routes.contains(where: \.match.takesAll) {
            let wider: [String] = wildcards(including: host.name)
            // Only the most specific listener counts. Another one may demand other tokens, or none.
            guard let listener = ([host.name] + wider).compactMap({ byListener[$0] }).first else { continue }
            let inherited: [APIGateway.Route] = wider.flatMap { listener[$0] ?? [] }
            room -= inherited.count
            guard room >= 0 else {
                problems.append(
                    "\(quote(host.name)) and later hosts lack the routes of their wildcards: one port can have "
                        + "\(Self.maxInheritedRoutes) such copies. Give these hosts a rule without Matches")
                break
            }
            hosts[place].inherited = inherited
        }
        return hosts
    }
}

/// The most specific first: `a.shop.test` has `*.shop.test`, `*.test` and `*`.
private func wildcards(including host: String) -> [String] {
    let suffixes: [String] = host.indices.filter { host[$0] == "." }.map { "*" + host[$0...] }
    return (suffixes + ["*"]).filter { $0 != host }
}

extension GatewayListener {
    fileprivate func routesByHost(of gateway: String, _ routes: [HTTPRoute]) -> [String: [APIGateway.Route]] {
        var hosts: [String: [APIGateway.Route]] = [:]
        for route in routes where route.parents.includes(self, of: gateway) {
            for host in route.hosts(at: self) {
                hosts[host, default: []] += route.rules.flatMap { rule in
                    let token: TokenRequirement? = self.override ?? rule.token ?? self.default
                    return rule.matches.map { APIGateway.Route(match: $0, rule: rule, token: token) }
                }
            }
        }
        return hosts
    }
}

extension [APIGateway.Route] {
    /// Exact paths come first, then the longest prefixes, then expressions. Among equal paths, the match with more tests wins,
    /// and then the one that was written first.
    fileprivate var mostExactFirst: [APIGateway.Route] {
        self.enumerated().sorted { left, right in
            let (first, second): ([Int], [Int]) = (left.element.match.exactness, right.element.match.exactness)
            return first == second ? left.offset < right.offset : second.lexicographicallyPrecedes(first)
        }.map(\.element)
    }
}

extension RouteMatch {
    fileprivate var takesAll: Bool {
        (self.path ?? .prefix("/")) == .prefix("/") && self.methods.isEmpty && self.headers.isEmpty
            && self.parameters.isEmpty
    }

    fileprivate var exactness: [Int] {
        let path: [Int] =
            switch self.path {
            case .exact(let text): [3, text.utf8.count]
            case .prefix(let text): [2, text.utf8.count]
            case .regex(let text): [1, text.utf8.count]
            case nil: [2, 0]
            }
        return path + [self.methods.isEmpty ? 0 : 1, self.headers.count, self.parameters.count]
    }
}
