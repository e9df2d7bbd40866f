import AccessPolicy
import AgentConfig
import AllRoutes
import Audit
import ClusterAPI
import Federation
import HTTPAPI
import LocalAgent
import NIOPosix
import OperatorRoutes
import Xds

/// Puts a node together. Nothing runs yet, and no port is open.
struct NodeAssembly: Sendable {
    /// The parts start in this order, and stop in the opposite one.
    let parts: [any NodePart]
    let slots: AccessTokenSlots
    let local: LocalAgent

    init(_ node: NodeContext, requests: NodeRequests) async throws {
        let (role, configuration): (NodeRole, AgentConfiguration) = (node.role, node.configuration)
        let store: LocalStore = try await LocalStore.open(
            directory: configuration.dataDirectory, node: role.cluster.identity.nodeName, node.logger)
        try await NIOThreadPool.singleton.runIfActive { try configuration.recordDrill() }
        let succession: ConsulSuccession = try ConsulSuccession(node)
        // This may replace the stored tokens, so it comes before they are read.
        let hasTakenOver: Bool = try await succession.takeOver(into: store)
        let access: AgentAccess = try AgentAccess(node, migration: succession.migration)
        let callers: any CallerDirectory = access.callers
        let control: ProcessControl = .init(node, callers: callers, requests: requests)
        let local: LocalAgent = try LocalPart.agent(node, store, access.slots, control, hasTakenOver: hasTakenOver)
        let settings: HTTPAPISettings = RunningAgent.httpSettings(configuration)
        try settings.validate()
        let audit: AuditTrail? = try await AuditPart.open(node)
        let server: ServerFeatures? = role.server.map { ServerFeatures($0, node, fallback: settings.intentionFallback) }
        let certificates: AgentMesh = .init(
            node, local, callers: callers, links: server?.links, readTimeout: settings.readTimeout)
        let listeners: ListenerCertificates = .init(node, mesh: certificates)
        let calls: CallReporter = .init(node, keeper: server?.calls)
        let proxies: AgentProxies = .init(
            node, agent: local, credentials: certificates.manager, fallback: settings.intentionFallback,
            callers: callers,
            audit: audit, tally: calls.tally, certificates: listeners)
        let mesh: NodeMesh = .init(certificates: certificates, sidecars: proxies, reporter: calls)
        let doctor: AgentDoctor = .init(
            node, local: local, mesh: mesh, callers: callers, backups: server?.backups, migration: succession.migration)
        let readiness: NodeReadiness = .init(node)
        let routes: RouteTable = .complete(
            agent: local, snapshot: server?.snapshots ?? NoSnapshots(), debug: server?.debug ?? NoDebugAPI(),
            process: ThisProcess(dataDirectory: configuration.dataDirectory, readiness: readiness),
            identities: server?.identities ?? NoIdentityProviders(), mesh: mesh, doctor: doctor.gatherer,
            migration: succession.migration)
        let http: HTTPAPI = .init(
            cluster: role.cluster, routes: routes, settings: settings, callers: callers, audit: audit,
            relay: succession.relay, datacenters: server?.links, accounts: node.accounts, logger: node.logger)
        await proxies.xds.executeQueries { await http.respond(to: $0) }
        let names: DNSListeners = try DNSListeners(node, local: local, access: access, audit: audit)
        let kubernetes: KubernetesPart? = try KubernetesPart(node, agent: local, xds: proxies.xds, callers: callers)
        let parts: [(any NodePart)?] = [
            audit.map(AuditPart.init),
            control,
            Metrics(node, http: http),
            succession,
            LocalPart(node, agent: local, store: store),
            server.map { PeerPort(node, $0, callers: callers, audit: audit, http: http, names: names.forAgents) },
            server.map { DatacenterPart($0, node, mesh: certificates, migration: succession.migration) },
            server.map { PeeringPart($0.peerings) },
            certificates,
            listeners,
            names,
            HTTPListeners(node, http: http, inherited: succession.sockets, certificates: listeners),
            Job(until: .serving) { await PublishedAuthority.write(role, node.logger) },
            StatsdPart(node) { await local.metrics() + http.metrics },
            AnswerSweeper(http: http, names: names).job,
            ConfiguredServices(agent: local, configuration: configuration),
            Job { await RemovalWatcher(agent: local).run(as: role) },
            access,
            access.uses.map { AccessUseReporter(node, $0, agent: local, callers: callers) },
            calls,
            kubernetes,
            proxies,
            Job(doctor.work),
            server?.backups,
            server.map { features in Job { await features.eraser.run() } },
            Watches(node, http: http),
            server.map { BootstrapPart(writer: $0.entries, entries: configuration.configEntries) },
            readiness,
        ]
        self.parts = parts.compactMap { $0 }
        self.slots = access.slots
        self.local = local
    }
}
