import MeshPolicy
import Units

// Services outside of the mesh, and the terminating gateways that lead to them.

extension ProxyCore {
    /// The terminating gateways that lead to a service, in lower case.
    func gateways(to service: String) -> Set<String> {
        guard let directory = self.catalog.directory else { return [] }
        let leading = self.policy.gateways.filter { $0.link(to: service, isInMesh: directory.contains(service)) != nil }
        return Set(leading.map(\.name.asciiLowercased))
    }

    /// The services that `*` stands for in the entry of a terminating gateway, in lower case and in order.
    var servicesOutsideOfMesh: [String] {
        let written = self.policy.withDestination.filter { self.catalog.directory?.contains($0) != true }
        return written.union(self.catalog.overview?.outside ?? []).sorted()
    }

    // MARK: - Grants

    /// The ids of the connected ones, in order.
    var terminatingGateways: [String] {
        self.proxies.filter { $0.value.registration.kind == .terminatingGateway && !$0.value.isInboundOnly }.keys
            .sorted()
    }

    mutating func checkAllGrants() {
        for id in self.terminatingGateways { self.direct(.checkGrants(proxy: id)) }
    }

    /// The check for one stream. Nil for other proxies than terminating gateways.
    public func grantCheck(for registration: ProxyRegistration, after last: Grant? = nil) -> GrantCheck? {
        guard registration.kind == .terminatingGateway else { return nil }
        guard let gateway = self.policy.gateway(of: registration) else {
            return GrantCheck(nil, areAll: self.policy.registry != nil, after: last)
        }
        let named = Set(gateway.links.filter { !$0.isWildcard }.map(\.service.asciiLowercased))
        let others: [String] = gateway.hasWildcard ? self.servicesOutsideOfMesh.filter { !named.contains($0) } : []
        // The services that the entry names come first, because the check has a limit.
        return GrantCheck(
            named.sorted() + others, areAll: !gateway.hasWildcard || self.catalog.overview != nil, after: last)
    }

    /// Begins a new round of checks for all streams of a terminating gateway.
    public mutating func grantChecks(of id: String) -> (round: Int, checks: [(stream: UInt64, check: GrantCheck)]) {
        self.proxies[id]?.grantRound += 1
        guard let proxy = self.proxies[id] else { return (0, []) }
        let checks: [(stream: UInt64, check: GrantCheck)] = proxy.streams.compactMap { stream in
            self.grantCheck(for: proxy.registration, after: proxy.grants[stream]).map { (stream, $0) }
        }
        return (proxy.grantRound, checks)
    }

    /// - Parameter grants: the results of a round, by stream.
    public mutating func granted(_ grants: [UInt64: Grant], round: Int, at id: String) -> [ProxyDirective] {
        guard let proxy = self.proxies[id], proxy.grantRound == round else { return [] }
        for stream in proxy.streams {
            if let grant = grants[stream] { self.setGrant(grant, of: stream, at: id) }
        }
        return self.finish()
    }

    /// - Parameter grant: nil for a stream that has ended, and for the streams of other proxies.
    mutating func setGrant(_ grant: Grant?, of stream: UInt64, at id: String) {
        guard let proxy = self.proxies[id], proxy.grants[stream] != grant else { return }
        self.log(
            grant?.problems.subtracting(proxy.grants.values.flatMap(\.problems)) ?? [],
            ["gateway": proxy.registration.service])
        self.proxies[id]?.grants[stream] = grant
        self.work.outdated.insert(id)
    }
}

extension ProxyCore.Proxy {
    /// The services that all streams of a terminating gateway may represent.
    var permitted: Set<String> {
        self.grants.values.reduce(self.grants.values.first?.permitted ?? []) { $0.intersection($1.permitted) }
    }
}
