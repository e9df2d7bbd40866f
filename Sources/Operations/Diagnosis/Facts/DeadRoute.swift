import APIModel
import AccessPolicy
import JSON
import MeshPolicy
import Registry
import Units

/// A way through the mesh on which calls fail, because there is nothing at its end.
public struct DeadRoute: Sendable, Equatable, Codable {
    /// The service that is called, or the route of a gateway.
    public var name: String
    public var text: String
    /// The kind of the config entry of this name that decides the way. Nil if there is none.
    public var entry: String?
    /// The services that the text tells of. None for the route of a gateway.
    public var services: [String]

    public init(name: String, text: String, entry: String?, services: [String]) {
        self.name = name
        self.text = text
        self.entry = entry
        self.services = services
    }

    func isVisible(to caller: Caller) -> Bool {
        self.services.isEmpty
            ? caller.permits(.read(.mesh)) : self.services.allSatisfy { caller.permits(.read(.service, $0)) }
    }

    /// - Parameter far: judges a target in another datacenter or at a peer. It is asked only if no earlier target is healthy.
    public static func all(
        in registry: Registry, datacenter: String, far: @escaping (DiscoveryChain.Target) -> TargetHealth
    ) -> [DeadRoute] {
        var search: Search = .init(registry, datacenter: datacenter, far: far)
        let callers: [String: String] = search.callers
        let routed: [String] = Search.kinds.flatMap { registry.documents($0.rawValue).value.map(\.name) }
        let names: [String] = Set(routed).union(callers.keys).sorted()
        return names.flatMap { search.deadEnds(of: $0, caller: callers[$0]) } + search.unboundRoutes
    }
}

private struct Search {
    static let kinds: [ConfigEntry.Kind] = [.serviceRouter, .serviceSplitter, .serviceResolver]
    /// After this many sidecars, only one sidecar of each service is parsed. They differ in their upstreams only during
    /// a rollout.
    private static let sidecarsMax: Int = 2_000

    private let registry: Registry
    private let datacenter: String
    private let far: (DiscoveryChain.Target) -> TargetHealth
    private var chains: DiscoveryChains

    init(_ registry: Registry, datacenter: String, far: @escaping (DiscoveryChain.Target) -> TargetHealth) {
        self.far = far
        self.registry = registry
        self.datacenter = datacenter
        self.chains = DiscoveryChains(registry, ChainView(datacenter: datacenter, trustDomain: "consul"))
    }

    /// One caller of each service that a sidecar or a gateway names, by the service's name in lower case.
    var callers: [String: String] {
        var callers: [String: String] = [:]
        var sidecars: Set<String> = []
        var parsed: Int = 0
        self.registry.forEachSidecar { sidecar in
            guard sidecars.insert(sidecar.name).inserted || parsed < Self.sidecarsMax else { return }
            parsed += 1
            let block: ProxyBlock = .init(stored: sidecar.proxyJSON)
            for upstream in block.upstreams where !upstream.isPreparedQuery && upstream.destinationPeer.isEmpty {
                guard ["", self.datacenter].contains(upstream.datacenter) else { continue }
                callers[upstream.destinationName.asciiLowercased] = block.destinationServiceName
            }
        }
        for gateway in self.gateways(.ingressGateway) {
            for behind in self.registry.services(behindIngressGateway: gateway, among: []) {
                callers[behind.service.asciiLowercased] = gateway
            }
        }
        for gateway in self.gateways(.apiGateway) {
            for service in self.registry.apiGateway(gateway)?.services ?? [] {
                callers[service.asciiLowercased] = gateway
            }
        }
        return callers.filter { !$0.key.isEmpty && $0.key != Intention.anyone }
    }

    /// Linked datacenters share their entries, so an entry alone does not say that its service belongs here.
    private func belongsHere(_ service: String) -> Bool {
        !self.registry.hasLinksDocument || !self.registry.instances(ofService: service).value.isEmpty
    }

    private func gateways(_ kind: ConfigEntry.Kind) -> [String] {
        self.registry.documents(kind.rawValue).value.map(\.name).filter(self.belongsHere)
    }

    /// The routes of API gateways whose status says that they don't work.
    var unboundRoutes: [DeadRoute] {
        let routes: [ConfigEntry] = [.httpRoute, .tcpRoute].flatMap { self.registry.configEntries($0).value }
        return self.registry.withStatus(routes).compactMap { route in
            let status: JSONValue? = (try? JSONValue.parse(route.shown()))?.fields["Status"]
            let conditions: [[String: JSONValue]] = status?.fields["Conditions"]?.elements.map(\.fields) ?? []
            return conditions.first { $0["Status"]?.text == "False" }.map {
                DeadRoute(
                    name: route.name, text: "\(route.kind.rawValue) \(route.name): \($0["Message"]?.text ?? "")",
                    entry: route.kind.rawValue, services: [])
            }
        }
    }

    mutating func deadEnds(of service: String, caller: String?) -> [DeadRoute] {
        let kinds: [ConfigEntry.Kind] = Self.kinds.filter { self.registry.configEntry($0, service).value != nil }
        guard caller != nil || self.belongsHere(service) else { return [] }
        // Entries are checked when they are written, so each chain can be built.
        guard case .success(let chain) = self.chains.chain(of: service).value else { return [] }
        let isRegistered: Bool = !self.registry.instances(ofService: service).value.isEmpty
        return self.resolvers(of: chain, from: chain.start, takesRest: isRegistered).compactMap { resolver, isSplit in
            guard let target = chain.targets[resolver.target] else { return nil }
            let targets: [DiscoveryChain.Target] = [target] + resolver.failover.compactMap { chain.targets[$0] }
            if targets.contains(where: { self.health(of: $0, needsMesh: caller != nil) != .unhealthy }) { return nil }
            let isItself: Bool = target.service.asciiLowercased == service
            // Settings may be written before their service is deployed.
            if case .resolver = chain.start, isItself, !isRegistered, caller == nil { return nil }
            let end: String = target.subset.isEmpty ? target.service : "subset \(target.subset) of \(target.service)"
            let calls: String = "calls \(caller.map { "from \($0) " } ?? "")to \(service)"
            let text: String =
                isItself && target.subset.isEmpty
                ? "\(calls) find no healthy instance in the mesh"
                : "\(calls) go to \(end), which has no healthy instance in the mesh"
            let entry: ConfigEntry.Kind? = isSplit && kinds.contains(.serviceSplitter) ? .serviceSplitter : kinds.first
            return DeadRoute(
                name: service, text: text, entry: entry?.rawValue,
                services: [service, target.service, caller ?? service])
        }
    }

    private static func endsAtItself(_ name: DiscoveryChain.NodeName, in chain: DiscoveryChain) -> Bool {
        guard case .resolver(let resolver) = chain.nodes[name] else { return false }
        return chain.targets[resolver.target]?.service.asciiLowercased == chain.service.asciiLowercased
    }

    /// The resolvers that get some calls, each once, and whether a split leads to it.
    /// - Parameter takesRest: false to skip the route that a router has for all other requests, unless it is split or redirected.
    ///   A name that only exists for its router has no instances for it.
    private func resolvers(
        of chain: DiscoveryChain, from name: DiscoveryChain.NodeName, takesRest: Bool, isSplit: Bool = false
    ) -> [(resolver: DiscoveryChain.Resolver, isSplit: Bool)] {
        let next: [DiscoveryChain.NodeName]
        var isSplit: Bool = isSplit
        switch chain.nodes[name] {
        case .resolver(let resolver): return [(resolver, isSplit)]
        case .router(let routes):
            next = routes.filter { takesRest || $0.definition != nil || !Self.endsAtItself($0.next, in: chain) }
                .map(\.next)
        case .splitter(let splits): (next, isSplit) = (splits.filter { $0.weight > 0 }.map(\.next), true)
        case nil: next = []
        }
        var targets: Set<String> = []
        return next.flatMap { self.resolvers(of: chain, from: $0, takesRest: takesRest, isSplit: isSplit) }
            .filter { targets.insert($0.resolver.target).inserted }
    }

    /// - Parameter needsMesh: false if nobody is known to call the target. Then its sidecars may be still to come.
    private func health(of target: DiscoveryChain.Target, needsMesh: Bool) -> TargetHealth {
        if target.isExternal { return .unknown }
        guard target.datacenter.asciiLowercased == self.datacenter.asciiLowercased else { return self.far(target) }
        var rows: TargetRows = .init(endpoints: self.registry.meshEndpoints(of: target.service).value)
        let isOutside: Bool = !needsMesh && rows.endpoints.isEmpty
        if isOutside || rows.hasTerminatingGateway {
            rows.plain = self.registry.health(ofService: target.service).value
            rows.hasDestination = self.registry.serviceSettings(target.service).value.destination != nil
        }
        return TargetHealth(hasInstance: isOutside ? rows.hasPlainInstance(of: target) : rows.hasInstance(of: target))
    }
}
