import AgentConfig
import ConsulTakeover
import Fairness
import HTTPAPI
import Logging
import Sockets
import Synchronization
import Threads
import Units

/// Serves the HTTP API on each configured address, with and without TLS.
final class HTTPListeners: NodePart {
    private let node: NodeContext
    private let certificates: ListenerCertificates
    private let http: HTTPAPI
    /// The sockets that Consul's agent has listened on. Nil unless the machine has just moved.
    private let inherited: ListeningSockets?
    private let open: Mutex<[(listener: HTTPListener, run: Task<Void, Never>)]> = Mutex([])
    /// The certificates for HTTPS.
    private let tls: Mutex<ServerTLS?> = Mutex(nil)

    init(_ node: NodeContext, http: HTTPAPI, inherited: ListeningSockets?, certificates: ListenerCertificates) {
        self.node = node
        self.certificates = certificates
        self.http = http
        self.inherited = inherited
    }

    func start() async throws {
        let configuration: AgentConfiguration = self.node.configuration
        if let port = configuration.ports.http {
            for address in ListeningHosts.of(configuration.httpAddresses) { try await self.listen(address, port, nil) }
        }
        if let port = configuration.ports.https, let settings = configuration.https {
            let tls: ServerTLS
            do {
                tls = try self.certificates.tls(settings)
            } catch {
                throw AgentFailure("HTTPS can't be served: \(error)")
            }
            self.tls.withLock { $0 = tls }
            for address in ListeningHosts.of(configuration.httpsAddresses) { try await self.listen(address, port, tls) }
        }
        self.inherited?.close()
    }

    /// Returns when the address is bound. Throws when that fails.
    private func listen(
        _ address: String, _ port: Int, _ tls: ServerTLS?
    ) async throws {
        let bound = AsyncStream.makeStream(of: Result<Void, AgentFailure>.self)
        let isBound = Mutex(false)
        let flag = tls == nil ? "-http-port" : "-https-port"
        let place = address.hasPrefix("unix://") ? address : MemberText.withPort(address, port)
        let logger = self.node.logger
        let listener =
            address.hasPrefix("unix://")
            ? self.http.makeListener(
                socketPath: String(address.dropFirst(7)), permissions: self.node.configuration.unixSockets, tls: tls,
                group: self.node.group
            ) { failure in
                isBound.withLock { $0 = true }
                bound.continuation.yield(failure.map { .failure(AgentFailure("\($0)")) } ?? .success(()))
            }
            : self.http.makeListener(
                host: address, port: port, tls: tls,
                inherited: self.inherited?.take(host: address, port: port),
                group: self.node.group
            ) { _ in
                isBound.withLock { $0 = true }
                bound.continuation.yield(.success(()))
            }
        let run = Task {
            do {
                try await listener.run()
            } catch {
                let reason = SocketFailure.text(listening: error, flag: flag)
                // Errors before that are reported to whoever starts the agent, so they are not logged here.
                if isBound.withLock({ $0 }) {
                    logger.error("HTTP listener failed", metadata: ["address": "\(place)", "error": "\(reason)"])
                }
                bound.continuation.yield(.failure(AgentFailure("can't listen for HTTP on \(place): \(reason)")))
            }
            bound.continuation.finish()
        }
        self.open.withLock { $0.append((listener, run)) }
        for await result in bound.stream { return try result.get() }
        throw AgentFailure("can't listen for HTTP on \(place)")
    }

    func prepareReload(to new: AgentConfiguration) throws -> ReloadStep? {
        let tls: ServerTLS? = try new.https.map { try ServerTLS($0) }
        return {
            self.http.rateLimiter.reload(new.http.rates)
            if let tls { self.tls.withLock { $0 }?.reload(tls) }
        }
    }

    func stop(_ stage: StopStage) async {
        switch stage {
        case .work: break
        case .serving: await self.drain(within: self.node.configuration.performance.leaveDrainTime)
        case .resources: for (_, run) in self.open.withLock({ exchange(&$0, with: []) }) { run.cancel() }
        }
    }

    private func drain(within time: Nanoseconds) async {
        let over = AsyncStream<Void>.makeStream()
        // This is not a task group, because a listener's shutdown can't be cancelled. A group would wait for a client
        // that does not read its response.
        Task {
            for (listener, _) in self.open.withLock({ $0 }) { try? await listener.shutdown() }
            over.continuation.finish()
        }
        let alarm = Task {
            try? await Task.sleep(nanoseconds: time.rawValue)
            over.continuation.finish()
        }
        for await _ in over.stream {}
        alarm.cancel()
    }
}
