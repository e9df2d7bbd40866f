import AgentConfig
import AgentLink
import Certificates
import ClusterAPI
import LocalAgent
import Logging
import MeshCA
import MeshRoutes
import NIOPosix
import Protocol
import Server
import Synchronization
import Units
import VaultCA

/// Manages the mesh's certificates in this process: on a server the CA, and on every node the certificates of its own services.
final class AgentMesh: Sendable {
    /// xDS also uses this.
    let manager: MeshCertificateManager
    private let authority: MeshAuthorityService?
    private let vault: VaultAuthority?
    private let role: ProcessControl.Role
    private let run = Mutex<Task<Void, Never>?>(nil)

    init(
        _ role: ProcessControl.Role, _ local: LocalAgent, _ parts: MeshParts, _ configuration: AgentConfiguration,
        callers: any CallerDirectory, readTimeout: Nanoseconds, logger: Logger
    ) {
        let names = MeshNames(local)
        let authority: MeshAuthorityService?
        let questions: any MeshQuestions
        switch role {
        case .server(let server):
            let own = MeshAuthorityService(
                cluster: server, clusterID: configuration.meshClusterID ?? server.clusterID, sealer: server.sealer,
                settings: configuration.meshAuthority, material: configuration.meshMaterial,
                awaitsVault: configuration.meshVault != nil, leads: { server.isLeader }, logger: logger)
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
            logger: logger, servers: questions)
        role.cluster.observeHistory { [weak manager] in Task { [weak manager] in await manager?.startAnew() } }
        self.manager = manager
        self.authority = authority
        self.role = role
        self.vault = authority.map { VaultAuthority($0, own: configuration.meshVault) }
        var access = MeshAPI(
            authority: authority, credentials: manager,
            otherCertificates: { Self.ownCertificate(role).map { [$0] } ?? [] })
        access.vault = self.vault
        parts.set(access)
    }

    /// Call this after the node's services are registered.
    func start() async {
        await self.manager.start()
        guard let authority, let vault else { return }
        let run = Task {
            async let renewing: Void = vault.run()
            await authority.run()
            await renewing
        }
        self.run.withLock { $0 = run }
    }

    func apply(reloaded configuration: AgentConfiguration) { self.vault?.takeLogin(of: configuration.meshVault) }

    func stop() async {
        let run = self.run.withLock { run in
            defer { run = nil }
            return run
        }
        run?.cancel()
        await run?.value
        await self.manager.stop()
    }

    // MARK: - Expiry

    private static func ownCertificate(_ role: ProcessControl.Role) -> CertificateTimes? {
        let (name, times): (String, (notBefore: UnixSeconds, notAfter: UnixSeconds)?) =
            switch role {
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
            metrics.append(Metric(kind: .gauge, name: name, value: Double(value)))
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
