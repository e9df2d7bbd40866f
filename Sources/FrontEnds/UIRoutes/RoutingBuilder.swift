import AccessPolicy
import MeshPolicy
import Registry
import Units

/// Makes the `Routing` of one name from the rows that a caller may see.
struct RoutingBuilder {
    /// They bound the work and the size of one answer.
    private static let mostLegs = 300
    private static let mostTargets = 100
    private static let mostLeading = 20

    private(set) var routing: Routing
    /// True if the caller may not see some rows.
    private(set) var isReduced = false

    private let name: String
    private let registry: Registry
    private let reader: Caller
    private let datacenter: String
    private let fallback: Intention.Action
    private var chains: DiscoveryChains
    /// The places in `routing.targets`, by service, subset and datacenter.
    private var places: [[String]: Int] = [:]
    private var endpoints: [String: ServiceEndpoints] = [:]
    private var legs = 0

    init(_ name: String, _ registry: Registry, _ reader: Caller, datacenter: String, fallback: Intention.Action) {
        (self.name, self.registry, self.reader) = (name, registry, reader)
        (self.datacenter, self.fallback) = (datacenter, fallback)
        self.routing = Routing(marks: registry.routingMarks(of: name))
        self.chains = DiscoveryChains(registry, ChainView(datacenter: datacenter, trustDomain: ""))
    }

    mutating func build() {
        switch ConfigEntry.Kind(rawValue: self.routing.marks.gateway) {
        case .ingressGateway?: self.addIngressGateway()
        case .apiGateway?: self.addAPIGateway()
        case .terminatingGateway?: self.addTerminatingGateway()
        default: self.addService()
        }
    }

    /// False if the answer is full. It then says so.
    private mutating func hasRoom() -> Bool {
        if self.legs >= Self.mostLegs || self.routing.targets.count >= Self.mostTargets { self.routing.isCut = true }
        return !self.routing.isCut
    }

    private mutating func sees(_ service: String) -> Bool {
        if self.reader.permits(.read(.service, service)) { return true }
        self.isReduced = true
        return false
    }

    // MARK: - Services

    private mutating func addService() {
        defer { self.findLeadingServices() }
        if self.routing.marks.isEmpty { return }
        let speaks = self.registry.serviceSettings(self.name).value.protocol.rawValue
        let routes = self.routes(to: self.name)
        self.routing.listeners = [Routing.Listener(speaks: speaks, routes: routes)]
        if self.routing.isCut { return }
        let own = self.routing.targets.filter {
            $0.datacenter.isEmpty && $0.service.asciiLowercased == self.name.asciiLowercased
        }
        let mesh: [ServiceHealth] = self.endpoints(of: self.name).mesh
        var reached: Set<Int> = []
        for target in own { reached.formUnion(target.group.select(Array(mesh.indices)) { mesh[$0] }) }
        self.routing.unreached = mesh.count - reached.count
        // A subset without a route is mostly the next step of a rollout.
        for group in self.registry.instanceGroups(of: self.name).dropFirst() where self.hasRoom() {
            _ = self.place(of: self.name, group)
        }
    }

    private mutating func findLeadingServices() {
        let own = self.name.asciiLowercased
        let kinds: [ConfigEntry.Kind] = [.serviceRouter, .serviceSplitter, .serviceResolver]
        let names = kinds.flatMap { self.registry.documents($0.rawValue, mentioning: [own]).value.map(\.name) }
        let others = Set(names).subtracting([own]).filter { self.sees($0) }
        if others.count > Self.mostLeading { self.routing.isCut = true }
        for other in others.sorted(by: utf8Precedes).prefix(Self.mostLeading) {
            guard case .success(let chain) = self.chains.chain(of: other).value else { continue }
            if chain.targets.values.contains(where: { $0.peer == nil && $0.service.asciiLowercased == own }) {
                self.routing.ledFrom.append(other)
            }
        }
    }

    /// - Parameter withRouter: false for only the last route, as API gateways and connections take it.
    private mutating func routes(to service: String, withRouter: Bool = true) -> [Routing.Route] {
        guard self.sees(service) else { return [self.route(to: service)] }
        let chain: DiscoveryChain
        do throws(ChainError) { chain = try self.chains.chain(of: service).value.get() } catch {
            self.routing.problems.append(error.text)
            return [Routing.Route()]
        }
        guard case .router(let routes)? = chain.nodes[chain.start] else {
            return [Routing.Route(legs: self.legs(from: chain.start, asked: service, in: chain))]
        }
        var found: [Routing.Route] = []
        for route in routes.suffix(withRouter ? routes.count : 1) where self.hasRoom() {
            let named = route.definition?.service ?? ""
            let legs = self.legs(from: route.next, asked: named.isEmpty ? service : named, in: chain)
            found.append(
                Routing.Route(
                    match: route.definition == nil ? "" : route.match.text, notes: route.action.notes, legs: legs))
        }
        return found
    }

    /// To all instances of the service itself.
    private mutating func route(to service: String) -> Routing.Route {
        self.legs += 1
        return Routing.Route(legs: [Routing.Leg(share: 100, target: self.place(of: service, .all))])
    }

    private mutating func legs(
        from node: DiscoveryChain.NodeName, asked: String, share: Double = 100, in chain: DiscoveryChain
    ) -> [Routing.Leg] {
        switch chain.nodes[node] {
        case .splitter(let splits)?:
            var found: [Routing.Leg] = []
            // Nested splitters are folded, so each split leads to a resolver.
            for split in splits where self.hasRoom() {
                let named = split.definition.service
                found += self.legs(
                    from: split.next, asked: named.isEmpty ? asked : named, share: Double(split.weight) / 100, in: chain
                )
            }
            return found
        case .resolver(let resolver)?:
            guard let target = chain.targets[resolver.target] else { return [] }
            let place = self.place(of: target)
            var failover: [Int] = []
            for spare in resolver.failover.compactMap({ chain.targets[$0] }) where self.hasRoom() {
                let other = self.place(of: spare)
                if other != place, !failover.contains(other) { failover.append(other) }
            }
            self.routing.targets[place].failover = failover
            self.legs += 1
            let isRedirected =
                asked.asciiLowercased != target.service.asciiLowercased
                && self.registry.routingMarks(of: asked).words.contains("redirect")
            return [Routing.Leg(share: share, target: place, redirectedFrom: isRedirected ? asked : "")]
        case .router?, nil: return []
        }
    }

    // MARK: - Targets

    private mutating func place(of target: DiscoveryChain.Target) -> Int {
        var group = InstanceGroup.all
        (group.name, group.filter, group.takesOnlyPassing) = (target.subset, target.filter, target.takesOnlyPassing)
        let isHere = target.datacenter.asciiLowercased == self.datacenter.asciiLowercased
        let place: Int = self.place(of: target.service, group, in: isHere ? "" : target.datacenter)
        if !isHere { self.routing.targets[place].far = target }
        return place
    }

    /// Adds the target unless it is there.
    /// - Parameter datacenter: empty for this one. The instances of others are not listed.
    private mutating func place(of service: String, _ group: InstanceGroup, in datacenter: String = "") -> Int {
        let key = [service.asciiLowercased, group.name, datacenter]
        if let known = self.places[key] { return known }
        var target = Routing.Target(service: service, group: group, datacenter: datacenter)
        if !datacenter.isEmpty {
            target.instances = TargetInstances()
        } else if self.sees(service) {
            target.instances = self.endpoints(of: service).instances(in: group)
            target.isRefused = self.refusesGateway(service)
        }
        self.places[key] = self.routing.targets.count
        self.routing.targets.append(target)
        return self.routing.targets.count - 1
    }

    private mutating func endpoints(of service: String) -> ServiceEndpoints {
        let found = self.endpoints[service.asciiLowercased] ?? ServiceEndpoints(service, self.registry, self.reader)
        self.endpoints[service.asciiLowercased] = found
        self.isReduced = self.isReduced || found.isReduced
        return found
    }

    /// A terminating gateway calls in the name of others.
    private func refusesGateway(_ service: String) -> Bool {
        let kind = ConfigEntry.Kind(rawValue: self.routing.marks.gateway)
        guard kind == .ingressGateway || kind == .apiGateway else { return false }
        let verdict = self.registry.rules(toward: service, fallback: self.fallback).value
            .explain(from: self.name, request: nil)
        if case .permissions? = verdict.intention?.rule { return false }
        return verdict.action != .allow
    }

    // MARK: - Gateways

    /// The entry shows the names that it has. `*` adds only those that the caller may see.
    private mutating func servicesBehindGateway() -> [GatewayService] {
        self.registry.services(behindGateway: self.name).value.filter { !$0.isFromWildcard || self.sees($0.service) }
    }

    private mutating func addIngressGateway() {
        let services = self.servicesBehindGateway()
        for written in self.registry.ingressGateway(self.name).value?.listeners ?? [] where self.hasRoom() {
            var listener = Routing.Listener(
                port: written.port, speaks: written.protocol.rawValue, usesTLS: written.usesTLS)
            for service in services {
                guard case .ingress(written.port, _, let hosts) = service.kind, self.hasRoom() else { continue }
                for var route in self.routes(to: service.service, withRouter: written.protocol.isHTTP) {
                    if written.protocol.isHTTP {
                        route.hosts = hosts.isEmpty ? ["\(service.service).ingress.*"] : hosts
                    }
                    listener.routes.append(route)
                }
            }
            self.routing.listeners.append(listener)
        }
    }

    private mutating func addAPIGateway() {
        self.routing.hidesRoutes = !self.reader.permits(.read(.mesh))
        let gateway = self.routing.hidesRoutes ? nil : self.registry.apiGateway(self.name)
        self.routing.problems += gateway?.problems ?? []
        let written = self.registry.configEntry(.apiGateway, self.name).value?.gatewayListeners ?? []
        for (port, sharing) in Dictionary(grouping: written, by: \.port).sorted(by: { $0.key < $1.key })
        where self.hasRoom() {
            var listener = Routing.Listener(
                port: port, name: sharing.map(\.name).joined(separator: ", "),
                speaks: sharing.contains(where: \.isHTTP) ? "http" : "tcp", usesTLS: sharing.contains(where: \.usesTLS))
            switch gateway?.ports.first(where: { $0.number == port })?.usage {
            case .connections(let service)?: listener.routes = self.routes(to: service, withRouter: false)
            case .requests(let hosts)?:
                for host in hosts {
                    for route in host.routes where self.hasRoom() {
                        listener.routes.append(self.route(route, at: host.name))
                    }
                }
            case nil: break
            }
            self.routing.listeners.append(listener)
        }
    }

    private mutating func route(_ written: APIGateway.Route, at host: String) -> Routing.Route {
        var route = Routing.Route(
            hosts: [host], match: written.match == RouteMatch() ? "" : written.match.text,
            notes: written.rule.action.notes + (written.token == nil ? [] : ["needs a JWT"]))
        let whole = Double(written.rule.legs.reduce(0) { $0 + $1.weight })
        if written.rule.legs.isEmpty { self.legs += 1 }
        for leg in written.rule.legs where self.hasRoom() {
            for var inner in self.routes(to: leg.service, withRouter: false).flatMap(\.legs) {
                inner.share = (inner.share * Double(leg.weight) / whole * 100).rounded() / 100
                route.legs.append(inner)
            }
        }
        return route
    }

    private mutating func addTerminatingGateway() {
        var listener = Routing.Listener()
        for service in self.servicesBehindGateway() {
            guard case .terminating(let tls) = service.kind, self.hasRoom() else { continue }
            var route = self.route(to: service.service)
            route.match = "calls to \(service.service)"
            if !tls.caFile.isEmpty { route.notes.append(tls.certFile.isEmpty ? "with TLS" : "with mutual TLS") }
            if !tls.serverName.isEmpty { route.notes.append("server name \(tls.serverName)") }
            listener.routes.append(route)
        }
        self.routing.listeners = [listener]
    }
}

extension RouteAction {
    /// What it changes, for people.
    fileprivate var notes: [String] {
        var notes: [String] = []
        if !self.prefixRewrite.isEmpty { notes.append("path rewritten to \(self.prefixRewrite)") }
        if let time = self.requestTimeout {
            notes.append(time == .zero ? "no timeout" : "timeout \(GoDuration.format(time))")
        }
        if let count = self.retries.count, count > 0 { notes.append(count == 1 ? "1 retry" : "\(count) retries") }
        return notes
    }
}
