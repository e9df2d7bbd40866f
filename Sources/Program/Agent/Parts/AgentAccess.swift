import AgentConfig
import AgentLink
import Authentication
import ClusterAPI
import Diagnosis
import Logging
import Migration
import Registry
import Server
import Units

/// Access control in this process: who the callers are, and the tokens of this node.
struct AgentAccess: NodePart {
    let callers: any CallerDirectory
    let slots: AccessTokenSlots
    /// Nil if the use of rights is not recorded.
    let uses: AccessUses?
    /// Nil on a server.
    private let storage: (file: StoredRightsFile, callers: AgentCallers)?
    private let writing: BackgroundTask = .init()
    private let working: BackgroundTask = .init()
    private let work: @Sendable () async -> Void

    init(_ node: NodeContext, migration: ServerMigration?) throws(AgentFailure) {
        let (configuration, logger): (AgentConfiguration, Logger) = (node.configuration, node.logger)
        let slots = try Self.slots(configuration, logger)
        self.slots = slots
        let uses: AccessUses? = configuration.access.recordsUses ? AccessUseReporter.storedUses(node) : nil
        self.uses = uses
        switch node.role {
        case .server where !configuration.access.isEnabled:
            self.callers = NoAccessControl(uses: uses)
            self.storage = nil
            self.work = {}
        case .server(let server):
            let callers: ServerCallers = .init(
                cluster: server, settings: configuration.access, slots: slots, uses: uses,
                firstSecret: configuration.initialManagementToken, clock: { SystemClock.wallTime() },
                awaitCopy: { secret in
                    // Without the primary, the last copy decides.
                    if server.primaryDatacenter != nil, let links = server.datacenters, await links.catchUp() == nil {
                        return false
                    }
                    return await migration?.awaitCopy(ofToken: secret) ?? true
                })
            self.callers = callers
            self.storage = nil
            let secret = configuration.initialManagementToken
            self.work = {
                await withTaskGroup(of: Void.self) { group in
                    if !secret.isEmpty { group.addTask { await Self.keepFirstToken(secret, server, logger) } }
                    await LoginWatcher(server: server, callers: callers, logger: logger).run()
                }
            }
        case .agent(let link):
            let file = StoredRightsFile(configuration, logger)
            let callers = AgentCallers(
                forwarder: link, node: link.identity.nodeName, settings: configuration.access, slots: slots,
                uses: uses, stored: file.read(),
                servers: AccessModeFile.follow(link, configuration, logger),
                clock: { SystemClock.wallTime() })
            link.observe { callers.handle($0) }
            link.observeRights { callers.noteChange(at: $0) }
            self.callers = callers
            self.storage = (file, callers)
            self.work = { await callers.follow { ["", slots.current.dns.exposed] } }
        }
    }

    /// The leader checks once in each history whether the configured token must be created. Runs until cancelled.
    private static func keepFirstToken(_ secret: Secret, _ server: Server, _ logger: Logger) async {
        var checked: UInt64?
        while !Task.isCancelled {
            if server.isLeader, let registry = server.currentView?.registry, registry.restoreIndex != checked {
                do throws(ClusterError) {
                    try await Self.createFirstToken(secret, in: registry, server, logger)
                    checked = registry.restoreIndex
                } catch {
                    logger.warning(
                        "the initial management token can't be created yet", metadata: ["reason": "\(error)"])
                }
            }
            do {
                if !server.isLeader, server.currentView?.knownLeader == true {
                    try await EverySecond.shared.next()
                } else {
                    try await Task.sleep(nanoseconds: checked == nil ? 50_000_000 : 500_000_000)
                }
            } catch {
                return
            }
        }
    }

    private static func createFirstToken(
        _ secret: Secret, in registry: Registry, _ server: Server, _ logger: Logger
    ) async throws(ClusterError) {
        guard server.primaryDatacenter == nil,
            AccessBootstrap.needsInitialToken(secret.exposed, in: registry, server.tokenSecrets)
        else { return }
        let accessor: String = NodeID(random: .random(in: .min ... .max)).uuid
        _ = try await AccessBootstrap(server).run(
            accessor: accessor, secret: secret.exposed, description: "Initial Management Token",
            reset: AccessBootstrap.resetIndex(in: registry), at: SystemClock.wallTime())
        logger.notice("the initial management token was created", metadata: ["accessor": "\(accessor)"])
    }

    private static func slots(
        _ configuration: AgentConfiguration, _ logger: Logger
    ) throws(AgentFailure) -> AccessTokenSlots {
        guard configuration.keepsTokens else {
            return AccessTokenSlots(configuration.accessTokens)
        }
        let file = AccessTokenFile(in: configuration.dataDirectory)
        do {
            let stored = try file.read(configured: configuration.accessTokens) { error in
                logger.warning(
                    "acl-tokens.json can't be updated. Restart when it can be written, before you change tokens in the configuration",
                    metadata: ["error": "\(error)"])
            }
            let slots = AccessTokenSlots(configuration.accessTokens, stored: stored, save: { try file.write($0) })
            Self.warn(of: slots, logger)
            return slots
        } catch is DecodingError {
            throw AgentFailure(
                "\(file.path) is damaged. Move it aside, and set its tokens again with serai acl set-agent-token:\n  "
                    + Words.setAside([file.path]))
        } catch {
            throw AgentFailure("acl.enable_token_persistence: the stored tokens can't be read: \(error)")
        }
    }

    /// Names the tokens of the configuration that have no effect.
    static func warn(of slots: AccessTokenSlots, _ logger: Logger) {
        let names = slots.overridden.map(\.rawValue).joined(separator: ",")
        if names.isEmpty { return }
        logger.warning(
            "tokens that were set over the API replace those in the configuration", metadata: ["slots": "\(names)"])
    }

    /// DNS questions can't carry a token.
    var tokenForNames: @Sendable () -> String {
        { [slots = self.slots] in
            let tokens = slots.current
            return (tokens.dns.isEmpty ? tokens.standard : tokens.dns).exposed
        }
    }

    func start() {
        self.working.start(self.work)
        if let (file, callers) = self.storage { self.writing.start { await file.write(callers) } }
    }

    func stop(_ stage: StopStage) async {
        guard stage == .work else { return }
        self.working.cancel()
        self.storage?.callers.finishStoring()
        await self.writing.wait()
    }
}
