// The order of routes at one port of an API gateway. It follows the Gateway API's `HTTPRoute.hostnames` and `matches`.

extension [GatewayListener] {
    /// Envoy tries only one virtual host for a request, so each host needs copies of the routes of its wildcards.
    private static var maxInheritedRoutes: Int { 10_000 }

    /// The hosts of listeners that share a port, by name.
    func hosts(of gateway: String, _ routes: [HTTPRoute], _ order: inout RuleOrder, _ problems: inout [String])
        -> [APIGateway.Host]
    {
        var all: [String: [APIGateway.Route]] = [:]
        var byListener: [String: [String: [APIGateway.Route]]] = [:]
        let listeners: [String: GatewayListener] = Dictionary(self.map { ($0.host, $0) }) { first, _ in first }
        let bound: [String: [String: [APIGateway.Route]]] = listeners.mapValues { $0.routesByHost(of: gateway, routes) }
        for listener in self {
            var own: [String: [APIGateway.Route]] = bound[listener.host] ?? [:]
            for host in own.keys.sorted() {
                let nearest: GatewayListener? = ([host] + wildcards(including: host)).compactMap { listeners[$0] }.first
                guard let nearest, nearest.host != listener.host, nearest.demandsToken else { continue }
                own[host] = nil
                if (bound[nearest.host]?[host]?.count ?? 0) >= (bound[listener.host]?[host]?.count ?? 0) { continue }
                problems.append(
                    "\(quote(host)) belongs to the listener \(quote(nearest.name)), which demands a JWT: "
                        + "bind its routes to that one")
            }
            all.merge(own, uniquingKeysWith: +)
            for (host, routes) in own.sorted(by: { $0.key < $1.key }) { own[host] = order.sorted(routes) }
            byListener[listener.host] = own
        }
        // Without a host of its own, a listener's requests would go to a wider one.
        for listener in self where listener.demandsToken && listener.host != "*" && all[listener.host] == nil {
            if wildcards(including: listener.host).contains(where: { all[$0] != nil }) { all[listener.host] = [] }
        }
        var hosts: [APIGateway.Host] = all.sorted { $0.key < $1.key }
            .map { APIGateway.Host(name: $0.key, routes: order.sorted($0.value)) }
        var room: Int = Self.maxInheritedRoutes
        for (place, host) in hosts.enumerated() where !host.routes.contains(where: \.match.takesAll) {
            let wider: [String] = wildcards(including: host.name)
            // Only the most specific listener counts. Another one may demand other tokens, or none.
            // One without routes or a token is passed over, as it is for a host that no route names.
            let nearest: String? = ([host.name] + wider).first {
                listeners[$0]?.demandsToken == true || byListener[$0]?.isEmpty == false
            }
            guard let listener = nearest.flatMap({ byListener[$0] }) else { continue }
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
    /// No wider listener serves the hosts of such a one.
    fileprivate var demandsToken: Bool { self.override != nil || self.default != nil }

    fileprivate func routesByHost(of gateway: String, _ routes: [HTTPRoute]) -> [String: [APIGateway.Route]] {
        var hosts: [String: [APIGateway.Route]] = [:]
        for route in routes where route.parents.includes(self, of: gateway) {
            for host in route.hosts(at: self) { hosts[host, default: []] += route.matches(at: self) }
        }
        return hosts
    }
}

extension HTTPRoute {
    /// In the written order.
    func matches(at listener: GatewayListener?) -> [APIGateway.Route] {
        var all: [APIGateway.Route] = []
        for (place, rule) in self.rules.enumerated() {
            let token: TokenRequirement? = listener?.override ?? rule.token ?? listener?.default
            for (inner, match) in rule.matches.enumerated() {
                let origin = APIGateway.Origin(
                    route: self.name, rule: place, match: rule.matches.count > 1 ? inner : nil,
                    demandsToken: token != nil)
                all.append(APIGateway.Route(match: match, rule: rule, token: token, origin: origin))
            }
        }
        return all
    }
}

extension RouteMatch {
    fileprivate var takesAll: Bool {
        self.takesAllPaths && self.methods.isEmpty && self.headers.isEmpty && self.parameters.isEmpty
    }
}
