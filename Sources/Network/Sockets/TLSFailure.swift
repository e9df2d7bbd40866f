import NIOSSL

/// Why TLS failed, in Go's words where there are any. BoringSSL's own texts contain a source path of the build machine.
public enum TLSFailure {
    /// Nil when the error is not from TLS.
    public static func reason(_ error: any Error) -> String? {
        if let error = error as? NIOSSLError { return self.text(of: error) }
        if let error = error as? BoringSSLError { return self.text(ofHandshake: error) }
        if let error = error as? NIOSSLExtraError { return self.text(ofExtra: error) }
        if let error = error as? ServerNameMissing { return "tls: \(error)" }
        if let error = error as? CertificateOutOfDate { return "\(self.failed): \(error)" }
        return nil
    }

    /// True if the peer's certificate is untrusted, expired or for another name.
    public static func isInvalidCertificate(_ error: any Error) -> Bool {
        switch error {
        case is ServerNameMissing, is CertificateOutOfDate: true
        case let error as NIOSSLExtraError: error == .failedToValidateHostname
        case NIOSSLError.unableToValidateCertificate, NIOSSLError.noCertificateToValidate: true
        case NIOSSLError.handshakeFailed(.sslError(let stack)):
            stack.contains { self.name(in: $0.description) == "CERTIFICATE_VERIFY_FAILED" }
        default: false
        }
    }

    /// The other side has closed the connection.
    public static let ended: String = "EOF"

    private static let unknown = "tls: handshake failure"
    private static let failed: String = "tls: failed to verify certificate"
    /// BoringSSL does not pass on its reason. This is the usual one, since the name and the dates have their own errors.
    private static let unverified: String =
        "\(failed): x509: certificate signed by unknown authority, or its chain is not valid"

    private static func text(of error: NIOSSLError) -> String {
        switch error {
        case .handshakeFailed(let cause), .shutdownFailed(let cause): self.text(ofHandshake: cause)
        case .unableToValidateCertificate, .noCertificateToValidate: self.unverified
        case .uncleanShutdown: "unexpected EOF"
        default: self.unknown
        }
    }

    private static func text(ofHandshake error: BoringSSLError) -> String {
        switch error {
        case .sslError(let stack), .unknownError(let stack), .invalidSNIName(let stack), .failedToSetALPN(let stack):
            guard let first = stack.first else { return self.unknown }
            return self.text(ofInternal: first)
        case .zeroReturn, .syscallError:
            return self.ended
        default:
            return self.unknown
        }
    }

    private static func text(ofInternal error: BoringSSLInternalError) -> String {
        if error == .eofDuringHandshake { return self.ended }
        let name = self.name(in: error.description)
        switch name {
        case "": return self.unknown
        case "WRONG_VERSION_NUMBER": return "tls: first record does not look like a TLS handshake"
        case "CERTIFICATE_VERIFY_FAILED": return self.unverified
        default: return "tls: " + name.lowercased().split(separator: "_").joined(separator: " ")
        }
    }

    /// The `NAME` in `Error: 1 error:1:SSL routines:OPENSSL_internal:NAME at /a/path:127`; "" when there is none.
    private static func name(in text: String) -> String {
        let parts = text.split(separator: ":")
        guard let place = parts.firstIndex(of: "OPENSSL_internal"), place + 1 < parts.count else { return "" }
        return String(parts[place + 1].prefix { $0 != " " })
    }

    /// The text after the colon in `NIOSSLExtraError.kind: what happened`.
    private static func text(ofExtra error: NIOSSLExtraError) -> String {
        let text = error.description.replacing("<none>", with: "the IP address")
        guard let colon = text.firstIndex(of: ":") else { return self.unknown }
        return "tls: \(text[text.index(after: colon)...].drop { $0 == " " })"
    }
}
