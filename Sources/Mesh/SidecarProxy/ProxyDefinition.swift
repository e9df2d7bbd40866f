/// The task of a built-in proxy: it accepts connections for one service, and forwards this service's own connections to others.
public struct ProxyDefinition: Sendable, Equatable {
    public enum Address: Sendable, Hashable {
        case port(host: String, Int)
        case socket(path: String)
    }

    /// Another service, and the local address where programs on this machine reach it.
    public struct Upstream: Sendable, Hashable {
        public var service: String
        /// One of the service's ports, in lower case. "" for the default port.
        public var port = ""
        public var listen: Address
        /// "" for the agent's own datacenter.
        public var datacenter: String

        public init(service: String, listen: Address, datacenter: String = "") {
            self.service = service
            self.listen = listen
            self.datacenter = datacenter
        }
    }

    /// The service whose certificate the proxy presents.
    public var service: String
    /// The address for incoming connections with mutual TLS; nil for none.
    public var listen: Address?
    /// The address of the service itself.
    public var application: Address?
    /// The addresses of the service's ports that callers can name, by name in lower case.
    public var ports: [String: Address] = [:]
    public var upstreams: [Upstream]
    /// The largest number of open connections in each direction.
    public var mostConnections: Int
    /// Replaces `mostConnections` for connections from the mesh.
    public var mostInbound: Int?

    public init(
        service: String, listen: Address? = nil, application: Address? = nil, upstreams: [Upstream] = [],
        mostConnections: Int = 16_384
    ) {
        self.service = service
        self.listen = listen
        self.application = application
        self.upstreams = upstreams
        self.mostConnections = mostConnections
    }
}

extension ProxyDefinition.Address: CustomStringConvertible {
    public var description: String {
        switch self {
        case .port(let host, let port): host.contains(":") ? "[\(host)]:\(port)" : "\(host):\(port)"
        case .socket(let path): path
        }
    }
}
