/// A cluster IP and a port that lead to a service of the mesh.
public struct ClusterAddress: Sendable, Equatable, Codable {
    public var address: String
    public var port: Int
    public var service: String

    /// Empty unless the Service's name in the mesh is granted to its namespace.
    public static func all(of service: KubeService, _ grants: NameGrants) -> [ClusterAddress] {
        let name: String = (service.meta.annotations["service-name"] ?? service.meta.name).lowercased()
        guard grants.allows(name, in: service.meta.namespace), let port = service.chosenPort, port.isTCP else {
            return []
        }
        return service.clusterIPs.map { ClusterAddress(address: $0, port: port.port, service: name) }
    }
}
