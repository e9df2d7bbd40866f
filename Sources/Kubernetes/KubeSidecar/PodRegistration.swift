import APIClient
import JSON
import KubeClient
import Logging
import NIOCore
import Synchronization
import Threads
import Units

/// Keeps a pod registered at its node's agent. The agent writes to the catalog with the token of the last registration.
public final class PodRegistration: Sendable {
    private let pod: MeshedPod
    private let agent: any AgentAPI
    private let token: @Sendable () async throws -> String
    private let logger: Logger
    private let wasSent = Atomic<Bool>(false)
    private let wasAccepted = Atomic<Bool>(false)
    private let isOpen = Atomic<Bool>(false)

    /// - Parameter token: the one that `agent` uses at present.
    public init(
        of pod: MeshedPod, at agent: any AgentAPI, logger: Logger, token: @escaping @Sendable () async throws -> String
    ) {
        self.pod = pod
        self.agent = agent
        self.token = token
        self.logger = logger
    }

    var hasSucceeded: Bool { self.wasAccepted.load(ordering: .acquiring) }

    /// The registration says so within 10 s.
    func noteOpenPort() { self.isOpen.store(true, ordering: .relaxed) }

    /// Runs until it is cancelled. One request always waits at the agent, so an agent that vanishes in silence is noticed.
    /// - Parameter reconnect: gets the token when it is new, and when an agent answers again. Streams from before may be dead.
    ///   They are left alone during an outage, because only DNS may have failed.
    /// - Returns: nil after a cancellation. A failure means that the pod has lost its token, and that the servers refuse a
    ///   new one. Envoy must then end, because it learns of no more intentions.
    public func keep(reconnect: @Sendable (String) -> Void) async -> SidecarFailure? {
        var outage = Outage("registering the pod at its agent", logger: self.logger)
        var announced: String?
        var registered: String?
        var pod: MeshedPod = self.pod
        var hash: String = ""
        var losses: Int = 0
        while !Task.isCancelled {
            var hasToken: Bool = false
            do {
                let token: String = try await self.token()
                hasToken = true
                if !pod.isOpen, self.isOpen.load(ordering: .relaxed) { (pod.isOpen, registered) = (true, nil) }
                if token != registered {
                    try await self.register(pod)
                    (registered, hash) = (token, "")
                }
                guard let newest: String = try await self.watch(after: hash) else {
                    if losses == 0 { self.logger.warning("the agent has lost the pod, so it is registered again") }
                    registered = nil
                    // The agent removes a pod that was deleted by force, each time, until its containers have ended.
                    losses += 1
                    try await Backoff(from: .seconds(1), to: .seconds(32)).sleep(after: losses)
                    continue
                }
                if token != announced { reconnect(token) }
                if newest == hash { losses = 0 }
                (announced, hash) = (token, newest)
                self.wasAccepted.store(true, ordering: .releasing)
                outage.end()
                try await Task.sleep(for: .milliseconds(100))
            } catch {
                if !hasToken, self.hasSucceeded, Self.isRefusedLogin(error) {
                    return SidecarFailure("The proxy stops, because the pod may no longer log in. \(error)")
                }
                (announced, hash) = (nil, "")
                await outage.pause(after: error)
            }
        }
        return nil
    }

    /// True if the servers have verified the pod's account, and no binding rule admits it.
    /// A missing auth method gives 403 too. But empty servers that await a restore must not stop all proxies.
    private static func isRefusedLogin(_ error: any Error) -> Bool {
        guard let refusal: AgentRefusal = (error as? APIClientError)?.refusal else { return false }
        return refusal.cause == .permissionDenied
    }

    private func register(_ pod: MeshedPod) async throws {
        try Task.checkCancellation()
        self.wasSent.store(true, ordering: .releasing)
        _ = try await self.agent.demand(
            .PUT, "/v1/agent/service/register", body: pod.registration.encoded(), timeout: .seconds(15),
            failing: "The agent refuses \(self.pod.instanceID)")
    }

    /// The hash of the proxy's registration; nil if the agent has none. It waits for a change unless `hash` is empty.
    private func watch(after hash: String) async throws -> String? {
        let query: [(String, String?)] = hash.isEmpty ? [] : [("hash", hash), ("wait", "10s")]
        let reply: AgentReply = try await self.agent.send(
            .GET, "/v1/agent/service/" + PercentEncoding.of(self.pod.proxyID), query: query,
            timeout: .seconds(hash.isEmpty ? 10 : 15))
        if reply.status == 404 { return nil }
        try reply.demandSuccess(mostBytes: 1024)
        return reply.hash
    }

    /// Call this after `keep` has returned. It takes at most 2 s.
    public func remove() async {
        guard self.wasSent.load(ordering: .acquiring) else { return }
        let path: String = "/v1/agent/service/deregister/" + PercentEncoding.of(self.pod.instanceID)
        do {
            let reply: AgentReply = try await within(.seconds(2)) { try await self.agent.send(.PUT, path) }
            if reply.status != 404 { try reply.demandSuccess(mostBytes: 1024) }
        } catch {
            self.logger.warning(
                "the pod can't deregister: its agent removes it when it has ended", metadata: ["reason": "\(error)"])
        }
    }
}

/// Cancels `work` when the time is over.
func within<Value: Sendable>(
    _ time: Duration, _ work: @escaping @Sendable () async throws -> Value
) async throws -> Value {
    try await withThrowingTaskGroup(of: Value.self) { group in
        group.addTask { try await work() }
        group.addTask {
            try await Task.sleep(for: time)
            throw SidecarFailure("no answer within \(time)")
        }
        defer { group.cancelAll() }
        guard let first: Value = try await group.next() else { throw CancellationError() }
        return first
    }
}
