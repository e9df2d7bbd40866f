import HCL
import JSON
import KubeMapping
import MeshPolicy

/// The keys of an entry's `Meta` that say which resource has written it.
public enum OwnerKey {
    /// These two are Consul's.
    static let source: String = "external-source"
    static let datacenter: String = Annotation.prefix + "source-datacenter"
    static let cluster: String = "external-k8s-cluster"
    /// The uid of the CRD. Its deletion takes all resources with it, and must not take the entries.
    static let definition: String = "external-k8s-crd-uid"
    /// `NAMESPACE/NAME`.
    public static let resource: String = "external-k8s-resource"
    /// The resource has the annotation `migrate-entry`.
    static let migrates: String = "external-k8s-migrates"
}

/// A config entry as the servers have it.
public struct StoredEntry: Sendable, Equatable {
    /// In lower case.
    public let name: String
    let modifyIndex: UInt64
    let meta: [String: String]
    /// The normal form without `Meta`. Nil if this version can't read the entry.
    let content: [UInt8]?

    /// - Parameter json: an item of `/v1/config/KIND`.
    public init(_ json: JSONValue, of kind: ResourceKind) {
        self.name = ConfigEntry.documentName(kind.entryKind.onlyName ?? json["Name"].text ?? "")
        self.modifyIndex = UInt64(clamping: json["ModifyIndex"].integer ?? 0)
        self.meta = json["Meta"].texts
        let bare: JSONValue = Manifest.setting("Meta", to: .null, in: json)
        self.content = (try? ConfigEntry(unvalidated: HCLValue(json: bare)))?.body
    }
}
