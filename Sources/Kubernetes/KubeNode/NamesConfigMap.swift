import JSON
import KubeClient
import KubeMapping
import Logging

/// The operator's grants in a ConfigMap, under the key `names`. A mounted file would show a change up to 90 s later.
public struct NamesConfigMap: KubeObject {
    public let meta: ObjectMeta
    private let text: String

    public init(_ json: JSONValue) {
        self.meta = ObjectMeta(of: json)
        self.text = json["data"]["names"].text ?? ""
    }

    /// Reports the grants after each list and change, until it is cancelled. A bad or missing ConfigMap changes nothing.
    /// - Parameter key: `NAMESPACE/NAME`.
    public static func follow(
        _ key: String, kube: KubeClient, logger: Logger, report: @Sendable (NameGrants) async -> Void
    ) async {
        let (namespace, name): (Substring, Substring) = (key.prefix { $0 != "/" }, key.drop { $0 != "/" }.dropFirst())
        await kube.follow(
            Self.self, at: "/api/v1/namespaces/\(namespace)/configmaps", fields: "metadata.name=\(name)", logger: logger
        ) { change in
            let found: NamesConfigMap?
            switch change {
            case .listed(let all): found = all.first
            case .changed(let one): found = one
            case .deleted: found = nil
            case .lost: return
            }
            do {
                await report(try NameGrants(json: found?.text ?? ""))
            } catch {
                logger.warning(
                    "kubernetes.names_config_map can't be used, so the grants stay as they are",
                    metadata: ["name": "\(key)", "reason": found == nil ? "it does not exist" : "\(error)"])
            }
        }
    }
}
