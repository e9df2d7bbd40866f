import JSON

/// Where other sites reach a pod of the chart's mesh gateway.
public struct GatewayEntrance: Sendable, Equatable {
    /// The name of the gateway in the catalog, and of its service account.
    public static let name: String = "mesh-gateway"
    /// The name of its Service.
    public static let service: String = "serai-mesh-gateway"
    /// The pod listens for peers here, and for datacenters at `SidecarPlan.inboundPort`.
    public static let peerListenerPort: Int = 20001

    public let host: String
    public let datacenterPort: Int
    public let peerPort: Int

    /// Nil while the Service has no address.
    /// - Parameters:
    ///   - given: the operator's choice of the host. Empty for none.
    ///   - node: the address of the pod's node.
    public init?(service: JSONValue, given: String, node: String) {
        let spec: JSONValue = service["spec"]
        let balancer: JSONValue = service["status"]["loadBalancer"]["ingress"].elements.first ?? .null
        let found: String? =
            switch spec["type"].text {
            case "NodePort": node
            case "LoadBalancer": balancer["ip"].text ?? balancer["hostname"].text
            default: spec["clusterIP"].text
            }
        func port(_ name: String) -> Int? {
            let port: JSONValue = spec["ports"].elements.first { Manifest.name($0) == name } ?? .null
            return Manifest.int(port[spec["type"].text == "NodePort" ? "nodePort" : "port"])
        }
        guard let host: String = given.isEmpty ? found : given, !host.isEmpty,
            let datacenterPort: Int = port("datacenters"), let peerPort: Int = port("peers")
        else { return nil }
        self.host = host
        self.datacenterPort = datacenterPort
        self.peerPort = peerPort
    }
}
