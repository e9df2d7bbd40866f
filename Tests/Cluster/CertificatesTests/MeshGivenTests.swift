import Certificates
import Cryptography
import Testing

/// A company's own CA, which is external to the cluster.
private struct Company {
    let rootKey = PrivateKey.generate(.p384)
    let key = PrivateKey.generate()
    var maxPathLength: Int?

    private func make(
        _ subject: String, _ key: PublicKey, by issuer: String, _ issuerKey: PrivateKey,
        pathLength: Int?, trustDomain: String? = nil
    ) throws -> String {
        var extensions: [CertificateExtension] = [
            .authority(pathLength: pathLength), .usage(.certificateSigning), .subjectKey(key.identifier),
        ]
        if let trustDomain { extensions.append(try .names([.uri("spiffe://\(trustDomain)")])) }
        return try Certificate(
            subject: DistinguishedName([.commonName(subject)]), publicKey: key, notBefore: start.rawValue - days(1),
            notAfter: start.rawValue + days(900), extensions: extensions,
            issuer: DistinguishedName([.commonName(issuer)]), issuerKey: issuerKey
        ).pem + "\n"
    }

    func root() throws -> String {
        try self.make(
            "Company", self.rootKey.publicKey, by: "Company", self.rootKey, pathLength: self.maxPathLength)
    }

    func intermediate(pathLength: Int? = 0) throws -> String {
        try self.make(
            "Mesh", self.key.publicKey, by: "Company", self.rootKey, pathLength: pathLength)
    }

    /// A root certificate whose key is given to the cluster.
    func smallRoot(trustDomain: String? = nil) throws -> String {
        try self.make(
            "Small", self.key.publicKey, by: "Small", self.key, pathLength: self.maxPathLength,
            trustDomain: trustDomain)
    }
}

@Suite struct MeshGivenTests {
    @Test func aRootFromOutsideWithItsKeyTakesOver() throws {
        var mesh = try Mesh()
        let old = try mesh.roots()
        let company = Company()
        let root = try company.smallRoot()
        let material = MeshAuthorityMaterial(privateKey: company.key.pem, rootCertificate: root)
        #expect(try mesh.authority.configure(MeshAuthoritySettings(), material, at: 7, now: start))
        let leaf = try mesh.leaf(at: start).certificateChain
        #expect(try isTrusted(leaf, by: [root], at: start))
        #expect(try isTrusted(leaf, by: old, at: start))
    }

    @Test func anIntermediateFromOutsideSignsAndItsRootsKeyStaysOutside() throws {
        var mesh = try Mesh()
        let company = Company()
        let material = MeshAuthorityMaterial(
            // The output of `openssl ecparam -genkey`, in which the curve's name comes first.
            privateKey: "-----BEGIN EC PARAMETERS-----\nBggqhkjOPQMBBw==\n-----END EC PARAMETERS-----\n"
                + company.key.pem,
            rootCertificate: try company.root(), intermediateCertificate: try company.intermediate())
        let old = try mesh.roots()
        #expect(try mesh.authority.configure(MeshAuthoritySettings(), material, at: 7, now: start))
        let leaf = try mesh.leaf(at: start).certificateChain
        #expect(try isTrusted(leaf, by: [company.root()], at: start))
        #expect(try isTrusted(leaf, by: old, at: start))
        #expect(try mesh.authority.state.roots(at: 7).roots[0].keyBits == 384)
        // This CA can't sign the next root, because the cluster does not have its root key.
        let none = MeshAuthorityMaterial()
        #expect(throws: CertificatesError.self) {
            try mesh.authority.configure(MeshAuthoritySettings(), none, at: 7, now: start)
        }
        #expect(try mesh.roots().count == 2)
        #expect(
            try mesh.authority.configure(
                MeshAuthoritySettings(), none, withoutCrossSigning: true, at: 7, now: start))
        #expect(try certificates(mesh.leaf(at: start).certificateChain).count == 2)
    }

    @Test func whatDoesNotFitIsNamed() throws {
        let company = Company()
        let key = company.key.pem
        let (root, intermediate) = (try company.root(), try company.intermediate())
        var narrow = Company()
        narrow.maxPathLength = 0
        let cases: [(MeshAuthorityMaterial, String)] = [
            (.init(privateKey: "x"), "PrivateKey: not an unencrypted P-256 key in PEM, nor one of P-384, P-521 or RSA"),
            (
                .init(privateKey: company.rootKey.pem, rootCertificate: root, intermediateCertificate: intermediate),
                "PrivateKey: not an unencrypted P-256 key in PEM"
            ),
            (.init(rootCertificate: root), "PrivateKey: missing; RootCert and IntermediateCert need it"),
            (.init(privateKey: key, rootCertificate: "x"), "RootCert: not a certificate in PEM"),
            (.init(privateKey: key, rootCertificate: root), "PrivateKey: it does not belong to RootCert"),
            (
                .init(privateKey: key, rootCertificate: intermediate),
                "RootCert: it is not self-signed; put intermediate certificates into IntermediateCert"
            ),
            (
                .init(privateKey: key, intermediateCertificate: intermediate),
                "IntermediateCert: it needs RootCert"
            ),
            (
                .init(privateKey: key, rootCertificate: try Company().root(), intermediateCertificate: intermediate),
                "IntermediateCert: 'Mesh' was not signed by 'Company', which comes next"
            ),
            (
                .init(privateKey: narrow.key.pem, rootCertificate: try narrow.smallRoot()),
                "RootCert: it may not sign an intermediate (path length)"
            ),
            (
                .init(privateKey: key, rootCertificate: try company.smallRoot(trustDomain: "other.consul")),
                "RootCert: it is for spiffe://other.consul, this cluster is spiffe://"
            ),
        ]
        var mesh = try Mesh()
        let before = mesh.authority.state
        for (material, complaint) in cases {
            let found = failure {
                _ = try mesh.authority.configure(MeshAuthoritySettings(), material, at: 7, now: start)
            }
            guard case .invalidSetting(let text)? = found else {
                Issue.record("\(complaint): got \(String(describing: found))")
                continue
            }
            #expect(text.hasPrefix(complaint))
        }
        #expect(mesh.authority.state == before)
    }
}
