/// Which host names a terminating gateway can't resolve. Only its Envoy knows that, so this follows its metrics.
struct HostLookups: Sendable {
    private struct Cluster {
        var hosts: Set<Host>
        /// False while Envoy's count of addresses may be that of earlier hosts.
        var isCounted: Bool
        /// How many reports in a row had too few addresses.
        var failures: Int = 0
    }

    private struct Host: Hashable {
        var address: String
        var port: Int
    }

    /// One report may come before the first lookup has ended.
    private static let failuresMin: Int = 2

    private var clusters: [String: Cluster] = [:]
    private(set) var problems: Set<ProxySnapshot.Problem> = []

    /// Returns the new problems.
    mutating func take(_ report: MetricsMessage, _ services: [OutsideService]) -> Set<ProxySnapshot.Problem> {
        let old: HostLookups = self
        self = HostLookups()
        for service in services {
            let name: String = service.cluster.name
            let hosts: Set<Host> = Set(service.hosts.map { Host(address: $0.address, port: $0.port) })
            var cluster: Cluster = old.clusters[name] ?? Cluster(hosts: hosts, isCounted: true)
            if cluster.hosts != hosts { cluster = Cluster(hosts: hosts, isCounted: false) }
            if let found = report.addresses[name] {
                if found.haveChanged || report.counts[name]?.connections ?? 0 > 0 { cluster.isCounted = true }
                // Each host has at least one address.
                cluster.failures = cluster.isCounted && found.count >= hosts.count ? 0 : cluster.failures + 1
            }
            self.clusters[name] = cluster
            if cluster.failures >= Self.failuresMin, let problem = Self.problem(service) {
                self.problems.insert(problem)
            }
        }
        return self.problems.subtracting(old.problems)
    }

    private static func problem(_ service: OutsideService) -> ProxySnapshot.Problem? {
        let names: [String] = Set(service.hosts.filter(\.hasName).map(\.address)).sorted()
        if names.isEmpty { return nil }
        let which: String = (names.count > 1 ? "one or more of " : "") + names.prefix(10).joined(separator: ", ")
        return ProxySnapshot.Problem(
            summary: "a terminating gateway can't resolve a host name", service: service.identity.service,
            reason: "Envoy finds no address for \(which). Check the name, and DNS on the gateway's machine")
    }
}
