import AccessPolicy
import Certificates
import ClusterAPI
import HTTPAPI
import MeshCA
import MeshPolicy
import NIOCore
import NIOSSL
import Registry
import Units

/// The certificates that API gateways show to their clients (`inline-certificate`). The keys are sealed in the replicated state.
public enum GatewayCertificates {
    /// The entry as it is stored.
    static func sealed(_ entry: ConfigEntry, _ api: HTTPAPI) throws(APIError) -> ConfigEntry {
        guard entry.kind == .inlineCertificate, !entry.privateKey.isEmpty else { return entry }
        if entry.privateKey == ConfigEntry.hiddenKey {
            throw APIError(500, "PrivateKey: write the key itself; only a token with mesh:write can read it")
        }
        try self.check(entry)
        let secrets = try api.server.tokenSecrets
        do throws(ClusterError) {
            return entry.with(
                privateKey: try secrets.sealKey(entry.privateKey, ofCertificate: entry.documentName))
        } catch {
            throw APIError(error)
        }
    }

    /// Whoever may write a certificate may read its key. So Terraform finds what it has written.
    static func showsKeys(to caller: Caller) -> Bool {
        caller.permits(ConfigEntry.Kind.inlineCertificate.needToWrite(""))
    }

    /// Nil if the caller may not see the key, or if it was sealed by another cluster, whose backup was restored.
    static func key(of entry: ConfigEntry, for caller: Caller, _ api: HTTPAPI) -> String? {
        guard entry.kind == .inlineCertificate, self.showsKeys(to: caller) else { return nil }
        return try? api.server.tokenSecrets.openKey(entry.privateKey, ofCertificate: entry.documentName)
    }

    /// Envoy would refuse a certificate whose key does not fit.
    public static func check(_ entry: ConfigEntry) throws(APIError) {
        let chain: [NIOSSLCertificate]
        do {
            chain = try NIOSSLCertificate.fromPEMBytes(Array(entry.certificateChain.utf8))
            if chain.isEmpty { throw NIOSSLError.failedToLoadCertificate }
        } catch {
            throw APIError(500, "Certificate: must be a certificate in PEM, with its intermediates after it")
        }
        do {
            let key = try NIOSSLPrivateKey(bytes: Array(entry.privateKey.utf8), format: .pem)
            _ = try NIOSSLContext(
                configuration: .makeServerConfiguration(
                    certificateChain: chain.map { .certificate($0) }, privateKey: .privateKey(key)))
        } catch {
            throw APIError(500, "PrivateKey: must be the certificate's key in PEM, without a password")
        }
    }

    /// Gives an agent the certificate and its key if the agent runs a gateway that shows it.
    static func read(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        guard request.isFromAgent, let node = request.origin else {
            throw APIError(403, "only agents can use this route")
        }
        guard let wanted = MeshWire.decode(GatewayCertificateRequest.self, request.body.readableBytesView) else {
            throw APIError(400, "Request decode failed: not a request for a certificate")
        }
        let certificates = try api.certificates(forNode: node, id: request.originID)
        let answer = try await APIError.converting(await certificates.certificate(wanted))
        return APIResponse(content: .json, body: ByteBuffer(bytes: MeshWire.encode(answer)))
    }
}
