import APIModel
import MeshPolicy
import Registry
import Units

/// What proxies must know of all services in the catalog, also of those that they may not call.
public struct CatalogOverview: Codable, Equatable, Sendable {
    /// The services without an endpoint in the mesh, in lower case.
    public var outside: Set<String> = []
    /// The addresses at which several services are registered.
    public var shared: Set<MeshInstance.Place> = []

    init() {}

    /// - Parameter registry: the cluster's registry, or the view of `ViewTopic.services`.
    public init(_ registry: Registry) {
        self.outside = Set(registry.servicesOutsideOfMesh().value.map(\.asciiLowercased))
        var owners: [MeshInstance.Place: String] = [:]
        var shared: Set<MeshInstance.Place> = []
        _ = registry.services { instance in
            let service = instance.service
            guard service.kind.isEmpty else { return false }
            let name = service.name.asciiLowercased
            let address = service.address.isEmpty ? instance.node.address : service.address
            for port in [Int(service.port)] + service.ports.map({ Int($0.port) }) where port > 0 {
                let place = MeshInstance.Place(address: address, port: port)
                if let other = owners.updateValue(name, forKey: place), other != name { shared.insert(place) }
            }
            return false
        }
        self.shared = shared
    }
}
