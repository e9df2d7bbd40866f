import EnvoyMetrics
import LocalAgent
import MeshPolicy
import Units

/// Which host names a terminating gateway can't resolve. Only its Envoy knows that, so this follows its metrics.
struct HostLookups: Sendable {
    private struct Cluster {
        var version: String?
        /// False while Envoy's count of addresses may be that of an earlier version.
        var isCounted: Bool
        /// The number of reports since the version has changed.
        var reports: Int = 0
        /// The first of the latest reports that had too few addresses.
        var failsSince: Instant?
    }

    /// A lookup may take this long without a warning.
    private static let timeLimit: Nanoseconds = .seconds(4)
    /// A changed cluster may wait a minute for a silent name server, and the old one serves until then.
    private static let oldReports: Int = 15

    private var clusters: [String: Cluster] = [:]
    private(set) var problems: Set<ProxySnapshot.Problem> = []

    /// Returns the new problems.
    /// - Parameter sent: the gateway's clusters, by name.
    mutating func update(
        _ report: MetricsMessage, _ services: [ExternalService], sent: [String: EncodedResource],
        at now: Instant
    ) -> Set<ProxySnapshot.Problem> {
        let old: HostLookups = self
        self = HostLookups()
        for service in services {
            let (name, version) = (service.cluster.name, sent[service.cluster.name]?.version)
            var cluster: Cluster = old.clusters[name] ?? Cluster(version: version, isCounted: true)
            if cluster.version != version { cluster = Cluster(version: version, isCounted: false) }
            if let found = report.addresses[name] {
                cluster.reports += 1
                // The report of the change may be lost. The first reports also count connections of the earlier version.
                let connects: Bool = cluster.reports > Self.oldReports && report.clusters[name]?[.connections] ?? 0 > 0
                if found.haveChanged || connects { cluster.isCounted = true }
                // Each host has at least one address.
                let hosts: Int = Set(service.hosts.map { "\($0.address):\($0.port)" }).count
                cluster.failsSince = cluster.isCounted && found.count >= hosts ? nil : cluster.failsSince ?? now
            }
            self.clusters[name] = cluster
            if let since = cluster.failsSince, now.since(since) >= Self.timeLimit, let problem = Self.problem(service) {
                self.problems.insert(problem)
            }
        }
        return self.problems.subtracting(old.problems)
    }

    private static func problem(_ service: ExternalService) -> ProxySnapshot.Problem? {
        let names: [String] = Set(service.hosts.filter(\.hasName).map(\.address)).sorted()
        if names.isEmpty { return nil }
        let which: String = (names.count > 1 ? "one or more of " : "") + names.prefix(10).joined(separator: ", ")
        return ProxySnapshot.Problem(
            summary: "a terminating gateway can't resolve a host name", service: service.identity.service,
            reason: "Envoy finds no address for \(which). Check the name, and DNS on the gateway's machine",
            code: .unresolvedHost)
    }
}
