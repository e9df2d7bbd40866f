import AgentConfig
import ClusterAPI
import Federation
import LocalAgent
import MeshCA
import Migration
import Registry
import Server
import Units

extension Server: FederationPorts {}

/// Keeps a server's links to other datacenters.
struct DatacenterPart: NodePart, SharingPorts {
    private let links: DatacenterLinks
    private let authority: MeshAuthorityService?
    private let migration: ServerMigration?
    private var formerStates: FormerStates
    private let task = BackgroundTask()

    init(_ features: ServerFeatures, _ node: NodeContext, mesh: AgentMesh, migration: ServerMigration?) {
        (self.links, self.authority, self.migration) = (features.links, mesh.authority, migration)
        self.formerStates = FormerStates(features.server, in: node.configuration.dataDirectory)
        self.formerStates.occasion = .replacement
    }

    func isMigrating(_ state: Registry) -> Bool { ServerMigration.isUnderWay(in: state) }

    func primaryOfConsul(_ state: Registry) -> String? { ServerMigration.primaryOfConsul(in: state) }

    var stallOfMirror: String? { self.migration?.stall }

    func isAuthorityInUse(_ state: Registry) -> Bool { self.authority?.isInUse(state) ?? false }

    func keepState() async throws(ClusterError) -> String {
        try await self.formerStates.demandRoom()
        let path: String = try await self.formerStates.keepPresent()
        do { try await self.formerStates.removeOld(besides: path) } catch {
            throw .refused(.failed, "the older files beside \(path) can't be removed: \(error)")
        }
        return path
    }

    func start() {
        self.task.start {
            async let _: Void = self.links.keepCopy(self)
            await self.links.run()
        }
    }

    /// Requests use the links as long as the server serves.
    func stop(_ stage: StopStage) {
        if stage == .work { self.task.cancel() }
        if stage == .resources { self.links.close() }
    }

    private var copyMetrics: [Metric] {
        guard let copy = self.links.copyStatus else { return [] }
        return [
            Metric(kind: .gauge, name: "serai.datacenter.copy.current", value: copy.state == .current ? 1 : 0),
            Metric(kind: .gauge, name: "serai.datacenter.copy.held", value: copy.state == .held ? 1 : 0),
            copy.ageMs.map { Metric(kind: .gauge, name: "serai.datacenter.copy.age_ms", value: Double($0)) },
        ].compactMap { $0 }
    }

    func metrics() -> [Metric] {
        self.copyMetrics
            + self.links.farStatuses.flatMap { status in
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
