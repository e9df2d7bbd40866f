import ClusterAPI
import Federation
import LocalAgent
import Server

extension Server: FederationPorts {}

/// Keeps a server's links to other datacenters.
struct DatacenterPart: NodePart {
    private let links: DatacenterLinks
    private let task = BackgroundTask()

    init(_ links: DatacenterLinks) { self.links = links }

    func start() { self.task.start { await self.links.run() } }

    /// Requests use the links as long as the server serves.
    func stop(_ stage: StopStage) {
        if stage == .work { self.task.cancel() }
        if stage == .resources { self.links.close() }
    }

    func metrics() -> [Metric] {
        self.links.farStatuses.flatMap { status in
            let values: [(name: String, value: Double?)] = [
                ("serai.datacenter.up", status.state == .active ? 1 : 0),
                ("serai.datacenter.round_trip_ms", status.roundTripMs),
            ]
            return values.compactMap { name, value -> Metric? in
                var metric: Metric? = value.map { Metric(kind: .gauge, name: name, value: $0) }
                metric?.labels = [Metric.Label("remote", status.name)]
                return metric
            }
        }
    }
}
