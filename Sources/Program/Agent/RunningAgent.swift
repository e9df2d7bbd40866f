import AgentConfig
import AgentLink
import ClusterAPI
import LocalAgent
import Logging
import NIOCore
import Replica
import Server
import Units

/// A complete server or client agent. This class starts, reloads, measures and stops its parts, without knowing what they do.
public final class RunningAgent: Sendable {
    let node: NodeContext
    let assembly: NodeAssembly
    let reloader: Reloader
    private let requests: NodeRequests

    /// Starts everything. When this returns, all addresses accept connections. `fatal` must end the process.
    /// - Parameter former: the stopped agent that this one replaces in the same process.
    public static func start(
        _ configuration: AgentConfiguration, after former: RunningAgent? = nil, group: any EventLoopGroup,
        logger: Logger,
        fatal: @escaping @Sendable (String) -> Void, reload: @escaping @Sendable () throws -> AgentConfiguration,
        end: @escaping @Sendable (Ending) -> Void
    ) async throws -> RunningAgent {
        for warning in configuration.warnings { logger.warning("\(warning)") }
        let token: Secret? = try Self.joinToken(configuration)
        let role: NodeRole
        let clusterLoops: any EventLoopGroup = configuration.server ? ClusterLoops.ofServer : ClusterLoops.ofAgent
        if configuration.server {
            var settings: ServerSettings = Self.serverSettings(configuration, token, fatal) { end(.restart) }
            settings.clusterLoops = clusterLoops
            settings.raftLoop = ClusterLoops.ofRaft
            role = .server(try await Server.open(settings, group: group, logger: logger))
        } else {
            var settings: AgentLinkSettings = Self.linkSettings(configuration, token, fatal, logger)
            settings.clusterLoops = clusterLoops
            role = .agent(try await AgentLink.start(settings, group: group, logger: logger))
        }
        let node: NodeContext = .init(role: role, configuration: configuration, group: group, logger: logger)
        let agent: RunningAgent
        do {
            agent = try await RunningAgent(node, reload: reload, end: end)
        } catch {
            await role.stop()
            throw error
        }
        if let former { agent.assembly.slots.copy(from: former.assembly.slots) }
        Task { await agent.requests.metrics.serve { await agent.assembly.parts.metrics() } }
        do {
            try await agent.assembly.parts.start()
        } catch {
            await agent.stop(leaving: false)
            throw (error as? LocalAgentError).map { AgentFailure($0.reason) } ?? error
        }
        agent.sayWhoIsHere()
        agent.reloader.start()
        ServiceManager.shared.follow(agent.questions(group, clusterLoops))
        Task { await ProgramPages.releaseAfterStart() }
        return agent
    }

    private init(
        _ node: NodeContext, reload: @escaping @Sendable () throws -> AgentConfiguration,
        end: @escaping @Sendable (Ending) -> Void
    ) async throws {
        self.node = node
        self.requests = NodeRequests(departure: Departure(node) { end(.stop(leaving: true)) })
        self.assembly = try await NodeAssembly(node, requests: self.requests)
        self.reloader = Reloader(node, self.assembly, requests: self.requests.reloads, read: reload)
    }

    /// Stops everything in order. First the node leaves the cluster, or a server hands over its leadership, while
    /// requests are still served. Then the listeners close, and then the modules behind them.
    public func stop(leaving: Bool) async {
        let (role, parts, departure): (NodeRole, [any NodePart], Departure) = (
            self.node.role, self.assembly.parts, self.requests.departure
        )
        await self.reloader.stop()
        var outage: ClusterError?
        if case .agent(let link) = role {
            outage = await link.prepareToStop(timeLimit: departure.isAsked ? .seconds(5) : nil)
        }
        await parts.stop(.work)
        if leaving { await departure.leave(during: outage) } else { await role.server?.handOver() }
        await role.server?.dismissAgents()
        await parts.stop(.serving)
        self.requests.metrics.close()
        await role.stop()
        await parts.stop(.resources)
    }

    private func sayWhoIsHere() {
        let identity = self.node.role.cluster.identity
        func places(_ hosts: [String], _ port: Int?) -> Logger.MetadataValue {
            guard let port else { return "-" }
            return "\(hosts.map { MemberText.withPort($0, port) }.joined(separator: ","))"
        }
        let configuration: AgentConfiguration = self.node.configuration
        self.node.logger.info(
            "Serai agent running",
            metadata: [
                "version": "\(SeraiVersion.ofConsul)", "serai_version": "\(SeraiVersion.number)",
                "node": "\(identity.nodeName)", "id": "\(identity.nodeUUID)",
                "datacenter": "\(identity.datacenter)", "server": "\(configuration.server)",
                "http": places(configuration.httpAddresses, configuration.ports.http),
                "https": places(configuration.httpsAddresses, configuration.ports.https),
                "dns": places(configuration.dnsAddresses, configuration.ports.dns),
                "rpc": places([identity.advertiseAddress], configuration.server ? Int(identity.serverPort) : nil),
            ])
    }
}

/// The requests that parts send to the whole node.
struct NodeRequests: Sendable {
    let departure: Departure
    let reloads: SharedRequests<Result<ReloadOutcome, LocalAgentError>> = SharedRequests()
    let metrics: SharedRequests<[Metric]> = SharedRequests()
}
