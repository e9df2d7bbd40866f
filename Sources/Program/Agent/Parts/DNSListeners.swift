import APIModel
import AgentConfig
import Audit
import ClusterAPI
import DNSServer
import HTTPAPI
import LocalAgent
import Threads

/// Answers DNS questions on each configured address.
struct DNSListeners: NodePart {
    /// Answers the questions that client agents forward. It listens only if the node has a port for DNS.
    let forAgents: DNSServer
    private let listening: [DNSServer]
    private let times: TimeSamples
    /// The node's instances keep their locality until a restart, and so does DNS.
    private let locality: Locality?
    private let translatesAddresses: Bool

    init(_ node: NodeContext, local: LocalAgent, access: AgentAccess, audit: AuditTrail?) throws {
        let (configuration, times): (AgentConfiguration, TimeSamples) = (node.configuration, TimeSamples())
        func server(_ address: String, _ port: Int) throws -> DNSServer {
            var listener: DNSListenerSettings = configuration.dnsListener
            (listener.host, listener.port) = (address, port)
            return DNSServer(
                settings: try RunningAgent.dnsSettings(configuration), listener: listener, cluster: node.role.cluster,
                callers: access.callers, audit: audit, token: access.tokenForNames,
                ownRows: { await local.ownRows(of: $0, over: $1) }, group: node.group, logger: node.logger,
                seed: DNSServer.countingSeeds(),
                wallTime: { UInt32(truncatingIfNeeded: SystemClock.wallTime() / 1_000_000_000) }, times: times,
                accounts: node.accounts)
        }
        self.listening =
            try configuration.ports.dns.map { port in
                try ListeningHosts.of(configuration.dnsAddresses).map { try server($0, port) }
            } ?? []
        self.forAgents = try self.listening.first ?? server("127.0.0.1", 0)
        self.times = times
        self.locality = configuration.locality
        self.translatesAddresses = configuration.http.translatesAddresses
    }

    private var all: [DNSServer] { self.listening.isEmpty ? [self.forAgents] : self.listening }

    func start() async throws {
        for server in self.listening { try await server.start() }
    }

    func prepareReload(to new: AgentConfiguration) throws -> ReloadStep? {
        var settings: DNSSettings = try RunningAgent.dnsSettings(new)
        settings.locality = self.locality
        settings.translatesAddresses = self.translatesAddresses
        return { [settings] in for server in self.all { server.reload(settings, listener: new.dnsListener) } }
    }

    func removeUnusedAnswers() { for server in self.all { server.removeUnusedAnswers() } }

    func metrics() -> [Metric] { [Metric(name: "consul.dns.domain_query", self.times.summary)] }

    func stop(_ stage: StopStage) async {
        guard stage == .serving else { return }
        for server in self.all { await server.stop() }
    }
}
