import Protocol
import Synchronization
import Units

extension LogService {
    /// The service that the certificate names. For a sidecar, it is the service behind it.
    public var meshName: String {
        self.kind == "connect-proxy" ? MeshRules(self).destination : self.name
    }
}

/// The mesh names of this agent's services. They are computed once per change of the registrations.
public final class MeshNames: Sendable {
    private let agent: any LocalAgentAPI
    private struct Known {
        var generation: UInt64?
        var names: Set<String> = []
        var hasTerminatingGateway = false
    }

    private let known = Mutex(Known())

    public init(_ agent: any LocalAgentAPI) { self.agent = agent }

    /// Returns whether the service or a proxy for it is registered here. Compares names without regard to ASCII case, as the
    /// catalog does.
    public func contains(_ service: String) async -> Bool {
        await self.current().names.contains(service.asciiLowercased)
    }

    public func hasTerminatingGateway() async -> Bool { await self.current().hasTerminatingGateway }

    private func current() async -> Known {
        let state: LocalState = await self.agent.state()
        return self.known.withLock { known in
            if known.generation != state.generation {
                known = Known(
                    generation: state.generation, names: Set(state.services.map { $0.meshName.asciiLowercased }),
                    hasTerminatingGateway: state.services.contains { $0.kind == "terminating-gateway" })
            }
            return known
        }
    }
}
