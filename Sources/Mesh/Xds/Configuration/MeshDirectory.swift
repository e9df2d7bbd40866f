import MeshPolicy
import Registry
import Units

/// The services of the mesh, with the catalog names of their sidecars. All names are in lower case.
struct MeshDirectory: Sendable, Equatable {
    static let suffix = "-sidecar-proxy"

    /// The names by service.
    private var names: [String: Set<String>]

    /// - Parameter registries: they complement each other.
    init(_ registries: [Registry]) {
        self.names = [:]
        for registry in registries { self.names.merge(registry.meshNames().value) { $0.union($1) } }
    }

    /// The services, in order.
    var services: [String] { self.names.keys.sorted() }

    func hasServices(of other: MeshDirectory) -> Bool { self.names.keys == other.names.keys }

    /// The services that have come or gone, or whose sidecars have other names.
    func services(changedSince other: MeshDirectory) -> Set<String> {
        Set(self.names.filter { other.names[$0.key] != $0.value }.keys).union(
            other.names.keys.filter { !self.contains($0) })
    }

    /// - Parameter service: in lower case.
    func contains(_ service: String) -> Bool { self.names[service] != nil }

    /// The result includes the default name of a sidecar, because nearly all sidecars have it. So it is followed even before
    /// there is a sidecar.
    static func names(of service: String, in directory: MeshDirectory?) -> Set<String> {
        Set([service, service + self.suffix]).union(directory?.names[service] ?? [])
    }
}
