import JSON

/// Some endpoints of a Service. An endpoint that moves between slices can be in two of them.
public struct EndpointSlice: KubeObject {
    struct Endpoint: Sendable, Equatable {
        let address: String
        let isReady: Bool
        /// True if kube-proxy sends it calls.
        let getsCalls: Bool
        /// True if it gets calls only while no other endpoint does.
        let isLastResort: Bool
        let node: String?
        let zone: String?
        let targetKind: String?
        let targetName: String?
        /// The pod's uid, or its key in a slice without uids.
        let pod: String?

        init?(_ json: JSONValue, namespace: String) {
            // Kubernetes gives no meaning to further addresses.
            guard let address = json["addresses"].elements.first?.text else { return nil }
            let (conditions, target): (JSONValue, JSONValue) = (json["conditions"], json["targetRef"])
            self.address = address
            // With `publishNotReadyAddresses`, a terminating endpoint stays ready.
            self.isReady = conditions["ready"].flag != false && conditions["terminating"].flag != true
            self.getsCalls = conditions["ready"].flag != false
            self.isLastResort = conditions["serving"].flag != false && conditions["terminating"].flag == true
            self.node = json["nodeName"].text
            self.zone = json["zone"].text
            self.targetKind = target["kind"].text
            self.targetName = target["name"].text
            self.pod = target["uid"].text ?? target["name"].text.map { "\(namespace)/\($0)" }
        }
    }

    public static let serviceLabel: String = "kubernetes.io/service-name"

    public let meta: ObjectMeta
    /// The key of the Service.
    let service: String
    /// The endpoints' ports, by the names of the Service's ports.
    private(set) var ports: [String: Int] = [:]
    let endpoints: [Endpoint]

    public init(_ json: JSONValue) {
        let meta = ObjectMeta(of: json)
        self.meta = meta.bare
        self.service = "\(meta.namespace)/\(meta.labels[Self.serviceLabel] ?? "")"
        self.endpoints = json["endpoints"].elements.compactMap { Endpoint($0, namespace: meta.namespace) }
        for port in json["ports"].elements {
            self.ports[port["name"].text ?? ""] = port["port"].integer.map { Int($0) }
        }
    }
}

/// Where the node ports of a node are reached.
public struct NodePortHost: KubeObject {
    public let meta: ObjectMeta
    /// For callers outside.
    let address: String?
    let internalAddresses: [String]

    public init(_ json: JSONValue) {
        let all: [JSONValue] = json["status"]["addresses"].elements
        func first(_ type: String) -> String? { all.first { $0["type"].text == type }?["address"].text }
        self.meta = ObjectMeta(of: json).bare
        self.address = first("ExternalIP") ?? first("InternalIP")
        self.internalAddresses = all.filter { $0["type"].text == "InternalIP" }.compactMap { $0["address"].text }
    }
}

extension ObjectMeta {
    /// Without the parts that take most memory.
    var bare: ObjectMeta {
        var meta: ObjectMeta = self
        (meta.labels, meta.annotations) = ([:], [:])
        return meta
    }
}
