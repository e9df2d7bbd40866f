import JSON

/// A pod with the label of the webhook. It registers itself, so the sync leaves it out.
public struct InjectedPod: KubeObject {
    struct Sidecar: Sendable, Equatable {
        /// The name of the pod's service account.
        let service: String
        /// The default port. 0 for none.
        let port: Int
        let isTransparent: Bool
        /// The ports that callers reach around the sidecar.
        let excludedPorts: [Int]
        /// The ports on which Envoy waits for the pod's own calls.
        let upstreamPorts: [Int]

        /// The name of a port behind the sidecar, which is "" for the default port. Nil if calls go around the sidecar.
        func name(of port: Int) -> String? {
            if port == self.port || port == SidecarPlan.inboundPort { return "" }
            return self.excludedPorts.contains(port) || port == SidecarPlan.statusPort ? nil : String(port)
        }

        /// True if a caller at this port could control Envoy, or make calls with the pod's identity.
        func reserves(_ port: Int) -> Bool {
            port == SidecarPlan.adminPort || self.upstreamPorts.contains(port)
                || (self.isTransparent && port == SidecarPlan.outboundPort)
        }
    }

    public let meta: ObjectMeta
    /// Nil if the pod has only the label, as one of Consul's has.
    let sidecar: Sidecar?
    /// Nil until the pod has one.
    let address: String?
    let node: String?
    /// The address of such a pod may belong to another one.
    var hasEnded: Bool

    public init(_ json: JSONValue) {
        let spec: JSONValue = json["spec"]
        let texts: [String] = spec["initContainers"].elements.compactMap {
            Manifest.variable(SidecarPlan.variable, of: $0)
        }
        let plan: SidecarPlan? = try? SidecarPlan(text: texts.last ?? "")
        self.meta = ObjectMeta(of: json).bare
        self.sidecar = plan.map {
            Sidecar(
                service: spec["serviceAccountName"].text ?? "default", port: $0.port, isTransparent: $0.isTransparent,
                excludedPorts: $0.excludedInboundPorts + [$0.metrics?.port].compactMap { $0 },
                upstreamPorts: $0.upstreams.map(\.port))
        }
        self.address = json["status"]["podIP"].text
        self.node = spec["nodeName"].text
        self.hasEnded = ["Succeeded", "Failed"].contains(json["status"]["phase"].text ?? "")
    }

    /// The ways in which an endpoint can refer to it.
    var references: [String] { [self.meta.uid, self.meta.key] }
}
