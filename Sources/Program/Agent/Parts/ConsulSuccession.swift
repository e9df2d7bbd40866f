import APIModel
import AgentConfig
import AgentLink
import ClusterAPI
import ConsulGossip
import ConsulTakeover
import HTTPAPI
import LocalAgent
import Logging
import Migration
import NIOPosix
import Server
import Sockets
import Synchronization
import Units

/// Connects what a node needs to take the place of Consul: the files of Consul's agent, its gossip, and the migration.
final class ConsulSuccession: NodePart {
    let relay: any Relay
    /// Nil on a client agent.
    let migration: ServerMigration?
    /// Nil unless the machine has moved.
    let sockets: ListeningSockets?
    private let folder: ConsulFolder?
    private let move: ConsulFolder.Move?
    private let node: NodeContext
    private let tasks: Mutex<[Task<Void, Never>]> = Mutex([])

    init(_ node: NodeContext) throws {
        self.folder = ConsulFolder(around: node.configuration.dataDirectory)
        self.move = try self.folder?.move()
        self.sockets = self.folder.map { ListeningSockets(offeredIn: $0) }
        self.node = node
        switch node.role {
        case .server(let server):
            let migration: ServerMigration = .init(
                cluster: server, sealer: server.sealer, leads: { server.isLeader }, links: { server.datacenters },
                logger: node.logger)
            (self.relay, self.migration) = (migration, migration)
        case .agent(let link):
            self.relay = AgentMigration(cluster: link, forwarder: link, isExpected: self.move != nil)
            self.migration = nil
        }
    }

    /// Replaces this agent's registrations and stored tokens by those of Consul's, once after each move.
    /// - Returns: true if it has.
    func takeOver(into store: LocalStore) async throws -> Bool {
        guard let folder else { return false }
        let (configuration, logger): (AgentConfiguration, Logger) = (self.node.configuration, self.node.logger)
        let found: Registrations? = try await NIOThreadPool.singleton.runIfActive {
            if try folder.hasNewerFiles() {
                logger.warning(
                    """
                    Consul's agent has run here after Serai took over. Serai keeps its own services and checks. To take Consul's \
                    instead, stop Serai and delete this file
                    """, metadata: ["file": "\(folder.takenFile)"])
                try folder.noteTakeover()
            }
            guard folder.needsTakeover else { return nil }
            if configuration.keepsTokens { try AccessTokenFile(in: folder.own).write(try folder.tokens()) }
            return try folder.registrations {
                logger.warning("a file of Consul is left out", metadata: ["file": "\($0)"])
            }
        }
        guard var found else { return false }
        found.prolongReports()
        let settings: LocalAgentSettings = configuration.local
        // Script checks are refused as they are over the API. Consul may have had another configuration when it stored
        // them.
        for check in found.checks where check.isScript && !settings.allowsScripts {
            logger.warning(
                "a script check of Consul is left out: enable_script_checks is off", metadata: ["check": "\(check.id)"])
            found.checks.removeAll { $0.id == check.id }
        }
        let rows: [StoredRow] = try found.rows(beside: configuration.serviceDefinitions, configuration.checkDefinitions)
        try await store.apply(try await store.load().map { .remove(kind: $0.kind, id: $0.id) } + rows.map { .put($0) })
        try await NIOThreadPool.singleton.runIfActive { try folder.noteTakeover() }
        logger.notice(
            "took over the services and checks of Consul's agent. Its files stay as they are",
            metadata: [
                "services": "\(found.services.count)", "checks": "\(found.checks.count)", "own_files": "\(folder.own)",
            ])
        return true
    }

    func start() async throws {
        let gossip: Task<Void, Never>? = try await self.standIn()
        let work: Task<Void, Never> = Task { [self] in
            await self.migration?.run()
            await (self.relay as? AgentMigration)?.run {
                guard let gossip, !gossip.isCancelled else { return }
                gossip.cancel()
                try? await NIOThreadPool.singleton.runIfActive { try self.folder?.store(nil) }
                self.node.logger.notice("the migration is over: this agent has left Consul's gossip")
            }
        }
        self.tasks.withLock { $0 = [work] + (gossip.map { [$0] } ?? []) }
    }

    private func standIn() async throws -> Task<Void, Never>? {
        guard let folder, let move, self.migration == nil else { return nil }
        var member: GossipState = move.member
        // The machine may have got another address since its move.
        if let host = IPAddress(self.node.configuration.advertiseAddress),
            move.advertised.flatMap({ IPAddress($0) }) ?? host != host
        {
            member.address.host = host.bytes
        }
        let standIn: GossipStandIn = .init(
            replacing: member, servers: move.servers, wire: try folder.gossipWire(),
            now: SystemClock.wallTime() / 1_000_000_000, group: self.node.group, logger: self.node.logger)
        let port: Int = self.node.configuration.ports.gossip
        do {
            return try await standIn.start(host: self.node.configuration.bindAddress, port: port)
        } catch {
            throw AgentFailure(
                "can't listen for Consul's gossip on port \(port): \(SocketFailure.text(error)). Does Consul still run?"
            )
        }
    }

    func stop(_ stage: StopStage) {
        guard stage == .serving else { return }
        for task in self.tasks.withLock({ $0 }) { task.cancel() }
    }
}
