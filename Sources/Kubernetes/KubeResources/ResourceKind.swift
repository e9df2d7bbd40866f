import MeshPolicy
import Units

/// Consul's custom resources for config entries. An entry depends only on those of earlier kinds.
public enum ResourceKind: String, Sendable, CaseIterable {
    case mesh = "Mesh"
    case proxyDefaults = "ProxyDefaults"
    case serviceDefaults = "ServiceDefaults"
    case serviceResolver = "ServiceResolver"
    case serviceSplitter = "ServiceSplitter"
    case serviceRouter = "ServiceRouter"
    case serviceIntentions = "ServiceIntentions"

    public static let group: String = "consul.hashicorp.com"
    public static let apiVersion: String = group + "/v1alpha1"

    public var entryKind: ConfigEntry.Kind {
        switch self {
        case .mesh: .mesh
        case .proxyDefaults: .proxyDefaults
        case .serviceDefaults: .serviceDefaults
        case .serviceResolver: .serviceResolver
        case .serviceSplitter: .serviceSplitter
        case .serviceRouter: .serviceRouter
        case .serviceIntentions: .serviceIntentions
        }
    }

    public var plural: String {
        let name: String = self.rawValue.lowercased()
        return name.hasSuffix("s") ? name : name + (self == .mesh ? "es" : "s")
    }

    /// The path of the resources in all namespaces.
    public var collection: String { "/apis/\(Self.apiVersion)/\(self.plural)" }

    public func path(namespace: String, name: String) -> String {
        "/apis/\(Self.apiVersion)/namespaces/\(PercentEncoding.of(namespace))/\(self.plural)/\(PercentEncoding.of(name))"
    }

    /// The path of the CustomResourceDefinition.
    public var definition: String {
        "/apis/apiextensions.k8s.io/v1/customresourcedefinitions/\(self.plural).\(Self.group)"
    }
}
