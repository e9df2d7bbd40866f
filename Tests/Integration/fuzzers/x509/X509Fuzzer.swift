import Certificates
import Cryptography
import FuzzDriver
import Units

/// Input: a certificate or a certificate request in DER, as the cluster's port gets them from strangers. No input is ever
/// trusted, because nobody has the key of this cluster. Changed bytes break a signature, so the fuzzer also signs what it has
/// read with keys of its own. Then the checks behind the signature see it, too.
private struct Port {
    /// The clock is fixed, so that an input does the same on every day. The seeds are valid then.
    private let now = UnixSeconds(2_000_000_000)
    private let authority: CertificateAuthority
    private let identity: NodeIdentity
    /// A verifier keeps the token's hash in an enum, where LeakSanitizer does not see the pointer.
    private let token: JoinToken
    private let verifiers: [CertificateVerifier]
    private let key = PrivateKey.generate()
    private let name = DistinguishedName([.commonName("own")])
    /// Trusts `key`, for the cluster in the seeds.
    private let trusting: CertificateVerifier
    private let nodeName: DistinguishedName

    init() throws {
        let secret = ClusterSecret.generate(now: self.now)
        self.authority = try CertificateAuthority(secret)
        self.identity = try NodeIdentity(clusterID: secret.clusterID, role: .agent, name: "n1", nodeID: NodeID(1))
        self.token = try JoinToken(role: .agent, secret: secret, now: self.now)
        self.verifiers = [try self.authority.verifier, CertificateVerifier(token: self.token)]
        self.nodeName = try CertificateRequest(der: NodeKey.generate().certificateRequest(name: "n1")).subject
        let own = try Certificate(
            subject: self.name, publicKey: self.key.publicKey, notBefore: 0, notAfter: 2 * self.now.rawValue,
            extensions: [.authority(pathLength: 0), .usage(.certificateSigning)], issuer: self.name,
            issuerKey: self.key)
        self.trusting = try CertificateVerifier(clusterID: "6ba7b810-9dad-41d1-80b4-00c04fd430c8", caDER: own.der)
    }

    func check(_ input: [UInt8]) {
        for verifier in self.verifiers {
            let found = try? verifier.verify(chainDER: [input, input, self.authority.certificateDER], now: self.now)
            invariant(found == nil, "a stranger's certificate is trusted")
        }
        do {
            if let certificate = try? Certificate(der: input) { try self.check(certificate) }
            if let request = try? CertificateRequest(der: input) { try self.check(request) }
        } catch {
            invariant(false, "what was read can't be written and read again: \(error)")
        }
    }

    private func check(_ read: Certificate) throws {
        _ = (read.subject.description, read.issuer.commonName, read.isSigned(by: read.publicKey))
        try self.check(read.extensions)
        let signed = try Certificate(
            subject: read.subject, publicKey: read.publicKey, serialNumber: read.serialNumber,
            notBefore: read.notBefore, notAfter: read.notAfter, extensions: read.extensions, issuer: self.name,
            issuerKey: self.key)
        let again = try Certificate(der: signed.der)
        invariant(
            again.subject == read.subject && again.publicKey == read.publicKey && again.extensions == read.extensions
                && again.serialNumber == read.serialNumber
                && (again.notBefore, again.notAfter) == (read.notBefore, read.notAfter),
            "a certificate changes when it is written")
        guard let identity = try? self.trusting.verify(chainDER: [signed.der], now: self.now) else { return }
        let (names, constraints) = (try read.extensions.alternativeNames(), try read.extensions.basicConstraints())
        invariant(
            names?.contains(.uri(identity.uri)) == true, "\(identity) is not spelled like this in the certificate")
        invariant(constraints == .leaf, "a CA passes as a node")
    }

    /// Each extension that can be read must be written in the same bytes.
    private func check(_ extensions: [CertificateExtension]) throws {
        var written: [CertificateExtension] = []
        switch try? extensions.basicConstraints() {
        case .authority(let length)?: written.append(.authority(pathLength: length))
        case .leaf?: written.append(.leaf)
        case nil: break
        }
        if let usage = try? extensions.keyUsage() { written.append(.usage(usage)) }
        if let usages = try? extensions.extendedKeyUsage() { written.append(.extendedUsage(usages)) }
        if let names = try? extensions.alternativeNames() { written.append(try .names(names)) }
        if let identifier = try? extensions.subjectKeyIdentifier() { written.append(.subjectKey(identifier)) }
        for entry in written {
            let read = extensions.first { $0.identifier == entry.identifier }
            invariant(read?.value == entry.value, "extension \(entry.identifier) has two encodings")
        }
    }

    /// Whatever a request asks for, its certificate has the identity that the CA has decided on.
    private func check(_ read: CertificateRequest) throws {
        _ = read.subject.description
        var requests = [read]
        if let extensions = try? read.extensions() {
            try self.check(extensions)
            requests.append(try CertificateRequest(subject: self.nodeName, key: self.key, extensions: extensions))
        }
        for request in requests {
            let issued = try? self.authority.sign(
                csrDER: request.der, as: self.identity, granting: { ServedNames(dns: [], addresses: $0.addresses) },
                now: self.now
            )
            guard let issued else { continue }
            let found = try self.verifiers[0].verify(chainDER: [issued], now: self.now)
            invariant(request.isSigned && found == self.identity, "a request got the identity \(found)")
        }
    }
}

@main
struct Fuzzer {
    static func main() throws { FuzzDriver.run(try Port().check) }
}
