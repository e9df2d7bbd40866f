/// The `mesh` entry, which applies to every proxy.
public struct MeshSettings: Sendable, Equatable {
    public var incomingTLS = TLSParameters()
    public var outgoingTLS = TLSParameters()
    public var normalization = RequestNormalization()
    /// True closes redirected connections to addresses outside of the mesh.
    public var closesOtherDestinations = false
    /// True removes `X-Forwarded-Client-Cert` instead of appending to it.
    public var sanitizesForwardedClientCertificate = false

    public init() {}

    init(_ fields: EntryFields) {
        let tls = fields.object("TLS")
        self.incomingTLS = TLSParameters(tls.object("Incoming"))
        self.outgoingTLS = TLSParameters(tls.object("Outgoing"))
        self.closesOtherDestinations = fields.object("TransparentProxy").flag("MeshDestinationsOnly")
        let http = fields.object("HTTP")
        self.sanitizesForwardedClientCertificate = http.flag("SanitizeXForwardedClientCert")
        let normalization = http.object("Incoming").object("RequestNormalization")
        self.normalization.mergesSlashes = normalization.flag("MergeSlashes")
        let escaped = normalization.text("PathWithEscapedSlashesAction")
        if let action = RequestNormalization.EscapedSlashes(rawValue: escaped) {
            self.normalization.escapedSlashes = action
        }
        if let action = RequestNormalization.Underscores(rawValue: normalization.text("HeadersWithUnderscoresAction")) {
            self.normalization.underscores = action
        }
    }
}

/// Empty values mean the proxy's defaults.
public struct TLSParameters: Sendable, Equatable {
    public enum Version: String, Sendable, Comparable, CaseIterable {
        case v1_2 = "TLSv1_2"
        case v1_3 = "TLSv1_3"

        public static func < (left: Version, right: Version) -> Bool { left.rawValue < right.rawValue }
    }

    public var minimum: Version?
    public var maximum: Version?
    /// For TLS 1.2, with Envoy's names.
    public var cipherSuites: [CipherSuite] = []

    public init() {}

    init(_ fields: EntryFields) {
        self.minimum = Version(rawValue: fields.text("TLSMinVersion"))
        self.maximum = Version(rawValue: fields.text("TLSMaxVersion"))
        self.cipherSuites = fields.texts("CipherSuites").compactMap { CipherSuite(rawValue: $0) }
    }
}
