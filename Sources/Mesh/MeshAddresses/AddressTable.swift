/// The addresses that a platform such as Kubernetes gives to services, and where they lead. The catalog does not know them.
///
/// IP addresses are in their shortest form, and names are in lower case.
public struct AddressTable: Sendable, Equatable, Codable {
    /// One port of a service, behind its sidecars.
    public struct MeshPort: Sendable, Hashable, Codable {
        public var service: String
        /// "" means the default port.
        public var name: String

        public init(service: String, name: String = "") {
            self.service = service
            self.name = name
        }
    }

    public struct Alias: Sendable, Hashable, Codable {
        public var address: String
        public var port: Int
        /// True if a tenant has chosen the address. It could be that of a host name in the mesh.
        public var isChosen: Bool

        public init(address: String, port: Int, isChosen: Bool = false) {
            self.address = address
            self.port = port
            self.isChosen = isChosen
        }
    }

    /// An address whose calls the platform spreads over backends.
    public struct Frontend: Sendable, Equatable, Codable {
        /// Whether the backends have sidecars. Those that are not ready count, too.
        public enum Sidecars: String, Sendable, Codable { case absent, mixed, everywhere }

        /// Nil if only the aliases lead here.
        public var address: String?
        public var port: Int
        /// Node ports and external addresses. Any other meaning of such an address comes first.
        public var aliases: [Alias] = []
        /// The key in `backends`. It has no dots. Nil leads to all instances of the first service in `meshPorts`.
        public var name: String?
        /// The config entries of the first service that a proxy may call apply to its calls.
        public var meshPorts: [MeshPort]
        public var sidecars: Sidecars = .absent
        /// True if all calls of one caller go to one backend.
        public var hasAffinity: Bool = false

        public init(address: String?, port: Int, name: String?, meshPorts: [MeshPort]) {
            self.address = address
            self.port = port
            self.name = name
            self.meshPorts = meshPorts
        }
    }

    public struct Backend: Sendable, Hashable, Codable {
        public var address: String
        /// The sidecar's port, if there is one.
        public var port: Int
        /// Nil for a backend that gets its calls in plain text.
        public var meshPort: MeshPort?

        public init(address: String, port: Int, meshPort: MeshPort?) {
            self.address = address
            self.port = port
            self.meshPort = meshPort
        }
    }

    /// An instance with a sidecar and an address of its own. A call to this address is meant for exactly this instance.
    public struct Workload: Sendable, Equatable, Codable {
        public var service: String
        public var address: String
        public var sidecarPort: Int
        /// The names of its ports, by their numbers. "" means the default port.
        public var ports: [Int: String]
        /// False if callers can go around the sidecar.
        public var isRedirected: Bool

        public init(service: String, address: String, sidecarPort: Int, ports: [Int: String], isRedirected: Bool) {
            self.service = service
            self.address = address
            self.sidecarPort = sidecarPort
            self.ports = ports
            self.isRedirected = isRedirected
        }
    }

    public var frontends: [Frontend] = []
    /// The backends that get calls, by the name of their frontend.
    public var backends: [String: [Backend]] = [:]
    public var workloads: [Workload] = []
    /// The named ports that this machine's sidecars must open, by the id of their instance.
    public var localPorts: [String: [Int: String]] = [:]

    public init() {}
}
