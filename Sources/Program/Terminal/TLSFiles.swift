import Files
import NIOSSL
import Units
import WebClient

/// The TLS settings for an https connection to an agent: the CA to trust and the client's certificate.
public struct TLSFiles: Sendable {
    public var caFile: String?
    public var caPath: String?
    public var certificate: String?
    public var key: String?
    /// The name that the agent's certificate must have, if it differs from the host name of the connection.
    var serverName: String?
    public var verify: Bool

    public func configuration() throws -> TLSConfiguration {
        var tls = WebClient.Settings().tls
        if let roots = try self.roots() {
            tls.trustRoots = .certificates(roots)
        } else {
            tls.additionalTrustRoots = [.certificates(Self.clusterAuthorities())]
        }
        if let certificate, let key {
            do {
                tls.certificateChain = try NIOSSLCertificate.fromPEMBytes(UserFiles.pem(certificate)).map {
                    .certificate($0)
                }
                tls.privateKey = .privateKey(try NIOSSLPrivateKey(bytes: UserFiles.pem(key), format: .pem))
            } catch {
                throw CommandFailure(
                    "Error connecting to agent: -client-cert \(certificate) and -client-key \(Secret.shown(path: key)) can't be used: \(error)"
                )
            }
        } else if self.certificate != nil || self.key != nil {
            throw CommandFailure(
                "Error connecting to agent: -client-cert and -client-key belong together: give both or neither")
        }
        if !self.verify { tls.certificateVerification = .none }
        return tls
    }

    /// Where an agent on this machine keeps the certificate of its cluster's CA: the folder that systemd creates for it, and
    /// the usual data directory, which other users can't read.
    public static let clusterFiles = ["/run/serai/ca.pem", "/var/lib/serai/ca.pem"]

    /// Empty on other machines.
    private static func clusterAuthorities() -> [NIOSSLCertificate] {
        let files = self.clusterFiles.lazy.compactMap { try? Self.certificates($0, "CA File") }
        return files.first { !$0.isEmpty } ?? []
    }

    private func roots() throws -> [NIOSSLCertificate]? {
        if let caFile { return try Self.certificates(caFile, "CA File") }
        guard let caPath else { return nil }
        let files: [String]
        do throws(FileFailure) {
            files = try Folder.files(in: caPath)
        } catch {
            throw CommandFailure("Error connecting to agent: Error loading CA path: \(error.text)")
        }
        let found = try files.flatMap { try Self.certificates($0, "CA path") }
        if found.isEmpty { throw CommandFailure("Error connecting to agent: no CA certificate in \(caPath)") }
        return found
    }

    private static func certificates(_ path: String, _ what: String) throws -> [NIOSSLCertificate] {
        let bytes: [UInt8]
        do throws(FileFailure) {
            bytes = try UserFiles.pem(path)
        } catch {
            throw CommandFailure("Error connecting to agent: Error loading \(what): \(error.text)")
        }
        do {
            return try NIOSSLCertificate.fromPEMBytes(bytes)
        } catch {
            throw CommandFailure("Error connecting to agent: Error loading \(what): \(path) holds no certificate")
        }
    }
}
