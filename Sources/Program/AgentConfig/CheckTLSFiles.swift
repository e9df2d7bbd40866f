import HTTPAPI
import HealthChecks
import NIOSSL
import Sockets

/// The PEM files that checks use with `enable_agent_tls_for_checks`.
public struct CheckTLSFiles: Sendable, Equatable {
    /// The CA that must have signed the services' certificates. Without this file and the folder, the system's CAs are trusted.
    public var authority: String?
    /// A folder of CA files. It is used only when `authority` is not set.
    public var authorityFolder: String?
    /// The client certificate, for services that request one. It needs `key` too.
    public var certificate: String?
    public var key: String?

    public init() {}

    /// Reads the files. This call blocks.
    public func credentials() throws(ServerTLSError) -> ProbeCredentials {
        let folder = self.authority == nil ? self.authorityFolder : nil
        let authorities = try ServerTLS.authorities(file: self.authority, folder: folder)
        // An empty list would mean that the system's CAs are trusted.
        if let folder, authorities.isEmpty { throw .malformed(file: folder, reason: "contains no certificate") }
        var chain: [NIOSSLCertificate] = []
        var privateKey: NIOSSLPrivateKey?
        if let certificate = self.certificate, let key = self.key {
            chain = try ServerTLS.certificates(in: certificate)
            privateKey = try ServerTLS.key(in: key)
        }
        do {
            return try ProbeCredentials(authorities: authorities, chain: chain, key: privateKey)
        } catch {
            throw .refused(reason: "cert_file and key_file don't belong together, or TLS can't use them: \(error)")
        }
    }
}

extension AgentConfiguration {
    /// Consul uses the same files as for its RPC (`OutgoingTLSConfigForCheck`). Each key is taken from the most
    /// specific block that contains it.
    mutating func readCheckTLS(_ reader: ConfigurationReader) {
        guard reader.flag("enable_agent_tls_for_checks") == true else {
            for name in ["ca_file", "ca_path", "cert_file", "key_file"] {
                let key = "tls.internal_rpc.\(name)"
                guard reader.text(key) != nil, self.introduction == nil || !name.hasPrefix("ca_") else { continue }
                let place = reader.origins[key].map { "\($0): " } ?? ""
                self.warnings.append(
                    "\(place)\(key) has no effect without enable_agent_tls_for_checks: \(ConfigurationKeys.ownTLS)")
            }
            return
        }
        func text(_ name: String) -> String? {
            ["tls.internal_rpc.\(name)", "tls.defaults.\(name)", name].compactMap { reader.text($0) }.first
        }
        var files = CheckTLSFiles()
        files.authority = text("ca_file")
        files.authorityFolder = text("ca_path")
        files.certificate = text("cert_file")
        files.key = text("key_file")
        if (files.certificate == nil) != (files.key == nil) {
            self.warnings.append(
                "enable_agent_tls_for_checks: checks present no certificate: set both cert_file and key_file")
        }
        self.checkTLS = files
    }
}
