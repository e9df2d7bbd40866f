import AgentLink
import ClusterAPI
import Protocol
import Server
import Synchronization
import Units

/// Decides the answer of `/v1/agent/ready`. It is the last part, so it starts last and stops first.
final class NodeReadiness: NodePart {
    private let server: Server?
    /// Nil while all parts run.
    private let obstacle: Mutex<String?> = Mutex("this node is starting")
    /// A client agent waits for a server until then. So a rollout of a bad configuration is slow enough to be stopped.
    private let waitsUntil: Mutex<ContinuousClock.Instant?> = Mutex(.now + .seconds(60))

    init(_ node: NodeContext) {
        self.server = node.role.server
        guard case .agent(let link) = node.role else { return }
        link.observe { [weak self] event in
            if case .using = event { self?.waitsUntil.withLock { $0 = nil } }
        }
    }

    func start() { self.obstacle.withLock { $0 = nil } }

    func stop(_ stage: StopStage) { self.obstacle.withLock { $0 = "this node is stopping" } }

    /// A client agent stays ready without servers, because its proxies and DNS go on with what they know.
    func whyNot() async -> String? {
        if let obstacle = self.obstacle.withLock({ $0 }) { return obstacle }
        guard let server = self.server else {
            guard let end = self.waitsUntil.withLock({ $0 }), ContinuousClock.now < end else { return nil }
            return "this agent has not reached a server yet"
        }
        let status: PeerRaftStatus = await server.localRaftStatus()
        if status.leader == 0 { return "this server knows no leader" }
        if server.currentView == nil || status.quarantined { return "this server has not caught up" }
        let votes: Bool = status.configuration.voters.contains { $0.id == server.nodeID.rawValue }
        return votes ? nil : "this server does not vote"
    }
}
