import ClusterAPI
import MeshPolicy
import Registry
import Units

/// The services of the mesh, with the catalog names of their sidecars. All names are in lower case.
struct MeshDirectory: Sendable, Equatable {
    static let suffix = "-sidecar-proxy"

    /// By service.
    private var names: [String: Set<String>]

    /// - Parameter registries: they complement each other.
    init(_ registries: [Registry]) {
        self.names = [:]
        for registry in registries { self.names.merge(registry.meshNames().value) { $0.union($1) } }
    }

    /// In order.
    var services: [String] { self.names.keys.sorted() }

    /// - Parameter service: in lower case.
    func contains(_ service: String) -> Bool { self.names[service] != nil }

    /// Also contains the default name of a sidecar, because nearly all sidecars have it. So it is followed even before
    /// there is a sidecar.
    static func names(of service: String, in directory: MeshDirectory?) -> Set<String> {
        Set([service, service + self.suffix]).union(directory?.names[service] ?? [])
    }
}

extension ProxyConfigurations {
    func followDirectory() async {
        await self.follow(.meshNames) { registry in
            await self.update(directoryFrom: registry)
            // Collect services that appear together.
            try? await Task.sleep(for: .milliseconds(20))
        }
    }

    /// - Parameter registry: nil as long as no server can be reached.
    func update(directoryFrom registry: Registry?) {
        let known = registry.map { [$0] } ?? []
        // The catalog may lack services that are registered here, but the saved state contains them.
        let directory = MeshDirectory(registry == nil || self.isSettling ? known + self.cachedViews.registries : known)
        if Task.isCancelled || self.followers[.directory] == nil || directory == self.directory { return }
        let before = self.directory
        self.directory = directory
        for cluster in self.destinations.keys { self.look(for: cluster) }
        // `*` in a gateway's config entry means all of these services.
        if directory.services != before?.services { self.rebuildAll() }
    }

    /// The services behind a gateway, with `*` replaced by all matching services. Nil as long as the directory is unknown.
    func services(behindGateway gateway: String, _ policy: Registry) -> [String]? {
        guard let directory else { return nil }
        let behind = policy.services(behindIngressGateway: gateway, among: directory.services)
        return Set(behind.map(\.service.asciiLowercased)).sorted()
    }
}
