import HCL

/// The fields of an `inline-certificate`. Only servers can read the stored key, because it is sealed. They give it to the
/// gateways that show the certificate, and to callers that may write the entry.
extension ConfigEntry {
    /// In PEM.
    public var certificateChain: String { self.fields.text("Certificate") }
    public var privateKey: String { self.fields.text("PrivateKey") }

    public func with(privateKey: String) -> ConfigEntry {
        let fields = (self.content.fields ?? []).map { field in
            field.name == "PrivateKey" ? HCLField(field.name, HCLValue(.text(privateKey))) : field
        }
        var entry = self
        entry.content = HCLValue(.object(fields))
        return entry
    }

    /// Callers that may not write the entry get this text instead of its key.
    public static let hiddenKey = "(hidden)"

    /// The stored names of the certificates that the servers keep for an API gateway, in lower case.
    public var inlineCertificates: Set<String> {
        guard self.kind == .apiGateway else { return [] }
        let references = self.fields.list("Listeners").flatMap { GatewayListener($0).certificates }
        return Set(
            references.filter { $0.kind == Kind.inlineCertificate.rawValue }.map { Self.documentName($0.name) })
    }
}
