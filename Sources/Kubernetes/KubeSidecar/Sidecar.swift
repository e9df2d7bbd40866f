import APIClient
import Files
import GRPC
import Glibc
import KubeClient
import KubeMapping
import Logging
import MeshCommands
import NIOCore
import NIOPosix
import NIOSSL
import Processes
import Synchronization
import Units
import WebServer

/// The main process of a pod's proxy container. It registers the pod, supervises Envoy, and answers the kubelet.
public final class Sidecar: Sendable {
    private static let socket: String = SidecarPlan.folder + "/agent.sock"
    private static let bootstrapFile: String = SidecarPlan.folder + "/envoy.json"

    private let pod: MeshedPod
    private let logger: Logger
    private let login: AccountLogin
    private let registration: PodRegistration
    private let relay: AgentRelay
    private let probes: ApplicationProbes
    private let admin = EnvoyAdmin(APIClient(base: "http://127.0.0.1:\(SidecarPlan.adminPort)"))
    private let isReady = Atomic<Bool>(false)

    public init(of pod: MeshedPod, logger: Logger) {
        let login = AccountLogin(
            agent: pod.plan.agent, caFile: SidecarPlan.caFile, method: pod.plan.authMethod,
            tokenFile: SidecarPlan.accountTokenFile, meta: ["pod": "\(pod.namespace)/\(pod.name)"], logger: logger)
        let agent = Trusting<GRPCClient>(caFile: SidecarPlan.caFile) { try Sidecar.client(of: pod.agentHost, $0) }
        self.pod = pod
        self.logger = logger
        self.login = login
        self.registration = PodRegistration(of: pod, at: login, logger: logger) { try await login.token() }
        self.relay = AgentRelay { try await agent.client() }
        self.probes = ApplicationProbes(of: pod, logger: logger)
    }

    private static func client(of host: String, _ trust: TLSConfiguration) throws -> GRPCClient {
        var settings: TLSConfiguration = trust
        settings.applicationProtocols = ["h2"]
        let tls = GRPCClient.TLS(
            context: try NIOSSLContext(configuration: settings), serverName: IPAddress(host) == nil ? host : nil)
        return GRPCClient(
            host: host, port: SidecarPlan.agentGRPCPort, tls: tls, answerMax: 256 << 20,
            group: MultiThreadedEventLoopGroup.singleton)
    }

    /// Runs until it is cancelled, and then ends within 5 s. Throws if Envoy ends before, or if the pod may no longer
    /// log in. The kubelet then starts the container again.
    public func run() async throws {
        let relay: GRPCServer = self.relay.server(logger: self.logger)
        try await relay.listen(
            on: SocketAddress(unixDomainSocketPath: Self.socket), group: MultiThreadedEventLoopGroup.singleton)
        var limits = WebServer.Limits()
        let longest: Int = self.pod.plan.probes.map(\.timeoutSeconds).max() ?? 0
        limits.answerTime += .seconds(longest)
        limits.stopTime = .milliseconds(200)
        let status = try await WebServer(
            port: SidecarPlan.statusPort, limits: limits, logger: self.logger, handler: { await self.answer($0) })
        let result: Result<Void, any Error>? = await withThrowingTaskGroup(of: Void.self) { group in
            group.addTask { try await status.run() }
            if let metrics = self.pod.plan.metrics {
                group.addTask { try await PodMetrics(metrics, logger: self.logger).serve() }
            }
            group.addTask { try await self.stayRegistered() }
            group.addTask { try await self.superviseEnvoy() }
            group.addTask { try await Self.collectOrphans() }
            group.addTask { try await self.reportOpenPort() }
            defer { group.cancelAll() }
            return await group.nextResult()
        }
        await relay.stop(within: .milliseconds(100))
        if !Task.isCancelled { try result?.get() }
    }

    private func stayRegistered() async throws {
        let failure: SidecarFailure? = await self.registration.keep { self.relay.reconnect(with: $0) }
        // The pod has no token to deregister with. It turns unready, so its agent makes the check critical.
        if let failure { throw failure }
        // This task is cancelled, and could send nothing.
        let leaving: Task<Void, Never> = Task {
            await self.registration.remove()
            await self.login.logOut()
        }
        await leaving.value
    }

    /// Without redirection, only the application's choice of an address keeps callers from going around the sidecar.
    private func reportOpenPort() async throws {
        let port: Int = self.pod.plan.port
        var isWatching: Bool = !self.pod.plan.isTransparent && port != 0
        var pause: Duration = .seconds(2)
        while true {
            try await Task.sleep(for: pause)
            pause = min(pause * 2, .seconds(600))
            guard isWatching else { continue }
            isWatching = try await NIOThreadPool.singleton.runIfActive {
                !ListeningSockets.tables.contains { ListeningSockets.isOpen(port, in: OpenFile.text(of: $0) ?? "") }
            }
            if isWatching { continue }
            self.registration.noteOpenPort()
            self.logger.warning(
                "callers can reach the application without an intention: let it listen on 127.0.0.1, or use transparent mode",
                metadata: ["port": "\(port)"])
        }
    }

    /// Process 1 inherits what `kubectl exec` leaves behind.
    private static func collectOrphans() async throws {
        while true {
            try await Task.sleep(for: .seconds(10))
            if getpid() == 1 { Orphans.collect() }
        }
    }

    private func answer(_ request: WebServer.Request) async -> WebServer.Response {
        if request.path == SidecarPlan.readyPath {
            let isReady: Bool = self.isReady.load(ordering: .relaxed)
            return WebServer.Response(status: isReady ? 200 : 503, text: isReady ? "ready" : "starting: see the log")
        }
        guard request.path.hasPrefix(SidecarPlan.probePath),
            let index = Int(request.path.dropFirst(SidecarPlan.probePath.count))
        else { return WebServer.Response(status: 404, text: "") }
        return WebServer.Response(status: await self.probes.status(of: index), text: "")
    }

    // MARK: - Envoy

    private func superviseEnvoy() async throws {
        let bytes: [UInt8] = Array(try await self.bootstrap().utf8)
        try await NIOThreadPool.singleton.runIfActive {
            try OpenFile.replace(Sidecar.bootstrapFile, by: bytes, via: Sidecar.bootstrapFile + ".new")
        }
        // By default, Envoy starts a thread for each core of the node.
        let arguments: [String] = EnvoyProcess.arguments(["--config-path", Self.bootstrapFile, "--concurrency", "2"])
        let program = Program(["envoy"] + arguments, output: .inherited)
        let envoy: Task<Program.Outcome, any Error> = Task { try await program.run(RunLimits(grace: .seconds(1))) }
        let starting: Task<Void, Never> = Task { await self.waitForReadiness() }
        defer { starting.cancel() }
        let outcome: Program.Outcome = try await withTaskCancellationHandler {
            try await envoy.value
        } onCancel: {
            // The kubelet has ended the application already. Its last bytes may still be in Envoy.
            _ = Task<Void, Never> {
                _ = try? await within(.seconds(2)) { try await self.admin.drain() }
                envoy.cancel()
            }
        }
        throw SidecarFailure("Envoy has ended: \(outcome.ending?.text ?? "it was killed")")
    }

    private func bootstrap() async throws -> String {
        while !self.registration.hasSucceeded { try await Task.sleep(for: .milliseconds(50)) }
        var outage = Outage("reading the proxy's settings", logger: self.logger)
        while true {
            try Task.checkCancellation()
            do {
                var settings: EnvoyBootstrap = try await within(.seconds(20)) {
                    try await EnvoyBootstrap.ofSidecar(
                        self.pod.proxyID, at: self.login.client(), socket: Sidecar.socket)
                }
                settings.admin = EnvoyBootstrap.Address(host: "127.0.0.1", port: SidecarPlan.adminPort)
                return try settings.json()
            } catch {
                await outage.pause(after: error)
            }
        }
    }

    private func waitForReadiness() async {
        let ports: [Int] = [SidecarPlan.inboundPort] + (self.pod.plan.isTransparent ? [SidecarPlan.outboundPort] : [])
        let late: ContinuousClock.Instant = .now + .seconds(10)
        var outage = Outage("the start of the proxy", logger: self.logger)
        while !Task.isCancelled {
            do {
                try await self.admin.demandReadiness(ports: ports)
                self.isReady.store(true, ordering: .relaxed)
                return self.logger.info("the proxy is ready", metadata: ["id": "\(self.pod.proxyID)"])
            } catch {
                let isLate: Bool = ContinuousClock.now > late
                if isLate { outage.note(error) }
                try? await Task.sleep(for: .milliseconds(isLate ? 1000 : 100))
            }
        }
    }
}
