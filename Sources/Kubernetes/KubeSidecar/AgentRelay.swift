import GRPC
import Logging
import Synchronization

/// Passes Envoy's calls on to the agent. Envoy reads a token and a CA only at its start, but both change while a pod runs.
/// Each direction holds one message, so a slow reader holds up the writer.
public final class AgentRelay: Sendable {
    private struct State {
        var token: String = ""
        var calls: [UInt64: Task<Void, any Error>] = [:]
        var lastID: UInt64 = 0
    }

    public static let methods: [String] = [
        "/envoy.service.discovery.v3.AggregatedDiscoveryService/DeltaAggregatedResources",
        "/envoy.service.metrics.v3.MetricsService/StreamMetrics",
    ]

    private let agent: @Sendable () async throws -> GRPCClient
    private let state = Mutex<State>(State())

    /// - Parameter agent: is asked for each call.
    public init(agent: @escaping @Sendable () async throws -> GRPCClient) { self.agent = agent }

    /// Each client of the server acts with the pod's token.
    public func server(logger: Logger) -> GRPCServer {
        let handler: GRPCServer.Handler = { call throws(GRPCError) in try await self.serve(call) }
        var handlers: [String: GRPCServer.Handler] = [:]
        for method in Self.methods { handlers[method] = handler }
        return GRPCServer(handlers, logger: logger)
    }

    /// Ends all calls. Envoy keeps its configuration and its connections, and calls again. Those calls get this token.
    public func reconnect(with token: String) {
        let calls: [Task<Void, any Error>] = self.state.withLock { state in
            state.token = token
            return Array(state.calls.values)
        }
        for call in calls { call.cancel() }
    }

    private func serve(_ call: ServerCall) async throws(GRPCError) {
        let (id, work): (UInt64, Task<Void, any Error>) = self.state.withLock { state in
            let token: String = state.token
            let task: Task<Void, any Error> = Task { try await self.pass(call, token: token) }
            state.lastID += 1
            state.calls[state.lastID] = task
            return (state.lastID, task)
        }
        let result: Result<Void, any Error> = await withTaskCancellationHandler {
            await work.result
        } onCancel: {
            work.cancel()
        }
        self.state.withLock { $0.calls[id] = nil }
        guard case .failure(let error) = result, !work.isCancelled else { return }
        // Envoy writes this to the container's log.
        throw (error as? GRPCError) ?? GRPCError.status(.unavailable, "\(error)")
    }

    private func pass(_ envoy: ServerCall, token: String) async throws {
        let client: GRPCClient = try await self.agent()
        try await client.call(envoy.method, metadata: [("x-consul-token", token)]) { (agent: ClientCall) in
            // This is no child task, because only the end of Envoy's call ends its wait. The other direction gets each error too.
            Task<Void, Never> { _ = try? await Self.passRequests(of: envoy, to: agent) }
            while let message: [UInt8] = try await agent.next() { try await envoy.send(message) }
        }
    }

    private static func passRequests(of envoy: ServerCall, to agent: ClientCall) async throws {
        while let message: [UInt8] = try await envoy.next() { try await agent.send(message) }
        try await agent.finish()
    }
}
