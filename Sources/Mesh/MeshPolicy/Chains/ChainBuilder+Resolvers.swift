import Registry
import Units

extension ChainBuilder {
    /// A service, or a subset of it, in one datacenter. Redirects lead from one place to another.
    struct Location {
        var service: String
        var subset: String
        var datacenter: String

        var id: String {
            let instances = "\(self.service).default.\(self.datacenter)"
            return self.subset.isEmpty ? instances : "\(self.subset).\(instances)"
        }
    }

    /// Follows redirects and default subsets. Returns the id of the target where they end.
    /// - Parameter isSpare: true for a failover target. It gets no node, and its own failover is not followed.
    mutating func resolve(_ start: Location, isSpare: Bool = false) throws(ChainError) -> String {
        var place = start
        var path: [String] = []
        var passed: Set<String> = []
        var redirects = 0
        while true {
            if Place.peer(of: place.datacenter.asciiLowercased) != nil {
                throw ChainError("\(quote(place.datacenter)) is not a datacenter: name a peer with Peer")
            }
            let id = place.id
            try self.count(bytes: id.utf8.count)
            if self.resolvers[id] != nil { return id }
            try self.step()
            try self.meet(place.service)
            path.append(id)
            if !passed.insert(id).inserted {
                throw ChainError("detected circular resolver redirect: [\(path.joined(separator: " -> "))]")
            }
            let entry = self.entries.resolver(of: place.service) ?? ResolverEntry()
            if let redirect = entry.redirect {
                let next = self.overridden(place, redirect)
                if let peer = redirect.peer {
                    return try self.resolve(next.service, at: peer, by: entry, isSpare: isSpare)
                }
                if next.id != id {
                    redirects += 1
                    if self.isStrict, redirects > Limit.redirects {
                        throw ChainError(
                            "discovery chain \(quote(self.service)) has more than \(Limit.redirects) redirects in a row"
                        )
                    }
                    place = next
                    continue
                }
            }
            if place.subset.isEmpty, !entry.defaultSubset.isEmpty {
                place.subset = entry.defaultSubset
                continue
            }
            try self.arrive(at: place, entry, isSpare: isSpare)
            return id
        }
    }

    /// A chain ends at a peer. The local entries of that name are about another service.
    /// - Parameter entry: the resolver that leads there. Its timeouts and load balancer apply.
    mutating func resolve(_ service: String, at peer: String, by entry: ResolverEntry, isSpare: Bool) throws(ChainError)
        -> String
    {
        let place: Location = .init(service: service, subset: "", datacenter: Place.of(peer: peer))
        let name: String = "\(service).default.\(peer).external.\(self.view.trustDomain)"
        try self.step()
        try self.count(bytes: name.utf8.count)
        if self.resolvers[place.id] != nil { return place.id }
        let target: DiscoveryChain.Target = .init(
            id: place.id, service: service, subset: "", datacenter: place.datacenter, filter: "",
            takesOnlyPassing: false, name: name, serverName: name, isExternal: false,
            meshGatewayMode: self.meshGatewayMode(own: nil), connectTimeout: self.connectTimeout(entry),
            localityMode: "")
        self.targets[target.id] = target
        if !isSpare { try self.addResolver(of: target, entry) }
        return target.id
    }

    private mutating func addResolver(of target: DiscoveryChain.Target, _ entry: ResolverEntry) throws(ChainError) {
        try self.count(bytes: entry.loadBalancer?.definition.json.utf8.count ?? 0)
        self.resolvers[target.id] = DiscoveryChain.Resolver(
            isDefault: entry.isDefault, connectTimeout: target.connectTimeout, requestTimeout: entry.requestTimeout,
            loadBalancer: entry.loadBalancer?.value, target: target.id, failover: [],
            loadBalancerDefinition: entry.loadBalancer?.definition)
    }

    /// A different service drops the subset, unless the turn names one.
    private mutating func overridden(_ place: Location, _ change: ResolverEntry.TargetOverride) -> Location {
        var next = place
        let service = change.service.isEmpty ? place.service : self.spelled(change.service)
        if service != place.service { (next.service, next.subset) = (service, "") }
        if !change.subset.isEmpty { next.subset = change.subset }
        if !change.datacenter.isEmpty { next.datacenter = change.datacenter }
        return next
    }

    private mutating func arrive(at place: Location, _ entry: ResolverEntry, isSpare: Bool) throws(ChainError) {
        let subset = entry.subsets[place.subset]
        if !place.subset.isEmpty, subset == nil {
            throw ChainError("service \(quote(place.service)) does not have a subset named \(quote(place.subset))")
        }
        let target = try self.target(place, entry, subset ?? ResolverEntry.Subset())
        try self.count(bytes: target.filter.utf8.count + target.serverName.utf8.count)
        self.targets[target.id] = target
        if isSpare { return }
        // Two services may replace each other, so this one must be known before its failover is followed.
        try self.addResolver(of: target, entry)
        for change in entry.failover[place.subset] ?? entry.failover["*"] ?? [] {
            let spare = self.overridden(place, change)
            try self.count(bytes: target.id.utf8.count)
            let id: String
            if let peer = change.peer {
                id = try self.resolve(spare.service, at: peer, by: entry, isSpare: true)
            } else {
                if spare.id == target.id { continue }
                id = try self.resolve(spare, isSpare: true)
            }
            self.resolvers[target.id]?.failover.append(id)
        }
    }

    // MARK: - Targets

    private mutating func target(
        _ place: Location, _ entry: ResolverEntry, _ subset: ResolverEntry.Subset
    ) throws(ChainError) -> DiscoveryChain.Target {
        let name = "\(place.id).internal.\(self.view.trustDomain)"
        let settings: ChainSettings? = self.entries.settings(of: place.service)
        let external = settings?.externalServerName ?? ""
        if !external.isEmpty { try self.refuseInsideSettings(of: place.service, entry) }
        return DiscoveryChain.Target(
            id: place.id, service: place.service, subset: place.subset, datacenter: place.datacenter,
            filter: subset.filter, takesOnlyPassing: subset.takesOnlyPassing, name: name,
            serverName: external.isEmpty ? name : external, isExternal: !external.isEmpty,
            meshGatewayMode: external.isEmpty ? self.meshGatewayMode(own: settings) : "",
            connectTimeout: self.connectTimeout(entry),
            localityMode: entry.localityMode.isEmpty
                ? self.entries.proxyDefaults()?.localityMode ?? "" : entry.localityMode)
    }

    /// A service outside of the mesh is a single place.
    private func refuseInsideSettings(of service: String, _ entry: ResolverEntry) throws(ChainError) {
        let settings = [
            ("redirects", entry.redirect != nil), ("subsets", !entry.subsets.isEmpty),
            ("failover", !entry.failover.isEmpty),
        ]
        guard let (name, _) = settings.first(where: \.1) else { return }
        throw ChainError(
            "service \(quote(service)) has an external SNI set; cannot define \(name) for external services")
    }

    private mutating func connectTimeout(_ entry: ResolverEntry) -> Nanoseconds {
        let timeout = entry.connectTimeout ?? .seconds(5)
        guard let override = self.view.connectTimeout, override > .zero, override != timeout else { return timeout }
        self.effects["connectTimeout"] = "\(override.rawValue)"
        return override
    }

    private mutating func meshGatewayMode(own settings: ChainSettings?) -> String {
        var mode = settings?.meshGatewayMode ?? ""
        if mode.isEmpty { mode = self.entries.proxyDefaults()?.meshGatewayMode ?? "" }
        guard let override = self.view.meshGatewayMode, !override.isEmpty, override != mode else { return mode }
        self.effects["meshGatewayMode"] = override
        return override
    }
}
