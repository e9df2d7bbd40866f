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

    /// Returns whether this agent may have a certificate with the service's name. Compares names without regard to ASCII case, as
    /// the catalog does. A terminating gateway represents other services. Only the servers know which ones, so it may ask for any.
    public func contains(_ service: String) async -> Bool {
        let state = await self.agent.state()
        let name = service.asciiLowercased
        return self.known.withLock { known in
            if known.generation != state.generation {
                known = Known(
                    generation: state.generation, names: Set(state.services.map { $0.meshName.asciiLowercased }),
                    hasTerminatingGateway: state.services.contains { $0.kind == "terminating-gateway" })
            }
            return known.hasTerminatingGateway || known.names.contains(name)
        }
    }
}
