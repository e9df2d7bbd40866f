import HTTPAPI
import Leases
import Protocol
import Server
import Units

// Level 3: the product's `AgentService` keeps the leases of agents and answers their views.
extension SimulatedServer: AgentPorts {
    var agentService: AgentService<SimulatedServer> { AgentService(self) }
    var clusterID: String { "simulated" }
    var guardsViews: Bool { true }

    func withLeases<Value: Sendable>(_ body: (inout AgentLeases) -> Value) -> Value { body(&self.leases) }

    /// Does what a server does once a second, until the process ends.
    func serveAgents() {
        if self.isOver { return }
        self.time.later(.seconds(1)) { [unowned self] in self.serveAgents() }
        _ = self.agentService.reportLeases(from: self.world.addresses.address(of: self.node.slot))
        guard self.leader?.isSelf == true else { return }
        Task(executorPreference: self.time.tasks) { await self.agentService.nameHistory() }
    }

    /// `reply` gets the answer, unless the process ends first.
    /// - Returns: the task to cancel when the agent no longer waits.
    func answer(
        _ request: PeerRequest, ofAgent agent: Int, reply: @escaping @Sendable (PeerResponse) -> Void
    ) -> Task<Void, Never> {
        Task(executorPreference: self.time.tasks) {
            if self.isOver { return }
            var response: PeerResponse = .init()
            switch request.kind {
            case .leaseKeep(let keep): response = await self.agentService.answer(keep, from: AgentProcess.id(agent))
            case .view(let view): response = await self.agentService.answer(view)
            case .http(let http):
                response.http = await self.guarded.api.respond(to: http, origin: AgentProcess.name(agent))
            default:
                _ = try? await self.propose(request.propose.envelope.command, identity: "agent", timeout: .seconds(2))
            }
            if !self.isOver { reply(response) }
        }
    }
}
