import JSON
import KubeMapping
import MeshPolicy

/// Decides which namespace may configure which entry.
public struct ResourcePermissions: Sendable {
    private let grants: NameGrants
    private let releaseNamespace: String

    public init(grants: NameGrants, releaseNamespace: String) {
        self.grants = grants
        self.releaseNamespace = releaseNamespace
    }

    /// Nil if the resource's namespace may configure that entry.
    func refusalOfName(of resource: ConfigResource) -> String? {
        let (namespace, name): (String, String) = (resource.meta.namespace, resource.entryName)
        if namespace == self.releaseNamespace { return nil }
        if name == "*" || resource.kind?.entryKind.onlyName != nil {
            return "this applies to all services, so it belongs in the namespace \(self.releaseNamespace)"
        }
        if name.isEmpty || self.grants.allows(name, in: namespace) { return nil }
        return "the namespace \(namespace) may not configure the service \(name.debugDescription): "
            + "add it to names.\(namespace) in the values of Serai's chart"
    }

    /// The entry of a resource whose name is permitted.
    func entry(of resource: ConfigResource) throws(ConfigResource.Invalid) -> ConfigResource.Entry {
        let entry: ConfigResource.Entry = try resource.entry.get()
        if let field = entry.privilegedField, resource.meta.namespace != self.releaseNamespace {
            throw ConfigResource.Invalid(
                text:
                    "spec: \(field) reaches beyond this service, so it belongs in the namespace \(self.releaseNamespace)"
            )
        }
        return entry
    }

    /// The response to an `AdmissionReview` of a resource. Nil if the bytes are no review.
    public func review(_ bytes: [UInt8]) -> JSONValue? {
        let request: JSONValue = ((try? JSONValue.parseWhole(bytes)) ?? .null)["request"]
        guard let uid: String = request["uid"].text else { return nil }
        let (object, old): (JSONValue, JSONValue) = (request["object"], request["oldObject"])
        // Labels and finalizers can always change.
        if !old.isNull, old["spec"] == object["spec"] { return PodReview.answer(to: uid, .untouched, warnings: []) }
        let meta: JSONValue = Manifest.setting("namespace", to: request["namespace"], in: object["metadata"])
        let resource = ConfigResource(Manifest.setting("metadata", to: meta, in: object))
        do throws(ConfigResource.Invalid) {
            if let text = self.refusalOfName(of: resource) { throw ConfigResource.Invalid(text: text) }
            return PodReview.answer(to: uid, .untouched, warnings: try self.entry(of: resource).warnings)
        } catch {
            return PodReview.answer(to: uid, .refused(error.text), warnings: [])
        }
    }
}
