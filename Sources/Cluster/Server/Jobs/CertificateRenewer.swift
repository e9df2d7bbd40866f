import Certificates
import Logging
import NodeParts
import Transport

/// Renews this server's certificate. It looks each second, because a clock that is set right can make the certificate
/// useless at any moment.
struct CertificateRenewer: RepeatedJob {
    let server: Server
    var times: RenewalTimes = .init()

    mutating func work() async { await self.server.renewCertificateIfDue(&self.times, now: .now()) }
}

extension Server {
    /// Issues a new certificate when `RenewalTimes` says so. Connections use it from their next handshake on.
    public func renewCertificateIfDue(_ times: inout RenewalTimes, now: UnixSeconds) async {
        let current = self.security.credentials
        if times.attemptIsDue(current, now: now) {
            do {
                try await self.files.run { try self.certify(with: self.authority, now: now) }
                self.logger.info("certificate renewed", metadata: ["until": "\(self.credentials.expiry)"])
            } catch {
                self.logger.error("the certificate could not be renewed", metadata: ["error": "\(error)"])
            }
        }
        if let warning = times.warning(self.security.credentials, now: now) { self.logger.warning("\(warning)") }
    }
}
