import Cryptography

/// The result of a service's certificate request.
public struct MeshSignedLeaf: Sendable, Equatable, Codable {
    /// The leaf, then the certificates that lead to every root in use, in PEM.
    public var certificateChain: String
    public var serial: String
    public var notBefore: UnixSeconds
    public var notAfter: UnixSeconds
    /// The time from issue to expiry, in seconds.
    public var life: Int64
    /// The root above this leaf.
    public var rootID: String
}

/// Signs leaves. It contains a private key, which never leaves a server's memory.
public struct MeshIssuer: Sendable {
    public let trustDomain: String
    public let rootID: String
    public let leafLife: Int64
    let signer: MeshSigningPair
    let path: String

    /// Signs a PKCS #10 request for `uri`. The caller must have verified that the requester may have this name. Only
    /// the key is taken from the request. A request for another name is refused.
    ///
    /// - Parameter service: becomes the subject's common name, for human readers.
    /// - Parameter listener: the names of an agent's listeners. The certificate is for them then, and for no service.
    /// - Throws: `.signingRefused`, whose text names the problem.
    public func sign(
        csrDER: [UInt8], uri: String, service: String, dnsNames: [String] = [], listener: ServedNames? = nil,
        now: UnixSeconds
    ) throws(CertificatesError) -> MeshSignedLeaf {
        guard csrDER.count <= Self.requestBytesMax else { throw .signingRefused("too large") }
        guard let request = try? CertificateRequest(der: csrDER) else {
            throw .signingRefused("not a certificate signing request")
        }
        guard request.publicKey.kind == .elliptic(.p256) else { throw .signingRefused("the key must be P-256") }
        guard request.isSigned else { throw .signingRefused("the signature does not match the key") }
        guard request.publicKey != self.signer.certificate.certificate.publicKey else {
            throw .signingRefused("the key of the CA can't be used for a service")
        }
        try Self.checkNames(request, uri: uri, dnsNames: dnsNames)
        let expiry = self.signer.certificate.notAfter
        guard now < expiry else { throw .certificateExpired(notAfter: expiry, now: now) }
        let leaf: MeshCertificate =
            if let listener {
                try self.signer.listener(request.publicKey, uri: uri, names: listener, life: self.leafLife, now: now)
            } else {
                try self.signer.leaf(
                    request.publicKey, uri: uri, service: service, dnsNames: dnsNames, life: self.leafLife, now: now)
            }
        return MeshSignedLeaf(
            certificateChain: leaf.pem + self.path, serial: leaf.serial, notBefore: leaf.notBefore,
            notAfter: leaf.notAfter, life: leaf.notAfter.rawValue - now.rawValue, rootID: self.rootID)
    }

    private static let requestBytesMax = 16 * 1024

    /// A request may omit its names, but it must not contain names that the certificate will not have.
    private static func checkNames(
        _ request: CertificateRequest, uri: String, dnsNames: [String]
    ) throws(CertificatesError) {
        let names: [AlternativeName]?
        do {
            names = try request.extensions().alternativeNames()
        } catch {
            throw .signingRefused("the requested names can't be read")
        }
        for name in names ?? [] {
            switch name {
            case .uri(let wanted) where wanted == uri: continue
            case .dns(let wanted) where dnsNames.contains(wanted): continue
            case .uri(let wanted):
                throw .signingRefused("it requests \(wanted.prefix(512)), but may request only \(uri)")
            default: throw .signingRefused("it requests other names, but may request only \(uri)")
            }
        }
    }
}
