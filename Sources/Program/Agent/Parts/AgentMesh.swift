import AgentConfig
import AgentLink
import Calls
import Certificates
import ClusterAPI
import LocalAgent
import Logging
import MeshCA
import MeshRoutes
import NIOPosix
import Server
import Units
import VaultCA
import Xds

/// Manages the mesh's certificates in this process: on a server the CA, and on every node the certificates of its own services.
struct AgentMesh: NodePart {
    /// xDS also uses this.
    let manager: MeshCertificateManager
    let authority: MeshAuthorityService?
    let vault: VaultAuthority?
    let questions: any MeshQuestions
    private let role: NodeRole
    private let task: BackgroundTask = .init()

    init(
        _ node: NodeContext, _ local: LocalAgent, callers: any CallerDirectory, links: (any DatacenterAPI)?,
        readTimeout: Nanoseconds
    ) {
        let (role, configuration, logger): (NodeRole, AgentConfiguration, Logger) = (
            node.role, node.configuration, node.logger
        )
        let names = MeshNames(local)
        let authority: MeshAuthorityService?
        let questions: any MeshQuestions
        switch role {
        case .server(let server):
            let own = MeshAuthorityService(
                cluster: server, clusterID: configuration.meshClusterID ?? server.clusterID, sealer: server.sealer,
                settings: configuration.meshAuthority, material: configuration.meshMaterial,
                awaitsVault: configuration.meshVault != nil, signsListeners: configuration.signsListeners,
                datacenters: links, leads: { server.isLeader }, logger: logger)
            authority = own
            questions = LocalMeshQuestions(
                server: server, authority: own, callers: callers, domain: configuration.domain, readTimeout: readTimeout
            )
        case .agent(let link):
            authority = nil
            questions = ForwardedMeshQuestions { request, timeout throws(ClusterError) in
                try await link.forward(request, timeout: timeout)
            }
        }
        let manager = MeshCertificateManager(
            store: MeshDisk(directory: configuration.dataDirectory), isRegistered: { await names.contains($0) },
            hasTerminatingGateway: { await names.hasTerminatingGateway() }, logger: logger, servers: questions,
            datacenter: role.cluster.identity.datacenter)
        role.cluster.observeHistory { [weak manager] in Task { [weak manager] in await manager?.startAnew() } }
        self.manager = manager
        self.questions = questions
        self.authority = authority
        self.role = role
        self.vault = authority.map { VaultAuthority($0, own: configuration.meshVault) }
    }

    /// Reads the saved certificates. The node's services must be loaded before, and the listeners must open afterwards.
    func start() async {
        await self.manager.start()
        guard let authority, let vault else { return }
        authority.datacenters?.offer(.authority) {
            [weak vault] (body: [UInt8], member: String) async throws(ClusterError) -> [UInt8] in
            guard let vault else { throw ClusterError.shuttingDown }
            return try await vault.answer(body, from: member)
        }
        self.task.start {
            async let renewing: Void = vault.run()
            async let following: Void = authority.followPrimary()
            await authority.run()
            await renewing
            await following
        }
    }

    func prepareReload(to new: AgentConfiguration) -> ReloadStep? { { self.vault?.reloadLogin(of: new.meshVault) } }

    func stop(_ stage: StopStage) async {
        guard stage == .resources else { return }
        await self.task.cancelAndWait()
        await self.manager.stop()
    }

    // MARK: - Expiry

    var ownCertificate: CertificateTimes? {
        let (name, times): (String, (notBefore: UnixSeconds, notAfter: UnixSeconds)?) =
            switch self.role {
            case .server(let server): (server.identity.nodeName, server.certificateTimes)
            case .agent(let link): (link.identity.nodeName, link.certificateTimes)
            }
        return times.map { CertificateTimes(kind: .node, name: name, notBefore: $0.notBefore, notAfter: $0.notAfter) }
    }

    /// The remaining lifetimes in seconds. The metrics of the CA have Consul's names.
    func metrics() async -> [Metric] {
        let now = UnixSeconds.now().rawValue
        var metrics: [Metric] = []
        func gauge(_ name: String, _ value: Int64) {
            metrics.append(.gauge(name, value))
        }
        let cached = await self.manager.certificates()
        let leaves = cached.filter { $0.kind == .leaf }
        gauge("serai.mesh.leaves", Int64(leaves.count))
        if let first = leaves.map(\.notAfter).min() { gauge("serai.mesh.leaf.expiry", first.rawValue - now) }
        if let expiry = self.authority?.expiry {
            gauge("consul.mesh.active-root-ca.expiry", expiry.root.rawValue - now)
            gauge("consul.mesh.active-signing-ca.expiry", expiry.signer.rawValue - now)
        } else if let root = cached.first(where: { $0.kind == .root }) {
            gauge("consul.mesh.active-root-ca.expiry", root.notAfter.rawValue - now)
        }
        if let isUp = self.vault?.isUp { gauge("serai.mesh.vault.up", isUp ? 1 : 0) }
        return metrics
    }
}

/// The mesh as the routes and the doctor see it.
struct NodeMesh: MeshAPI {
    let certificates: AgentMesh
    let sidecars: AgentProxies
    let reporter: CallReporter

    var calls: CallKeeper? { self.reporter.keeper }
    var tally: CallTally? { self.reporter.tally }
    var authority: MeshAuthorityService? { self.certificates.authority }
    var vault: VaultAuthority? { self.certificates.vault }
    var credentials: (any MeshCredentials)? { self.certificates.manager }
    var intentions: IntentionLedger? { self.sidecars.xds.ledger }
    func otherCertificates() -> [CertificateTimes] { self.certificates.ownCertificate.map { [$0] } ?? [] }
    func proxies() async -> [ProxyStream] { await self.sidecars.xds.status() }
}

/// Stores the certificates encrypted in the data directory. Reads and writes run on threads that may block.
private struct MeshDisk: MeshStore {
    let directory: String

    func load() async throws -> [UInt8]? {
        let directory = self.directory
        return try await NIOThreadPool.singleton.runIfActive { try MeshFile(in: directory).read() }
    }

    func save(_ bytes: [UInt8]) async throws {
        let directory = self.directory
        try await NIOThreadPool.singleton.runIfActive { try MeshFile(in: directory).write(bytes) }
    }
}
