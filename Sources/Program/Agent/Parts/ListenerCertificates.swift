import AgentConfig
import Certificates
import ClusterAPI
import Logging
import MeshCA
import NIOCore
import NIOPosix
import Sockets
import Synchronization
import Units

/// Keeps the certificate of `auto_encrypt.use_mesh_ca` for the HTTPS and gRPC ports. Without it, they have the node's.
final class ListenerCertificates: NodePart {
    private let node: NodeContext
    private let mesh: AgentMesh
    private let certificate: Mutex<ListenerCertificate?> = .init(nil)
    private let task: BackgroundTask = .init()

    init(_ node: NodeContext, mesh: AgentMesh) {
        self.node = node
        self.mesh = mesh
    }

    private var current: ListenerCertificate? { self.certificate.withLock { $0 } }

    /// This call blocks.
    func tls(_ settings: TLSListenerSettings) throws(ServerTLSError) -> ServerTLS {
        try ServerTLS(settings, node: { self.node.role.credentials }, mesh: { self.current })
    }

    func start() async {
        guard self.node.configuration.usesMeshCA else { return }
        let directory: String = self.node.configuration.dataDirectory
        do {
            let stored: ListenerCertificate = try await NIOThreadPool.singleton.runIfActive {
                try ListenerCertificate.load(from: directory)
            }
            self.certificate.withLock { $0 = stored }
        } catch {
            self.node.logger.info("the listeners need a new certificate", metadata: ["reason": "\(error)"])
        }
        self.task.start { await self.renew() }
    }

    func stop(_ stage: StopStage) { self.task.cancel() }

    private func renew() async {
        let configuration: AgentConfiguration = self.node.configuration
        var failures: Int = 0
        repeat {
            let root: String? = try? await self.mesh.manager.roots(after: 0, timeout: .seconds(5)).activeID
            if self.current?.needsRenewal(rootID: root, names: Self.names(configuration), at: .now()) == false {
                continue
            }
            do {
                let new: ListenerCertificate = try await Self.request(for: configuration, from: self.mesh.questions)
                self.certificate.withLock { $0 = new }
                try await NIOThreadPool.singleton.runIfActive { try new.save(in: configuration.dataDirectory) }
                failures = 0
            } catch {
                failures += 1
                guard failures == 1, !Task.isCancelled else { continue }
                self.node.logger.warning(
                    "the certificate of the HTTPS and gRPC ports can't be renewed", metadata: ["reason": "\(error)"])
            }
        } while (try? await Task.sleep(for: .milliseconds(Int.random(in: 5000...10_000)))) != nil
    }

    static func request(for configuration: AgentConfiguration, from servers: any MeshQuestions) async throws
        -> ListenerCertificate
    {
        let key: MeshKey = .init()
        let names: [String] = self.names(configuration)
        let response: MeshSignAnswer = try await servers.sign(
            MeshSignRequest(service: "", request: try key.request(), listenerNames: names), token: nil)
        return ListenerCertificate(leaf: response.leaf, key: key, names: names)
    }

    private static func names(_ configuration: AgentConfiguration) -> [String] {
        let served: ServedNames = RunningAgent.servedNames(configuration)
        let addresses: [String] = served.addresses.compactMap {
            try? SocketAddress(packedIPAddress: ByteBuffer(bytes: $0.bytes), port: 0).ipAddress
        }
        return Set(["localhost", "127.0.0.1", "::1"] + served.dns + addresses).sorted()
    }
}
