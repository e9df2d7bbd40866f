import AgentLink
import ClusterAPI
import Diagnosis
import HTTPAPI
import LocalAgent
import Protocol
import Registry
import Server
import Units

/// The metrics of `/v1/agent/metrics` that concern the whole process. They have Consul's names if Consul has the same metric.
struct Metrics: NodePart {
    private let role: NodeRole
    private let http: HTTPAPI
    private var found: [Metric] = []

    init(_ node: NodeContext, http: HTTPAPI) {
        self.role = node.role
        self.http = http
    }

    private mutating func gauge(_ name: String, _ value: some BinaryInteger) { self.found.append(.gauge(name, value)) }
    private mutating func counter(_ name: String, _ value: some BinaryInteger) {
        self.found.append(.counter(name, value))
    }

    func metrics() async -> [Metric] {
        var metrics: Metrics = self
        var build: Metric = .gauge("serai.build_info", 1)
        build.labels = [Metric.Label("version", SeraiVersion.number)]
        metrics.found = await ProcessMetrics.collect() + [build]
        switch self.role {
        case .agent(let link): metrics.agent(link)
        case .server(let server):
            metrics.gauge("consul.rpc.queries_blocking", self.http.waitingCount)
            await metrics.server(server)
        }
        return metrics.found
    }

    private mutating func agent(_ link: AgentLink) {
        self.gauge("serai.client.connected", link.serverInUse.isEmpty ? 0 : 1)
        self.counter("consul.client.rpc", link.callCount)
        self.gauge("serai.client.known_servers", link.serverAddresses.count)
        let views = link.viewSize
        self.gauge("serai.views.count", views.views)
        self.gauge("serai.views.bytes", views.bytes)
        if let expiry = link.certificateExpiry { self.gauge("consul.agent.tls.cert.expiry", expiry) }
    }

    private mutating func writes(_ times: WriteTimes) {
        let all = times.all
        self.counter("consul.raft.apply", all.count)
        self.found.append(Metric(name: "consul.raft.commitTime", all))
        let kinds: [(name: String, kind: WriteTimes.Kind)] = [
            ("consul.kvs.apply", .keys), ("consul.txn.apply", .transaction), ("consul.session.apply", .session),
            ("consul.catalog.register", .registration), ("consul.catalog.deregister", .deregistration),
        ]
        for (name, kind) in kinds { self.found.append(Metric(name: name, times[kind])) }
    }

    private mutating func raft(_ server: Server, _ status: PeerRaftStatus) {
        self.gauge("consul.raft.applied_index", status.applied)
        self.gauge("serai.raft.commit_index", status.commit)
        self.gauge("consul.raft.last_index", status.lastIndex)
        self.gauge("serai.raft.term", status.term)
        self.gauge("consul.raft.peers", ServerHealth.all(status).count)
        self.gauge("serai.raft.expected_peers", server.raftServerStatus.expectedVoters)
        self.gauge("serai.raft.last_contact", server.lastLeaderContact.rawValue / 1_000_000)
        let elections = server.elections
        self.counter("consul.raft.state.candidate", elections.stoodFor)
        self.counter("consul.raft.state.leader", elections.won)
        self.found.append(Metric(name: "consul.raft.leader.lastContact", server.followerContactTimes))
    }

    private mutating func server(_ server: Server) async {
        let status = await server.localRaftStatus()
        self.gauge("consul.server.isLeader", server.isLeader ? 1 : 0)
        self.raft(server, status)
        self.gauge("consul.agent.tls.cert.expiry", server.certificateExpiry)
        self.writes(server.writeTimes)
        if let outputs = server.outputs?.size {
            self.gauge("serai.outputs.count", outputs.outputs)
            self.gauge("serai.outputs.bytes", outputs.bytes)
        }
        self.counter("serai.jobs.failures", server.failedJobRounds)
        self.counter("serai.storage.commits", server.storageCommits)
        self.found.append(Metric(name: "serai.storage.commit_time", server.storageTimes))
        self.gauge("serai.storage.bytes", await server.storedBytes())
        guard let registry = server.currentView?.registry else { return }
        let counts = registry.catalogCounts
        self.gauge("consul.state.nodes", counts.nodes)
        self.gauge("consul.state.services", counts.services)
        self.gauge("consul.state.service_instances", counts.instances)
        self.gauge("serai.state.checks", counts.checks)
        self.gauge("consul.state.kv_entries", registry.kvCount)
        // Only the leader knows all sessions and the state of all servers.
        guard server.isLeader else { return }
        var sessions = 0
        registry.forEachSessionWithTTL { _, _ in sessions += 1 }
        self.gauge("consul.session_ttl.active", sessions)
        let settings = AutopilotSettings.stored(in: registry).settings
        let servers = ServerHealth.all(status)
        let healthy = servers.filter { $0.isHealthy(settings) }
        self.gauge("consul.autopilot.healthy", healthy.count == servers.count ? 1 : 0)
        let voters = servers.count(where: \.isVoter)
        self.gauge("consul.autopilot.failure_tolerance", max(0, healthy.count(where: \.isVoter) - (voters / 2 + 1)))
        self.byName("serai.autopilot.server_healthy", servers, worst: min) { $0.isHealthy(settings) ? 1 : 0 }
        self.byName("serai.raft.server_lag", servers, worst: max) { Double($0.lag) }
        let critical = registry.checks(inState: .critical).value
        self.gauge("serai.state.critical_checks", critical.count)
        self.gauge("serai.state.failed_nodes", critical.count { $0.id == Registry.agentCheckID })
    }

    /// One gauge for each name of a server. While a server is replaced, two have the same name.
    private mutating func byName(
        _ name: String, _ servers: [ServerHealth], worst: (Double, Double) -> Double, value: (ServerHealth) -> Double
    ) {
        let values = Dictionary(servers.map { ($0.member.name, value($0)) }, uniquingKeysWith: worst)
        for (server, value) in values.sorted(by: { $0.key < $1.key }) {
            var metric = Metric(kind: .gauge, name: name, value: value)
            metric.labels = [.init("server", server)]
            self.found.append(metric)
        }
    }
}
