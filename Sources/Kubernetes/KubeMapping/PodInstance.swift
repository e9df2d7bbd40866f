/// How a meshed pod stands in the catalog. Its sidecar registers it, and its node's agent recognizes it by these names.
public enum PodInstance {
    /// An injected pod has this label with the value `injected`.
    public static let injectedLabel: String = Annotation.prefix + "connect-inject-status"
    public static let injectedSelector: String = injectedLabel + "=injected"

    public static let uidKey: String = "pod-uid"
    public static let nameKey: String = "pod-name"
    public static let namespaceKey: String = "k8s-namespace"

    /// The uid sets a pod apart from its successor of the same name.
    public static func id(service: String, uid: String) -> String { "\(service)-\(uid)" }

    /// The TTL check that follows the pod's readiness.
    public static func checkID(of instance: String) -> String { instance + ":ready" }

    public static func meta(namespace: String, name: String, uid: String) -> [String: String] {
        ["external-source": "kubernetes", self.namespaceKey: namespace, self.nameKey: name, self.uidKey: uid]
    }
}
