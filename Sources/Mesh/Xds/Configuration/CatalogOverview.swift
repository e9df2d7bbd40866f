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

extension ProxyConfigurations {
    /// The view is as large as the catalog, so it is followed only while a proxy needs it.
    func followOverview(_ isNeeded: Bool, for id: String) {
        guard self.proxies[id]?.followsOverview == !isNeeded else { return }
        self.proxies[id]?.followsOverview = isNeeded
        if isNeeded { self.retain(.overview) } else { self.release(.overview) }
    }

    func followOverview() async {
        await self.follow(.services) { registry in
            let began = ContinuousClock.now
            let overview = registry.map { CatalogOverview($0) }
            let took = ContinuousClock.now - began
            await self.update(overview: overview)
            // Collect services that appear together. In a large catalog, reading takes at most a twentieth of the time.
            try? await Task.sleep(for: max(.milliseconds(100), took * 20))
        }
    }

    /// - Parameter overview: nil as long as no server sends the catalog.
    private func update(overview: CatalogOverview?) {
        let overview = overview ?? self.cachedViews.overview ?? CatalogOverview()
        if Task.isCancelled || self.followers[.overview] == nil || overview == self.overview { return }
        let hasOtherServices = overview.outside != self.overview?.outside
        self.overview = overview
        self.isUnsaved = true
        for (id, proxy) in self.proxies where proxy.followsOverview { self.rebuild(id) }
        if hasOtherServices { self.permitAll() }
    }
}
