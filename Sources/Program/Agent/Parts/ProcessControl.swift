import AgentConfig
import AgentLink
import Certificates
import ClusterAPI
import Glibc
import HTTPAPI
import LocalAgent
import Logging
import Protocol
import Registry
import Replica
import Server
import ServerDiscovery
import Synchronization
import Transport
import Units

/// Implements the HTTP API's requests that concern the whole process.
final class ProcessControl: ProcessControlAPI, NodePart {
    private let role: NodeRole
    private let configuration: AgentConfiguration
    /// A reload may change these.
    private let nodeMeta: Mutex<[String: String]>
    private let chosenID: Mutex<String?>
    private let startedAt = SystemClock.now()
    private let callers: any CallerDirectory
    private let requests: NodeRequests

    init(_ node: NodeContext, callers: any CallerDirectory, requests: NodeRequests) {
        self.role = node.role
        self.configuration = node.configuration
        self.nodeMeta = Mutex(node.configuration.nodeMeta)
        self.chosenID = Mutex(node.configuration.chosenID)
        self.callers = callers
        self.requests = requests
    }

    func prepareReload(to new: AgentConfiguration) -> ReloadStep? {
        return {
            self.nodeMeta.withLock { $0 = new.nodeMeta }
            self.chosenID.withLock { $0 = new.chosenID }
        }
    }

    // MARK: - Members

    /// A client agent returns only itself, because requests for all members go to a server.
    func members(wide: Bool) async -> [Member] {
        switch self.role {
        case .server(let server): return await self.members(of: server, wide: wide)
        case .agent(let link):
            if wide { return [] }
            let identity = link.identity
            let id: String = self.chosenID.withLock { $0 } ?? identity.nodeUUID
            let node = (identity.nodeName, identity.advertiseAddress, identity.datacenter, id)
            return [
                self.memberList.member(node, version: SeraiVersion.number, isAlive: true, serverPort: nil, wide: false)
            ]
        }
    }

    private func members(of server: Server, wide: Bool) async -> [Member] {
        guard let view = try? await server.view(.stale, timeout: .seconds(2)) else { return [] }
        let lost: Set<String> = view.knownLeader ? [] : await Self.unreachableServers(of: server)
        let own: [Member] = self.memberList.members(in: view.registry, lost: lost, wide: wide)
        guard wide, let far = server.datacenters?.statuses.dropFirst() else { return own }
        return (own + far.filter { $0.state != .suspended }.flatMap(self.servers)).sorted { $0.name < $1.name }
    }

    private func servers(of far: DatacenterStatus) -> [Member] {
        far.servers.map { server in
            let (host, port) = Replica.split(address: server.address)
            var member: Member = self.memberList.member(
                (server.name, host, far.name, server.id), version: nil, isAlive: server.isAlive,
                serverPort: UInt32(port), wide: true)
            // These tags come from this node's configuration.
            member.tags.removeAll { ["acls", "bootstrap", "expect"].contains($0.name) }
            return member
        }
    }

    /// The ids of the servers to which this one has had no connection for 3 s. Without a leader, the catalog can't show them.
    private static func unreachableServers(of server: Server) async -> Set<String> {
        let status = await server.localRaftStatus()
        guard status.leader == 0 else { return [] }
        return Set(status.progress.filter { $0.lastContactMs >= 3000 }.map { NodeID($0.id).uuid })
    }

    private var memberList: MemberList {
        MemberList(
            hasACLs: self.callers.isEnabled, bootstrapExpect: self.configuration.bootstrapExpect,
            serverPort: self.configuration.ports.server, gossipPort: self.configuration.ports.gossip)
    }

    // MARK: - The agent itself

    func description(outOfSync: Int) async -> AgentDescription {
        var agent: [(name: String, value: String)] = [("out_of_sync", "\(outOfSync)")]
        agent.append(("uptime_s", "\(SystemClock.now().since(self.startedAt).rawValue / 1_000_000_000)"))
        var stats: [(section: String, values: [(name: String, value: String)])] = [("agent", agent)]
        let build: [(name: String, value: String)] = [
            ("prerelease", ""), ("revision", "serai"), ("serai_version", SeraiVersion.number),
            ("version", SeraiVersion.ofConsul),
        ]
        stats.append(("build", build))
        switch self.role {
        case .agent(let link):
            stats.append(
                (
                    "consul",
                    [
                        ("acl", self.callers.isEnabled ? "enabled" : "disabled"),
                        ("known_servers", "\(link.serverAddresses.count)"), ("server", "false"),
                        ("server_in_use", link.serverInUse),
                    ]
                ))
        case .server(let server):
            stats.append(
                (
                    "consul",
                    [
                        ("acl", self.callers.isEnabled ? "enabled" : "disabled"),
                        ("bootstrap", "\(self.configuration.bootstrapExpect == 1)"),
                        ("known_datacenters", "\(server.otherDatacenters.count + 1)"),
                        ("leader", "\(server.isLeader)"), ("leader_addr", await server.leaderAddress()),
                        ("server", "true"),
                    ]
                ))
            stats.append(("raft", await self.raftStats(server)))
        }
        stats.append(("runtime", Self.runtime))
        // Health checks of containers look for a score of 0.
        stats.append(("serf_lan", [("health_score", await self.isInContact() ? "0" : "1")]))
        var description = AgentDescription(
            version: SeraiVersion.ofConsul, revision: "serai", buildDate: "2026-01-01T00:00:00Z",
            sessionTTLMinimum: self.configuration.http.sessionTTLMinimum, grpcPort: self.configuration.ports.grpc ?? -1,
            grpcTLSPort: self.configuration.ports.grpcTLS ?? -1, connectEnabled: true, stats: stats,
            nodeMeta: self.nodeMeta.withLock { $0 }.merging(["consul-network-segment": ""]) { $1 })
        description.chosenID = self.chosenID.withLock { $0 }
        description.xdsListeners = self.xdsListeners
        description.bindAddress = self.configuration.bindAddress
        description.logLevel = AgentConfiguration.LogLevel.allCases.first { $0.level == AgentLog.level }?.rawValue ?? ""
        return description
    }

    private func isInContact() async -> Bool {
        switch self.role {
        case .agent(let link): !link.serverInUse.isEmpty
        case .server(let server): await !server.leaderAddress().isEmpty
        }
    }

    /// The listeners without TLS come first, and among them those on loopback.
    private var xdsListeners: [(address: String, usesTLS: Bool)] {
        let configuration = self.configuration
        let kinds = [
            (configuration.ports.grpc, configuration.grpcAddresses, false),
            (configuration.ports.grpcTLS, configuration.grpcTLSAddresses, true),
        ]
        return kinds.flatMap { port, hosts, usesTLS -> [(address: String, usesTLS: Bool)] in
            guard let port else { return [] }
            let near = hosts.filter { $0.hasPrefix("127.") || $0 == "::1" }
            return (near + hosts.filter { !near.contains($0) }).map { host in
                if host.hasPrefix("unix://") { return (host, usesTLS) }
                return (host.contains(":") ? "[\(host)]:\(port)" : "\(host):\(port)", usesTLS)
            }
        }
    }

    private static let runtime: [(name: String, value: String)] = {
        let processors = "\(sysconf(Int32(_SC_NPROCESSORS_ONLN)))"
        #if arch(arm64)
        let architecture = "arm64"
        #else
        let architecture = "amd64"
        #endif
        return [("arch", architecture), ("cpu_count", processors), ("max_procs", processors), ("os", "linux")]
    }()

    private func raftStats(_ server: Server) async -> [(name: String, value: String)] {
        let status = await server.localRaftStatus()
        let voters = status.configuration.voters.count
        let state = server.isLeader ? "Leader" : "Follower"
        let vote = server.vote
        return [
            ("applied_index", "\(status.applied)"), ("commit_index", "\(status.commit)"),
            ("last_contact", server.isLeader ? "0" : GoDuration.format(server.lastLeaderContact)),
            ("last_log_index", "\(status.lastIndex)"),
            ("latest_configuration_index", "\(status.configurationIndex)"), ("num_peers", "\(max(0, voters - 1))"),
            ("protocol_version", "3"), ("protocol_version_max", "3"), ("protocol_version_min", "3"), ("state", state),
            ("state_hash", server.stateHash), ("term", "\(status.term)"),
            ("voted_for", vote.term == .zero ? "" : "\(vote.candidate?.uuid ?? "nobody") in term \(vote.term)"),
        ]
    }

    func metricsOfNode() async -> [Metric] { await self.requests.metrics.ask() ?? [] }

    // MARK: - What changes the agent

    func join(_ address: String) async throws(LocalAgentError) {
        let server = self.configuration.ports.server
        let full = MemberText.withPort(address, server)
        do throws(LocalAgentError) {
            try await self.join(at: full, named: address)
        } catch {
            // As in `retry_join`, Consul's gossip port stands for the server port.
            let (host, port) = Replica.split(address: full)
            guard self.configuration.joinPorts.isGossip(Int(port)) else { throw error }
            try await self.join(at: MemberText.withPort(host, server), named: address)
        }
    }

    private func join(at full: String, named address: String) async throws(LocalAgentError) {
        // Joining the agent's own address does nothing. Also, a client agent does not listen on the server port.
        if full == MemberText.withPort(self.configuration.advertiseAddress, self.configuration.ports.server) { return }
        do throws(TransportError) {
            switch self.role {
            case .agent(let link): try await link.join(full)
            case .server(let server): try await server.join(full)
            }
        } catch {
            throw .failed("1 error occurred:\n\t* \(MemberText.joinFailure(error, name: address))\n\n")
        }
    }

    func leave() async throws(LocalAgentError) { try await self.requests.departure.ask() }

    func reload() async throws(LocalAgentError) -> ReloadOutcome {
        try (await self.requests.reloads.ask() ?? .failure(.failed("the agent is stopping"))).get()
    }

    /// Removes a node that will not return: a server from the Raft configuration, and any node from the catalog.
    func forceLeave(_ name: String, prune: Bool) async throws(LocalAgentError) {
        do throws(ClusterError) {
            switch self.role {
            // A client agent forwards such requests to a server before they get here.
            case .agent: throw .refused(.failed, "only a server can do this")
            case .server(let server):
                guard try await server.forget(name) else { throw .notAServer }
            }
        } catch .notAServer {
            throw .unknownMember(name)
        } catch .diskFull(let text) {
            throw .failed("No cluster leader: \(text)")
        } catch {
            throw .failed("\(error)")
        }
    }
}
