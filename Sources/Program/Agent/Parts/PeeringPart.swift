import ClusterAPI
import LocalAgent
import Peering
import Units

/// Keeps a server's peerings.
struct PeeringPart: NodePart {
    private let peerings: Peerings
    private let task = BackgroundTask()

    init(_ peerings: Peerings) { self.peerings = peerings }

    func start() { self.task.start { await self.peerings.run() } }

    /// Requests read the imported rows as long as the server serves.
    func stop(_ stage: StopStage) async {
        if stage == .work { self.task.cancel() }
        if stage == .resources { await self.peerings.close() }
    }

    func metrics() -> [Metric] {
        self.peerings.statuses.filter { $0.state != .pending }.flatMap { status in
            let values: [(name: String, value: Double?)] = [
                ("serai.peering.healthy", status.state == .active ? 1 : 0),
                ("serai.peering.imported_services", Double(status.imported.count)),
                ("serai.peering.exported_services", Double(status.exported.count)),
                ("serai.peering.age_ms", status.sinceHeartbeat.map { Double($0.rawValue / 1_000_000) }),
            ]
            return values.compactMap { name, value -> Metric? in
                var metric: Metric? = value.map { Metric(kind: .gauge, name: name, value: $0) }
                metric?.labels = [Metric.Label("peer_name", status.name)]
                return metric
            }
        }
    }
}
