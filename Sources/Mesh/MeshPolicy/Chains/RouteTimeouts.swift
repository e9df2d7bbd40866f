import Registry
import Units

/// The longest time limits that routes give to the requests for one service. The service's own proxy must wait as long.
public struct RouteTimeouts: Sendable, Equatable {
    /// For a whole request. Nil if no route sets one, and zero if one sets no limit.
    public private(set) var request: Nanoseconds?
    /// Without data in either direction. Nil and zero have the same meaning.
    public private(set) var idle: Nanoseconds?

    public init() {}

    fileprivate mutating func include(request: Nanoseconds?, idle: Nanoseconds?) {
        func longer(_ left: Nanoseconds?, _ right: Nanoseconds?) -> Nanoseconds? {
            left == .zero || right == .zero ? .zero : [left, right].compactMap { $0 }.max()
        }
        (self.request, self.idle) = (longer(self.request, request), longer(self.idle, idle))
    }
}

extension Registry {
    /// The limits of all `service-router`, `service-resolver` and `http-route` entries, by the services where their requests
    /// end. The names are in lower case. A chain that can't be used is left out, because no caller gets it.
    public func routeTimeouts(_ chains: inout DiscoveryChains) -> [String: RouteTimeouts] {
        var found: [String: RouteTimeouts] = [:]
        func include(_ services: [String], request: Nanoseconds?, idle: Nanoseconds? = nil) {
            for service in services {
                found[service.asciiLowercased, default: RouteTimeouts()].include(request: request, idle: idle)
            }
        }
        for entry in self.configEntries(.serviceRouter).value
        where RouterEntry(entry.fields).routes.contains(where: \.action.hasTimeout) {
            guard case .success(let chain) = chains.chain(of: entry.name).value,
                case .router(let routes)? = chain.nodes[chain.start]
            else { continue }
            for route in routes where route.action.hasTimeout {
                include(
                    chain.services(behind: route.next), request: route.action.requestTimeout,
                    idle: route.action.idleTimeout)
            }
        }
        for entry in self.configEntries(.serviceResolver).value {
            let resolver = ResolverEntry(entry.fields)
            guard let timeout = resolver.requestTimeout, resolver.redirect?.peer == nil else { continue }
            include([entry.name], request: timeout)
            for spare in resolver.failover.values.joined() where !spare.service.isEmpty && spare.peer == nil {
                include([self.endOfRedirects(from: spare.service)], request: timeout)
            }
        }
        for rule in self.configEntries(.httpRoute).value.flatMap({ HTTPRoute($0).rules }) where rule.action.hasTimeout {
            for leg in rule.legs {
                guard case .success(let chain) = chains.chain(of: leg.service).value else { continue }
                include(
                    chain.services(behind: chain.start), request: rule.action.requestTimeout,
                    idle: rule.action.idleTimeout)
            }
        }
        return found
    }

    func endOfRedirects(from start: String) -> String {
        var (service, passed) = (start, Set<String>())
        while passed.insert(service.asciiLowercased).inserted,
            let next = self.configEntry(.serviceResolver, service).value?.fields.object("Redirect"),
            next.has("Service"), next.peer == nil
        {
            service = next.text("Service")
        }
        return service
    }
}

extension RouteAction {
    fileprivate var hasTimeout: Bool { self.requestTimeout != nil || self.idleTimeout != nil }
}

extension DiscoveryChain {
    /// With the failover targets. Of a router, only the last route counts: API gateways follow no other.
    fileprivate func services(behind name: NodeName) -> [String] {
        switch self.nodes[name] {
        case .router(let routes)?: routes.last.map { self.services(behind: $0.next) } ?? []
        case .splitter(let splits)?: splits.flatMap { self.services(behind: $0.next) }
        case .resolver(let resolver)?: ([resolver.target] + resolver.failover).compactMap { self.localService($0) }
        case nil: []
        }
    }

    private func localService(_ id: String) -> String? {
        guard let target = self.targets[id], target.peer == nil else { return nil }
        return target.service
    }
}
