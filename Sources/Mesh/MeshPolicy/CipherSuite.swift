/// The cipher suites for TLS 1.2, with their names in RFC 5289 and RFC 7905. The mesh's certificates have P-256 keys.
/// Suites for other keys are accepted in settings but never used.
public enum CipherSuite: String, Sendable, CaseIterable {
    case ecdsaAES128 = "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256"
    case ecdsaAES256 = "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384"
    case ecdsaChaCha = "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256"
    case rsaAES128 = "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256"
    case rsaAES256 = "TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384"
    case rsaChaCha = "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256"

    /// Envoy's name, which is OpenSSL's.
    public var envoyName: String {
        switch self {
        case .ecdsaAES128: "ECDHE-ECDSA-AES128-GCM-SHA256"
        case .ecdsaAES256: "ECDHE-ECDSA-AES256-GCM-SHA384"
        case .ecdsaChaCha: "ECDHE-ECDSA-CHACHA20-POLY1305"
        case .rsaAES128: "ECDHE-RSA-AES128-GCM-SHA256"
        case .rsaAES256: "ECDHE-RSA-AES256-GCM-SHA384"
        case .rsaChaCha: "ECDHE-RSA-CHACHA20-POLY1305"
        }
    }

    var fitsTheMesh: Bool { self.rawValue.hasPrefix("TLS_ECDHE_ECDSA_") }
}
