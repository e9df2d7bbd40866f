import AgentLink
import ClusterAPI
import LocalAgent
import Logging
import Server
import Synchronization
import Units

/// Takes a stopping node out of the cluster, and tells the operator who has asked for that how it went.
final class Departure: Sendable {
    private struct State {
        var isAsked = false
        var outcome: Result<Void, ClusterError>?
    }

    private let state = Mutex(State())
    private let role: NodeRole
    private let logger: Logger
    private let stop: @Sendable () -> Void

    /// - Parameter stop: asks the process to stop and to leave. It must return at once.
    init(_ node: NodeContext, stop: @escaping @Sendable () -> Void) {
        self.role = node.role
        self.logger = node.logger
        self.stop = stop
    }

    /// True after a request to leave. It waits longer for a server than a signal does.
    var isAsked: Bool { self.state.withLock { $0.isAsked } }

    /// Returns when the node has left. A server that can't leave goes on: it may be the last one that answers stale reads.
    func ask() async throws(LocalAgentError) {
        if case .server(let server) = self.role {
            // A removed server must stop even if the client has gone, so the work has a task of its own.
            let work: Task<String?, Never> = Task { await self.leaveAndStop(server) }
            if let failure = await work.value { throw .failed(failure) }
            return
        }
        self.state.withLock { $0.isAsked = true }
        self.stop()
        let end = SystemClock.now() + .seconds(45)
        while self.state.withLock({ $0.outcome == nil }), SystemClock.now() < end, !Task.isCancelled {
            try? await Task.sleep(nanoseconds: 20_000_000)
        }
        let reason: String
        switch self.state.withLock({ $0.outcome }) {
        case .success: return
        case .failure(let error): reason = "\(error)"
        case nil: reason = "no response in time"
        }
        throw .failed(
            "this agent stops, but is still in the catalog (\(reason)). When the servers are back, run on another node: "
                + Shell.line("serai force-leave -prune \(self.role.cluster.identity.nodeName)"))
    }

    /// - Returns: why the server keeps running.
    private func leaveAndStop(_ server: Server) async -> String? {
        if let refusal = await server.refusalToLeave() { return refusal }
        do throws(ClusterError) { try await server.leave() } catch {
            return "this server could not leave, and keeps running (\(error)): run serai leave again"
        }
        self.stop()
        return nil
    }

    /// - Parameter outage: why no server can be asked, if that is known already.
    func leave(during outage: ClusterError?) async {
        do throws(ClusterError) {
            if let outage { throw outage }
            switch self.role {
            case .server(let server): try await server.leave()
            case .agent(let link): try await link.deregisterNode()
            }
            self.state.withLock { $0.outcome = .success(()) }
        } catch {
            self.logger.error("could not leave the cluster, stopping anyway", metadata: ["reason": "\(error)"])
            self.state.withLock { $0.outcome = .failure(error) }
        }
    }
}
