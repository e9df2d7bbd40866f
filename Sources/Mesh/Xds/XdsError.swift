/// Why a proxy is not configured. The texts are for whoever started the proxy, because Envoy logs them.
public enum XdsError: Error, Sendable, Equatable {
    /// No proxy with this id is registered at this agent.
    case unknownProxy(String)
    /// The proxy with this id was deregistered. Its Envoy usually stops soon.
    case deregistered(String)
    /// The proxy with this id may get another configuration than its stream was opened for.
    case changed(String)
    /// The service is registered, but can't be configured through xDS.
    case notAProxy(String)
    /// The client's message does not follow the protocol.
    case badRequest(String)
    /// A limit was reached. Another agent or a later attempt may succeed.
    case overloaded(String)
    /// Envoy would refuse this certificate or key, so the proxy keeps the one that it has.
    case badCertificate(String)
    /// The stream's ACL token may not act for the service.
    case denied(String)
    case shuttingDown
}

extension XdsError: CustomStringConvertible {
    public var description: String {
        switch self {
        case .unknownProxy(let text), .notAProxy(let text), .badRequest(let text), .overloaded(let text),
            .badCertificate(let text), .denied(let text):
            text
        case .deregistered(let id): "\"\(id)\" is no longer registered at this agent"
        case .changed(let id): "\"\(id)\" has another registration or other permissions now: connect again"
        case .shuttingDown: "this agent is stopping"
        }
    }
}
