import Glibc
import NIOCore
import NIOSSL

/// A handshake has failed, and the server's certificate is not valid at this time.
public struct CertificateOutOfDate: Error, CustomStringConvertible {
    public let description: String

    /// Nil for any other failure. Call this on the channel's event loop, before the channel is closed.
    public init?(after error: any Error, on channel: any Channel) {
        guard case NIOSSLError.handshakeFailed = error,
            let certificate = try? channel.pipeline.syncOperations.nioSSL_peerCertificate()
        else { return nil }
        let now: Int = time(nil)
        if now > certificate.notValidAfter {
            self.description = "x509: certificate has expired \(now - certificate.notValidAfter) s ago"
        } else if now < certificate.notValidBefore {
            self.description =
                "x509: certificate is not yet valid, for \(certificate.notValidBefore - now) s: compare the clocks"
        } else {
            return nil
        }
    }
}
