import Admission
import ClusterAPI
import Protocol
import Registry
import Units

/// Binds the client agents that an older version has admitted to the keys that they connect with.
struct AgentBinder<Ports: MemberPorts>: RepeatedJob {
    let server: Ports
    /// The listener's number of greetings when all its agents were bound.
    var checked: UInt64 = 0
    /// A restore can remove bindings, and so can a recovery, which begins a term. All agents are then checked again.
    var history: (restore: UInt64, term: Term) = (0, .zero)

    mutating func work() async throws {
        guard let history = self.server.currentView?.reading({ ($0.restoreIndex, $0.appliedTerm) }) else { return }
        if history != self.history { (self.history, self.checked) = (history, 0) }
        guard let (agents, count) = self.server.agents(greetedAfter: self.checked),
            let registry = self.server.currentView?.registry, registry.hasDocuments
        else { return }
        let ledger = Ledger(registry)
        let unbound: [NodeBinding] = agents.filter { !ledger.isBound($0.id) }
        if unbound.isEmpty {
            self.checked = count
        } else {
            // After a failure, the next round finds the same agents.
            try await self.server.write(DocumentStore.creation(of: unbound.prefix(1000).map(\.document)))
        }
    }
}
