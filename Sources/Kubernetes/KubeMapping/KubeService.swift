import JSON

/// A Service of Kubernetes.
public struct KubeService: KubeObject {
    public struct Port: Sendable, Equatable {
        /// It may be empty if the Service has only one port.
        public var name: String
        public var port: Int
        public var nodePort: Int?
        public var isTCP: Bool
    }

    public enum Kind: String, Sendable {
        case clusterIP = "ClusterIP"
        case nodePort = "NodePort"
        case loadBalancer = "LoadBalancer"
        case externalName = "ExternalName"
    }

    public var meta: ObjectMeta
    public var kind: Kind
    /// Empty for a headless Service.
    public var clusterIPs: [String]
    public var externalIPs: [String]
    /// The addresses or host names of the load balancer.
    public var ingress: [String]
    /// The load balancer's addresses that kube-proxy serves itself.
    var balancedIPs: [String]
    public var ports: [Port]
    var selector: [String: String]
    var hasAffinity: Bool
    /// True if calls stay on the caller's node.
    var isLocal: Bool

    public init(_ json: JSONValue) {
        let spec: JSONValue = json["spec"]
        self.meta = ObjectMeta(of: json)
        self.kind = spec["type"].text.flatMap(Kind.init(rawValue:)) ?? .clusterIP
        self.clusterIPs = spec["clusterIPs"].elements.compactMap(\.text).filter { $0 != "None" }
        self.selector = spec["selector"].texts
        self.hasAffinity = spec["sessionAffinity"].text == "ClientIP"
        self.isLocal = spec["internalTrafficPolicy"].text == "Local"
        self.externalIPs = spec["externalIPs"].elements.compactMap(\.text)
        let ingress: [JSONValue] = json["status"]["loadBalancer"]["ingress"].elements
        self.ingress = ingress.compactMap { $0["ip"].text ?? $0["hostname"].text }
        self.balancedIPs = ingress.filter { $0["ipMode"].text != "Proxy" }.compactMap { $0["ip"].text }
        self.ports = spec["ports"].elements.map { port in
            Port(
                name: port["name"].text ?? "", port: Int(port["port"].integer ?? 0),
                nodePort: port["nodePort"].integer.map { Int($0) }, isTCP: port["protocol"].text ?? "TCP" == "TCP")
        }
    }

    /// The port whose name or number `service-port` has, or the first one. Nil if there is no such port.
    public var chosenPort: Port? {
        guard let wanted = self.meta.annotations["service-port"] else { return self.ports.first }
        return self.ports.first { $0.name == wanted || $0.port == Int(wanted) }
    }
}
