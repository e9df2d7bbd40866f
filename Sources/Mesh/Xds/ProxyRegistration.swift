import JSON
import MeshPolicy

/// The registration of a proxy or gateway on its machine.
public struct ProxyRegistration: Sendable, Equatable {
    public enum Kind: String, Sendable {
        case sidecar = "connect-proxy"
        case apiGateway = "api-gateway"
        case ingressGateway = "ingress-gateway"
        case meshGateway = "mesh-gateway"
        case terminatingGateway = "terminating-gateway"
    }

    public struct Upstream: Sendable, Equatable {
        public var service = ""
        /// True if `service` is the name or id of a prepared query.
        public var isQuery: Bool = false
        /// One of the service's ports, in lower case. "" means the default port.
        public var port = ""
        /// "" means this datacenter.
        public var datacenter = ""
        /// The peer that exports the service.
        public var peer: String?
        public var meshGatewayMode: MeshGatewayMode?
        public var bind = ProxySnapshot.Bind.port(address: "127.0.0.1", port: 0)
        /// The values of its `ProxyConfig`.
        public var config: [String: JSONValue] = [:]

        public init() {}
    }

    /// A port of the service that callers can name.
    public struct LocalPort: Sendable, Equatable {
        /// The name, in lower case.
        public var name: String
        public var port: Int
        /// True if the platform offers it, and the registration does not. Permissive mode leaves it closed.
        var isExtra: Bool = false

        public init(name: String, port: Int) {
            self.name = name
            self.port = port
        }
    }

    /// A path that clients may access without a certificate, bypassing the mesh.
    public struct ExposedPath: Sendable, Equatable {
        public var path: String
        public var localPort: Int
        public var listenerPort: Int
        public var `protocol`: ServiceProtocol

        public init(path: String, localPort: Int, listenerPort: Int, protocol: ServiceProtocol = .http) {
            self.path = path
            self.localPort = localPort
            self.listenerPort = listenerPort
            self.protocol = `protocol`
        }
    }

    public var id = ""
    public var kind = Kind.sidecar
    /// The service behind the proxy. For a gateway, its own name.
    public var service = ""
    /// The instance behind a sidecar. "" if the registration names none.
    var serviceID: String = ""
    /// "" means all addresses.
    public var address = ""
    public var port = 0
    /// Nil if neither the proxy nor its agent has a locality.
    public var nearness: Nearness?
    /// Further addresses, at which a gateway may listen.
    public var taggedAddresses: [String: MeshInstance.Place] = [:]
    /// The address where the service itself listens.
    public var localAddress = "127.0.0.1"
    public var localPort = 0
    public var localPorts: [LocalPort] = []
    public var localSocketPath = ""
    /// The upstreams, without those that can't be reached.
    public var upstreams: [Upstream] = []
    public var exposedPaths: [ExposedPath] = []
    /// The config entries can turn this on, too.
    var exposesChecks: Bool = false
    /// The values of its `ProxyConfig`.
    public var config: [String: JSONValue] = [:]
    /// Says whether connections are redirected to the proxy. Nil if the config entries say it.
    public var isRedirected: Bool?
    /// Where the proxy expects redirected connections. Nil if the config entries say it.
    public var outboundPort: Int?
    /// Nil if the config entries say it.
    public var meshGatewayMode: MeshGatewayMode?
    /// A sentence for each setting that is not obeyed.
    public var problems: [String] = []
    /// The upstreams that get no listener.
    public var unusableUpstreams: [ProxySnapshot.Problem] = []

    public init() {}
}

extension ProxyRegistration {
    /// The registration takes precedence over the config entries.
    func redirection(_ settings: ServiceSettings) -> Redirection {
        var redirection = settings.redirection
        if let isRedirected { redirection.isOn = isRedirected }
        if let outboundPort { redirection.outboundPort = outboundPort }
        if self.kind != .sidecar { redirection.isOn = false }
        return redirection
    }
}
