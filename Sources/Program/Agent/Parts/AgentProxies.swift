import AccessPolicy
import AgentConfig
import Audit
import Calls
import Certificates
import ClusterAPI
import FoundationEssentials
import LocalAgent
import MeshCA
import MeshPolicy
import NIOPosix
import Sockets
import Synchronization
import Threads
import Xds

/// Serves this node's Envoy proxies their configuration. It serves nothing when `ports.grpc` and `ports.grpc_tls` are off.
final class AgentProxies: NodePart {
    let xds: Xds
    private let node: NodeContext
    private let certificates: ListenerCertificates
    private let agent: LocalAgent
    private let connectionChecks: BackgroundTask = .init()
    private let intentions: IntentionReporter
    private let reporting: BackgroundTask = .init()
    /// The certificates of `ports.grpc_tls`.
    private let tls = Mutex<ServerTLS?>(nil)

    /// - Parameter fallback: the action for connections between services that match no intention.
    init(
        _ node: NodeContext, agent: LocalAgent,
        credentials: any MeshCredentials, fallback: Intention.Action, callers: any CallerDirectory, audit: AuditTrail?,
        tally: CallTally, certificates: ListenerCertificates
    ) {
        let configuration: AgentConfiguration = node.configuration
        let xds = Xds(
            cluster: node.role.cluster, agent: agent, credentials: credentials,
            store: ProxyDisk(directory: "\(configuration.dataDirectory)/proxies"), domain: configuration.domain,
            fallback: fallback, hasIPv6: configuration.taggedAddresses["lan_ipv6"] != nil,
            authorizer: { token, service, client throws(XdsError) in
                // A token that may register a service may also act as its proxy.
                var known: Caller?
                do throws(CallerFailure) {
                    let caller = try await callers.find(token, from: TokenSender(address: client))
                    known = caller
                    let need = AccessQuestion.write(.service, service)
                    if !caller.permits(need) { throw .refused(caller.refusal(of: need)) }
                    callers.store(token)
                    callers.uses?.note(need, by: caller, .proxy, from: client)
                    return caller
                } catch {
                    if case .refused = error { audit?.refuse(service, to: known, at: client) }
                    throw XdsError(error)
                }
            },
            writable: { token, services throws(XdsError) in
                do throws(CallerFailure) {
                    let caller = try await callers.find(token)
                    callers.store(token)
                    let writable = services.filter { caller.permits(.write(.service, $0)) }
                    for service in writable {
                        callers.uses?.note(.write(.service, service), by: caller, .proxy, from: "")
                    }
                    return Set(writable)
                } catch {
                    // A token that has ended may write nothing.
                    if case .denied = XdsError(error) { return [] }
                    throw XdsError(error)
                }
            }, loadKeys: { [keys = TokenKeys()] in try await keys.load($0) }, tally: tally,
            isSettled: { await agent.isSettled() }, aboutToListen: { await agent.hurryChecks(of: $0) },
            logger: node.logger)
        self.xds = xds
        self.intentions = IntentionReporter(node.role, xds)
        self.node = node
        self.certificates = certificates
        self.agent = agent
    }

    private func listeners() throws -> [(key: String, XdsListener)] {
        var listeners: [(key: String, XdsListener)] = []
        if let port = self.node.configuration.ports.grpc {
            listeners += ListeningHosts.of(self.node.configuration.grpcAddresses).map {
                ("ports.grpc", XdsListener(address: $0, port: port))
            }
        }
        if let port = self.node.configuration.ports.grpcTLS, let settings = self.node.configuration.xdsTLS {
            let tls: ServerTLS
            do {
                tls = try self.certificates.tls(settings)
            } catch {
                throw AgentFailure("ports.grpc_tls: xDS can't be served over TLS: \(error)")
            }
            self.tls.withLock { $0 = tls }
            listeners += ListeningHosts.of(self.node.configuration.grpcTLSAddresses).map {
                ("ports.grpc_tls", XdsListener(address: $0, port: port) { try tls.addHandlers(to: $0) })
            }
        }
        return listeners
    }

    /// The node's services must be registered before. When this returns, all addresses accept connections.
    func start() async throws {
        let listeners = try self.listeners()
        if !listeners.isEmpty { await self.xds.start() }
        self.reporting.start { await self.intentions.run() }
        if listeners.isEmpty { return }
        for (key, listener) in listeners {
            do {
                try await self.xds.listen(listener)
            } catch {
                throw AgentFailure("\(key): listening on \(listener.address):\(listener.port) failed: \(error)")
            }
        }
        self.connectionChecks.start {
            await ConnectionChecks.run(self.agent, logger: self.node.logger) { self.xds.connected }
        }
    }

    func metrics() async -> [Metric] {
        let streams = await self.xds.status()
        let troubled = streams.count { !$0.problems.isEmpty || $0.resources.contains { !$0.refusals.isEmpty } }
        return [
            .gauge("serai.mesh.proxies", streams.count(where: \.isConnected)),
            .gauge("serai.mesh.proxies_with_problems", troubled),
        ] + self.intentions.metrics(of: streams)
    }

    /// New connections get the new certificates. Open streams continue.
    func prepareReload(to new: AgentConfiguration) throws -> ReloadStep? {
        guard let tls = try new.xdsTLS.map({ try ServerTLS($0) }) else { return nil }
        return { self.tls.withLock { $0 }?.reload(tls) }
    }

    /// The updates end before the node leaves the cluster, and Envoy continues with its configuration. Otherwise it would be
    /// told that the node's services are gone.
    func stop(_ stage: StopStage) async {
        self.connectionChecks.cancel()
        self.reporting.cancel()
        if stage == .work { await self.xds.letGo() }
        if stage == .resources { await self.xds.stop() }
    }
}

extension XdsError {
    fileprivate init(_ failure: CallerFailure) {
        switch failure {
        case .refused(.tooManyUnknownTokens): self = .overloaded(AccessRefusal.tooManyUnknownTokens.text)
        case .refused(let refusal): self = .denied(refusal.text)
        case .unreachable(.shuttingDown): self = .shuttingDown
        case .unreachable(let error): self = .overloaded("the permissions of this token are unknown: \(error)")
        }
    }
}

extension AuditTrail {
    /// Writes that a proxy did not get the configuration of a service.
    fileprivate func refuse(_ service: String, to caller: Caller?, at client: String) {
        var event = AuditEvent(.xds, .refused, action: "stream", resource: service)
        event.accessor = caller?.accessor ?? ""
        event.method = caller?.method ?? ""
        event.address = client
        self.write(event)
    }
}

/// Stores the proxies' state encrypted in its own folder. Reads and writes run on threads that may block.
private struct ProxyDisk: ProxyStore {
    let directory: String

    func load() async throws -> [UInt8]? {
        let directory = self.directory
        return try await NIOThreadPool.singleton.runIfActive {
            try Self.make(directory)
            if let damage = try NodeKey.setAsideIfDamaged(in: directory) { throw damage }
            return try MeshFile(in: directory).read()
        }
    }

    func save(_ bytes: [UInt8]) async throws {
        let directory = self.directory
        try await NIOThreadPool.singleton.runIfActive {
            try Self.make(directory)
            try MeshFile(in: directory).keepCurrent(with: bytes)
        }
    }

    private static func make(_ directory: String) throws {
        try FileManager.default.createDirectory(
            atPath: directory, withIntermediateDirectories: true, attributes: [.posixPermissions: 0o700])
    }
}
