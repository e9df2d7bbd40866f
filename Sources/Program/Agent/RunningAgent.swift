import AccessPolicy
import AgentConfig
import AgentLink
import AllRoutes
import Audit
import Backups
import ClusterAPI
import DNSServer
import Glibc
import HTTPAPI
import HealthChecks
import IdentityProviders
import LocalAgent
import Logging
import MeshRoutes
import NIOCore
import NIOPosix
import OperatorRoutes
import Protocol
import Replica
import Server
import Sockets
import Synchronization
import Transport
import Units

/// A complete server or client agent with its listeners. This class only connects the modules.
public final class RunningAgent: Sendable {
    let configuration: AgentConfiguration
    let role: ProcessControl.Role
    private let facilities: ProcessControl
    let local: LocalAgent
    private let store: LocalStore
    let http: HTTPAPI
    private let mesh: AgentMesh
    private let proxies: AgentProxies
    private let traffic: TrafficReporter
    private let doctor: AgentDoctor
    let access: AgentAccess
    let succession: ConsulSuccession
    /// Nil without an audit file.
    let audit: AuditTrail?
    let listeners: Mutex<Listeners>
    let nameTimes: TimeSamples
    private let watches: Watches
    /// Nil on a client agent.
    private let entries: BootstrapEntries?
    private let backups: BackupScheduler?
    private let reloads: Reloads
    private let automaticReloads: AutomaticReloads
    /// Why the last reload failed. Nil after a good one.
    private let reloadFailure = Mutex<String?>(nil)
    /// That of the last good reload.
    private let reloaded = Mutex<AgentConfiguration?>(nil)
    var latestConfiguration: AgentConfiguration { self.reloaded.withLock { $0 } ?? self.configuration }
    private let readAgain: @Sendable () throws -> AgentConfiguration
    let logger: Logger
    private let departure = Departure()

    struct Listeners {
        var http: [HTTPListener] = []
        var runs: [Task<Void, Never>] = []
        var names: [DNSServer] = []
        var publishing: Task<Void, Never>?
        var telemetry: Task<Void, Never>?
        /// The certificates for HTTPS.
        var tls: ServerTLS?
    }

    /// Starts everything. When this returns, all addresses accept connections. `fatal` must end the process.
    /// - Parameter former: the stopped agent that this one replaces in the same process.
    public static func start(
        _ configuration: AgentConfiguration, after former: RunningAgent? = nil, group: any EventLoopGroup,
        logger: Logger,
        fatal: @escaping @Sendable (String) -> Void, reload: @escaping @Sendable () throws -> AgentConfiguration,
        end: @escaping @Sendable (Ending) -> Void
    ) async throws -> RunningAgent {
        for warning in configuration.warnings { logger.warning("\(warning)") }
        let token = try Self.joinToken(configuration)
        let role: ProcessControl.Role =
            configuration.server
            ? .server(
                try await Server.start(
                    Self.serverSettings(configuration, token, fatal) { end(.restart) }, group: group, logger: logger))
            : .agent(
                try await AgentLink.start(
                    Self.linkSettings(configuration, token, fatal, logger), group: group, logger: logger))
        do {
            let agent = try await RunningAgent(configuration, role, reload: reload, logger: logger, end: end)
            do {
                if let former { agent.access.slots.copy(from: former.access.slots) }
                try await agent.succession.start(configuration, group: group)
                // Clients would take services that are not loaded yet for lost ones.
                try await agent.local.start(holdsChecks: true)
                try await agent.openListeners(group)
                await agent.local.startChecks()
                try await agent.register(configuration)
                agent.access.start(agent.local)
                await agent.mesh.start()
                try await agent.proxies.start { [role = agent.role] in role.credentials }
                agent.traffic.start()
                agent.doctor.start()
                agent.backups?.start()
                agent.watches.set(configuration.watches)
                agent.entries?.write(configuration.configEntries)
            } catch {
                await agent.stop(leaving: false)
                if let refusal = error as? LocalAgentError { throw AgentFailure(refusal.reason) }
                throw error
            }
            agent.sayWhoIsHere()
            agent.automaticReloads.start { [weak agent] in await agent?.reload(isAutomatic: true) }
            ServiceManager.shared.follow(agent.questions(group))
            Task { await ProgramPages.releaseAfterStart() }
            return agent
        } catch {
            await Self.stop(role)
            throw error
        }
    }

    private init(
        _ configuration: AgentConfiguration, _ role: ProcessControl.Role,
        reload: @escaping @Sendable () throws -> AgentConfiguration, logger: Logger,
        end: @escaping @Sendable (Ending) -> Void
    ) async throws {
        let credentials = try Self.probeCredentials(configuration)
        let facilities = ProcessControl(role, configuration)
        let store = try await LocalStore.open(
            directory: configuration.dataDirectory, node: role.cluster.identity.nodeName, logger)
        let succession = try ConsulSuccession(role, configuration, logger: logger)
        self.succession = succession
        let hasTakenOver = try await succession.takeOver(into: store, configuration)
        let catalog: any CatalogReader
        let snapshots: any SnapshotAPI
        let backups: BackupScheduler?
        let debug: any DebugAPI
        let entries: BootstrapEntries?
        let identities: any IdentityProviders
        switch role {
        case .server(let server):
            catalog = ServerCatalog(server: server)
            let scheduler = ServerBackups.scheduler(server, configuration, logger)
            let former: FormerStates = FormerStates(server, in: configuration.dataDirectory)
            snapshots = ServerSnapshots(server: server, scheduler: scheduler, formerStates: former, logger: logger)
            backups = scheduler
            debug = ServerDebug(server: server)
            entries = BootstrapEntries(server: server, logger: logger)
            identities = IdentityVerifier(sealer: server.sealer, logger: logger)
        case .agent(let link):
            catalog = AgentCatalog(link: link)
            (snapshots, backups) = (NoSnapshots(), nil)
            debug = NoDebugAPI()
            entries = nil
            // Servers answer all logins.
            identities = NoIdentityProviders()
        }
        let identity = role.cluster.identity
        let access = try AgentAccess(role, configuration, logger: logger)
        self.access = access
        var localSettings = Self.localSettings(configuration, identity, credentials)
        localSettings.slots = access.slots
        (localSettings.inheritsStatuses, localSettings.hasLostRows) = (hasTakenOver, store.hasLostRows && !hasTakenOver)
        let local = LocalAgent(
            settings: localSettings, cluster: role.cluster,
            catalog: catalog, store: store,
            facilities: facilities, logger: logger)
        let settings = Self.httpSettings(configuration)
        try settings.validate()
        let audit = try await NIOThreadPool.singleton.runIfActive {
            try Self.openAudit(configuration, identity.nodeName, logger)
        }
        self.audit = audit
        if case .server(let server) = role {
            AgentJoining.admit(at: server, configuration, identities: identities, audit: audit, logger: logger)
        }
        let meshParts = MeshParts()
        let mesh = AgentMesh(
            role, local, meshParts, configuration, callers: access.callers, readTimeout: settings.readTimeout,
            logger: logger)
        self.mesh = mesh
        self.doctor = AgentDoctor(
            role, configuration, local: local, mesh: meshParts, callers: access.callers, backups: backups)
        let routes = RouteTable.complete(
            agent: local, snapshot: snapshots, debug: debug,
            process: ThisProcess(dataDirectory: configuration.dataDirectory), identities: identities, mesh: meshParts,
            doctor: self.doctor.gatherer, migration: succession.migration)
        let http = HTTPAPI(
            cluster: role.cluster, routes: routes, settings: settings, callers: access.callers, audit: audit,
            relay: succession.relay, logger: logger)
        let traffic = TrafficReporter(role, configuration, logger)
        meshParts.set(traffic: traffic.store)
        self.traffic = traffic
        self.proxies = AgentProxies(
            configuration, cluster: role.cluster, agent: local, credentials: mesh.manager,
            fallback: settings.intentionFallback, callers: access.callers, audit: audit, tally: traffic.tally,
            mesh: meshParts, logger: logger)
        self.configuration = configuration
        self.role = role
        self.facilities = facilities
        self.local = local
        self.store = store
        self.http = http
        self.listeners = Mutex(Listeners())
        let nameTimes = TimeSamples()
        self.nameTimes = nameTimes
        self.watches = Watches(http: http, logger: logger)
        self.entries = entries
        self.backups = backups
        self.reloads = Reloads()
        self.automaticReloads = AutomaticReloads(configuration.watchedFiles)
        self.readAgain = reload
        self.logger = logger
        facilities.set(
            ProcessControl.Hooks(
                leave: { [departure] () async throws(LocalAgentError) in
                    try await departure.ask(role) { end(.stop(leaving: true)) }
                },
                reload: { [weak self] () async throws(LocalAgentError) in try await self?.readConfigurationAgain() },
                metrics: { [proxies = self.proxies] in
                    await Metrics.collect(role, http, names: nameTimes.summary) + mesh.metrics() + Metrics.of(audit)
                        + traffic.tally.metrics + Metrics.of(local, dataDirectory: configuration.dataDirectory)
                        + proxies.metrics() + Metrics.of(backups)
                },
                outOfSync: { await local.outOfSync() }, callers: access.callers))
    }

    // MARK: - Reload

    private func register(_ configuration: AgentConfiguration) async throws(LocalAgentError) {
        try await self.local.setConfigured(
            services: configuration.serviceDefinitions, checks: configuration.checkDefinitions)
    }

    /// Handles SIGHUP and changed files. If the new configuration has an error, that is logged and the old one stays.
    /// - Parameter isAutomatic: true to log no error that the last reload had too.
    func reload(isAutomatic: Bool = false) async {
        do {
            try await self.readConfigurationAgain()
        } catch {
            let reason = if case .failed(let text) = error { text } else { "\(error)" }
            let isKnown = self.reloadFailure.withLock { last in
                defer { last = reason }
                return last == reason
            }
            if isAutomatic, isKnown || Task.isCancelled { return }
            self.logger.error(
                "the new configuration has an error: the old one stays in use", metadata: ["reason": "\(reason)"])
        }
    }

    private func readConfigurationAgain() async throws(LocalAgentError) {
        let turn = await self.reloads.begin()
        defer { turn.end() }
        ServiceManager.shared.beginReload()
        defer { ServiceManager.shared.endReload() }
        let new: AgentConfiguration
        let names: DNSSettings
        let tls: ServerTLS?
        let xdsTLS: ServerTLS?
        let credentials: ProbeCredentials?
        do {
            let readAgain = self.readAgain
            // This reads configuration and TLS files, so it runs on threads that may block and not on those that serve
            // requests.
            (new, tls, xdsTLS, credentials) = try await NIOThreadPool.singleton.runIfActive {
                let new = try readAgain()
                self.automaticReloads.update(new.watchedFiles)
                let (https, xds) = (try new.https.map { try ServerTLS($0) }, try new.xdsTLS.map { try ServerTLS($0) })
                return (new, https, xds, try Self.probeCredentials(new))
            }
            names = try Self.dnsSettings(new)
        } catch {
            throw .failed("\(error)")
        }
        // The services of the new configuration may need its tokens.
        let undo = self.access.slots.configure(new.accessTokens)
        do {
            try await self.register(new)
        } catch {
            undo()
            throw .failed(error.reason)
        }
        AgentAccess.warn(of: self.access.slots, self.logger)
        AgentLog.level = new.logLevel.level
        for server in self.listeners.withLock({ $0.names }) { server.reload(names) }
        if let tls { self.listeners.withLock({ $0.tls })?.reload(tls) }
        if let xdsTLS { self.proxies.reload(xdsTLS) }
        await self.local.setProbeCredentials(credentials)
        await self.local.setDiscardsCheckOutput(new.local.discardsCheckOutput)
        await self.local.setNodeMeta(Self.nodeMeta(new))
        self.facilities.set(nodeMeta: new.nodeMeta)
        self.watches.set(new.watches)
        self.mesh.apply(reloaded: new)
        self.backups?.reload(new.backups)
        self.reloadFailure.withLock { $0 = nil }
        self.reloaded.withLock { $0 = new }
        for warning in new.warnings { self.logger.warning("\(warning)") }
        for key in self.configuration.keysThatNeedRestart(for: new) {
            self.logger.warning("\(key) was changed: restart the agent to apply this")
        }
        self.logger.info(
            "the configuration was reloaded",
            metadata: [
                "services": "\(new.serviceDefinitions.count)", "checks": "\(new.checkDefinitions.count)",
                "watches": "\(new.watches.count)",
            ])
    }

    // MARK: - Shutdown

    /// Stops everything in order. First the node leaves the cluster, or a server hands over its leadership, while
    /// requests are still served. Then the listeners close, and then the modules behind them.
    public func stop(leaving: Bool) async {
        await self.automaticReloads.stop()
        var outage: ClusterError?
        if case .agent(let link) = self.role {
            outage = await link.prepareToStop(timeLimit: self.departure.isAsked ? .seconds(5) : nil)
        }
        await self.watches.stop()
        self.entries?.stop()
        self.backups?.stop()
        await self.proxies.letGo()
        await self.traffic.stop()
        self.doctor.stop()
        await self.access.stop()
        await self.local.stop()
        if leaving {
            await self.departure.leave(self.role, outage, self.logger)
        } else if case .server(let server) = self.role {
            await server.handOver()
        }
        if case .server(let server) = self.role { await server.dismissAgents() }
        let listeners = self.listeners.withLock { listeners in
            defer { listeners = Listeners() }
            return listeners
        }
        listeners.publishing?.cancel()
        listeners.telemetry?.cancel()
        for names in listeners.names { await names.stop() }
        await Self.drain(listeners.http, within: self.configuration.performance.leaveDrainTime)
        self.succession.stop()
        await Self.stop(self.role)
        // These come last, because their pending requests to the cluster have ended by now. Without a quorum, those
        // requests would otherwise wait until their timeouts.
        await self.proxies.stop()
        await self.mesh.stop()
        for run in listeners.runs { run.cancel() }
        await self.store.close()
        if let audit = self.audit { try? await NIOThreadPool.singleton.runIfActive { audit.close() } }
    }

    private static func drain(_ listeners: [HTTPListener], within time: Nanoseconds) async {
        let over = AsyncStream<Void>.makeStream()
        // This is not a task group, because a listener's shutdown can't be cancelled. A group would wait for a client
        // that does not read its response.
        Task {
            for listener in listeners { try? await listener.shutdown() }
            over.continuation.finish()
        }
        let alarm = Task {
            try? await Task.sleep(nanoseconds: time.rawValue)
            over.continuation.finish()
        }
        for await _ in over.stream {}
        alarm.cancel()
    }

    private static func stop(_ role: ProcessControl.Role) async {
        switch role {
        case .server(let server): await server.stop()
        case .agent(let link): await link.stop()
        }
    }
}
