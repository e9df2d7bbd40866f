import APIModel
import ClusterAPI
import Protocol
import Registry
import Units

/// How a service of this machine gets into the catalog.
public struct LocalRegistration: Sendable {
    public var id: String
    /// The services that the registration needs the right to write: its own name, and for a proxy also its service.
    public var services: [String]
    /// The secret that it uses; "" for none.
    public var token: String
    /// Where the secret comes from: `registration` for the service's own, or else the agent's slot.
    public var source: String
    /// The reason why the catalog has refused it the last time. Nil if the catalog has it.
    public var refusal: String?

    public var hasOwnToken: Bool { self.source == "registration" }

    public init(id: String, services: [String], token: String, source: String, refusal: String? = nil) {
        self.id = id
        self.services = services
        self.token = token
        self.source = source
        self.refusal = refusal
    }
}

extension LocalAgent {
    /// The registrations, in the order of their ids.
    public func registrations() -> [LocalRegistration] {
        self.localServices.map { service in
            let own = RegistrationToken(own: service.definition.token, isConfigured: service.configured)
            let slots = self.settings.slots.current
            let source: String
            if !own.own.isEmpty {
                source = "registration"
            } else if service.configured, !slots.configuredServices.isEmpty {
                source = "config_file_service_registration"
            } else {
                source = "default"
            }
            let proxied = ServiceInstance(service.row, node: self.settings.nodeName).proxiedService
            return LocalRegistration(
                id: service.row.id, services: [service.row.name] + (proxied.map { [$0] } ?? []),
                token: self.settings.slots.token(for: own), source: source, refusal: self.refusals[service.row.id])
        }
    }

    /// Remembers what the catalog thinks of the services in a command.
    func noteAnswer(to command: LogCommand, _ answer: Result<LogResult, ClusterError>) {
        var refusal: String?
        switch answer {
        case .success: break
        case .failure(.refused(_, let text)): refusal = text
        case .failure: return
        }
        for id in Self.services(in: command) { self.refusals[id] = refusal }
    }

    private static func services(in command: LogCommand) -> [String] {
        switch command.kind {
        case .register(let register) where register.hasService: [register.service.id]
        case .deregister(let deregister) where !deregister.serviceID.isEmpty: [deregister.serviceID]
        case .batch(let batch): batch.commands.flatMap { self.services(in: $0) }
        default: []
        }
    }
}
