import APIModel
import MeshPolicy
import Registry
import Units

/// The instances under one of the catalog's names.
struct CatalogService: Sendable {
    struct Instance {
        var endpointKind: EndpointKind
        var instance: MeshInstance
        /// The row that the filters of subsets read.
        var health: ServiceHealth
    }

    /// Says what an address belongs to. All names are in lower case.
    enum EndpointKind: Hashable {
        /// An endpoint of the mesh for this service.
        case mesh(String)
        /// The service itself, which knows nothing of the mesh.
        case plain(String)
        /// A terminating gateway with this name.
        case gateway(String)
        case meshGateway
    }

    /// Nil until they are known.
    let instances: [Instance]?
    /// All rows, failing ones too.
    let all: [ServiceHealth]
    /// The addresses for callers whose connections are redirected to their proxies.
    let places: TransparentConnections.Places
    /// The ports that callers can name.
    let portNames: Set<String>

    init(_ all: [ServiceHealth]? = nil) {
        self.instances = all?.compactMap { Instance($0) }
        self.all = all ?? []
        self.places = TransparentConnections.Places(self.all)
        // The rows contain canonical JSON, so most need not be parsed.
        let named: [ServiceHealth] = self.all.filter {
            !$0.service.portsJSON.isEmpty || $0.service.proxyJSON.contains(Self.portsKey)
        }
        self.portNames = Set(named.flatMap(\.service.meshPortNames))
    }

    private static let portsKey: [UInt8] = Array(ProxyBlock.name(of: \.localServicePorts).utf8)
}

extension CatalogService.Instance {
    /// Nil if nobody can connect to the instance.
    /// - Parameters:
    ///   - isFar: true for an instance of another datacenter.
    ///   - takesName: true if its address may be a host name.
    init?(_ health: ServiceHealth, isFar: Bool = false, takesName: Bool = false) {
        let service = health.service
        let name = service.name.asciiLowercased
        if service.kind == ProxyRegistration.Kind.terminatingGateway.rawValue {
            self.endpointKind = .gateway(name)
        } else if service.kind == ServiceInstance.meshGatewayKind {
            self.endpointKind = .meshGateway
        } else if let destination = service.destination {
            self.endpointKind = .mesh(destination.asciiLowercased)
        } else if service.kind.isEmpty {
            self.endpointKind = .plain(name)
        } else {
            return nil
        }
        let isPlain = self.endpointKind == .plain(name)
        let row: ServiceHealth = health.translated(if: isFar)
        guard let instance = isPlain || takesName ? MeshInstance(outside: row) : MeshInstance(row) else { return nil }
        self.instance = instance
        self.health = health
    }

    /// The instance as it is reached through this port. Nil if it has no such port. "" means the default port.
    func reaching(port name: String) -> Self? {
        if name.isEmpty { return self }
        guard let port = self.health.service.meshPort(named: name) else { return nil }
        var reached = self
        // The registered port may have been replaced by that for the WAN.
        if port != self.health.service.port { reached.instance.port = Int(port) }
        return reached
    }
}
