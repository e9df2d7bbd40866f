/// A certificate that a gateway's Envoy gets from the operator's own server (`SDS`). Serai never sees it.
public struct ServedCertificate: Sendable, Hashable {
    /// A cluster of Envoy's bootstrap configuration.
    public var cluster: String
    public var resource: String

    /// Nil if no layer has a `CertResource`.
    /// - Parameter layers: objects with a field `TLS`. The first one that has a value decides.
    init?(_ layers: EntryFields...) {
        func text(_ name: String) -> String {
            layers.lazy.map { $0.object("TLS").object("SDS").text(name) }.first { !$0.isEmpty } ?? ""
        }
        (self.cluster, self.resource) = (text("ClusterName"), text("CertResource"))
        if self.resource.isEmpty { return nil }
    }
}

extension EntryFields {
    /// True if the object's own `TLS` says something about SDS.
    var namesSDS: Bool { !self.object("TLS").object("SDS").isEmpty }
}

extension EntryChecks {
    /// - Parameter certificate: what the object has, with the values that it inherits.
    mutating func sds(_ certificate: ServedCertificate?, of object: EntryFields, at path: String) {
        self.demand(
            !object.namesSDS || object.object("TLS").object("SDS").has("CertResource"), path + "TLS.SDS.CertResource",
            "is required")
        self.demand(certificate?.cluster != "", path + "TLS.SDS.ClusterName", "is required with a CertResource")
    }
}
