/// A cluster IP and a port that may lead to a service of the mesh.
public struct ClusterAddress: Sendable, Equatable, Codable {
    public var address: String
    public var port: Int
    public var service: String
    private var namespace: String
    /// True if `service-name` has chosen the service.
    private var isNamed: Bool

    /// An instance in the mesh must have this meta. A Service's own name may be that of a foreign service by chance.
    public var requiredMeta: [String: String] { self.isNamed ? [:] : [PodInstance.namespaceKey: self.namespace] }

    public func isAllowed(by grants: NameGrants) -> Bool { grants.allows(self.service, in: self.namespace) }

    public static func all(of service: KubeService) -> [ClusterAddress] {
        guard let port = service.chosenPort, port.isTCP else { return [] }
        let chosen: String? = service.meta.annotations["service-name"]
        return service.clusterIPs.map {
            ClusterAddress(
                address: $0, port: port.port, service: (chosen ?? service.meta.name).lowercased(),
                namespace: service.meta.namespace, isNamed: chosen != nil)
        }
    }
}
