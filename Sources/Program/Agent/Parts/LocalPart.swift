import AgentConfig
import ClusterAPI
import Files
import HealthChecks
import LocalAgent
import Storage
import Units

/// The node's own services and checks. It starts before all ports open, because clients would take services that are not
/// loaded yet for lost ones.
struct LocalPart: NodePart {
    private let agent: LocalAgent
    private let store: LocalStore
    private let disk: SystemGauges

    /// - Parameter hasTakenOver: true if the store has just got the registrations of Consul's agent.
    static func agent(
        _ node: NodeContext, _ store: LocalStore, _ slots: AccessTokenSlots, _ control: ProcessControl,
        hasTakenOver: Bool
    ) throws(AgentFailure) -> LocalAgent {
        var settings: LocalAgentSettings = RunningAgent.localSettings(
            node.configuration, node.role.cluster.identity, try RunningAgent.probeCredentials(node.configuration))
        settings.slots = slots
        settings.logsOutputs = settings.checkUpdateInterval < .seconds(300)
        settings.inheritsStatuses = hasTakenOver
        let catalog: any CatalogReader =
            switch node.role {
            case .server(let server): ServerCatalog(server: server)
            case .agent(let link): AgentCatalog(link: link)
            }
        return LocalAgent(
            settings: settings, cluster: node.role.cluster, catalog: catalog, store: store, process: control,
            logger: node.logger)
    }

    init(_ node: NodeContext, agent: LocalAgent, store: LocalStore) {
        self.agent = agent
        self.store = store
        self.disk = SystemGauges { [directory = node.configuration.dataDirectory] in
            guard let disk = DiskSpace(of: directory) else { return [] }
            return [.gauge("serai.disk.free_bytes", disk.free), .gauge("serai.disk.size_bytes", disk.size)]
        }
    }

    func start() async throws { try await self.agent.start(holdsChecks: true) }

    func prepareReload(to new: AgentConfiguration) throws -> ReloadStep? {
        let credentials: ProbeCredentials? = try RunningAgent.probeCredentials(new)
        return {
            await self.agent.setProbeCredentials(credentials)
            await self.agent.setDiscardsCheckOutput(new.local.discardsCheckOutput)
            await self.agent.setNodeMeta(RunningAgent.nodeMeta(new))
        }
    }

    /// The machine's disk and clock, and how many of its services and checks the catalog lacks.
    func metrics() async -> [Metric] {
        var metrics: [Metric] = [.gauge("serai.sync.pending", await self.agent.outOfSync())]
        metrics += await self.disk.current()
        return metrics + [.gauge("serai.clock.seconds", SystemClock.wallTime() / 1_000_000_000)]
    }

    func stop(_ stage: StopStage) async {
        if stage == .work { await self.agent.stop() }
        if stage == .resources { await self.store.close() }
    }
}

/// Starts the checks, and registers the services and checks of the configuration. It starts after the listeners, because a
/// check may ask this node.
struct ConfiguredServices: NodePart {
    let agent: LocalAgent
    let configuration: AgentConfiguration

    func start() async throws {
        await self.agent.startChecks()
        try await self.agent.setConfigured(
            services: self.configuration.serviceDefinitions, checks: self.configuration.checkDefinitions,
            places: self.configuration.servicePlaces)
    }
}
