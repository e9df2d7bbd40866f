import Certificates
import Cryptography
import Testing

private func request(
    _ names: [AlternativeName], key: PrivateKey = .generate(), isAuthority: Bool = false
) throws -> [UInt8] {
    var extensions: [CertificateExtension] = [.extendedUsage([.clientAuthentication])]
    if !names.isEmpty { extensions.append(try .names(names)) }
    if isAuthority { extensions.append(.authority(pathLength: nil)) }
    return try CertificateRequest(
        subject: DistinguishedName([.commonName("admin")]), key: key, extensions: extensions
    ).der
}

@Suite struct MeshIssuerTests {
    private func sign(_ csr: [UInt8], _ mesh: Mesh, dnsNames: [String] = []) throws -> Certificate {
        let leaf = try mesh.authority.issuer().sign(
            csrDER: csr, uri: mesh.uri("web"), service: "web", dnsNames: dnsNames, now: start)
        return try certificates(leaf.certificateChain)[0]
    }

    @Test func aLeafNamesTheServiceAndServesBothEnds() throws {
        let mesh = try Mesh()
        let key = MeshKey()
        let leaf = try self.sign(key.request(uri: mesh.uri("web")), mesh, dnsNames: ["web.svc.default.x.consul"])
        let names = try #require(try leaf.extensions.alternativeNames())
        #expect(
            names == [.uri(mesh.uri("web")), .dns("web.svc.default.x.consul")])
        let usages = try #require(try leaf.extensions.extendedKeyUsage())
        #expect(usages.contains(.clientAuthentication) && usages.contains(.serverAuthentication))
        #expect(key.fits(certificateChain: leaf.pem, uri: mesh.uri("web")))
        #expect(!key.fits(certificateChain: leaf.pem, uri: mesh.uri("db")))
        #expect(!MeshKey().fits(certificateChain: leaf.pem, uri: mesh.uri("web")))
    }

    @Test func aRequestForSomebodyElseIsRefusedWithBothNames() throws {
        let mesh = try Mesh()
        let other = mesh.uri("db")
        #expect(
            failure { _ = try self.sign(MeshKey().request(uri: other), mesh) }
                == .signingRefused("it requests \(other), but may request only \(mesh.uri("web"))"))
        // A request with the service's own name must not contain a second name.
        #expect(
            failure {
                let names: [AlternativeName] = [
                    .uri(mesh.uri("web")), .uri(other),
                ]
                _ = try self.sign(request(names), mesh)
            } == .signingRefused("it requests \(other), but may request only \(mesh.uri("web"))"))
    }

    @Test func aRequestForAHostsNameIsRefused() throws {
        let mesh = try Mesh()
        for name in [AlternativeName.dns("bank.example"), .email("a@b"), .dns("")] {
            #expect(throws: CertificatesError.self) { try self.sign(request([name]), mesh) }
        }
    }

    @Test func whatARequestWishesToBeDoesNotCount() throws {
        let mesh = try Mesh()
        let leaf = try self.sign(request([], isAuthority: true), mesh)
        #expect(try leaf.extensions.basicConstraints() == .leaf)
        #expect(leaf.subject == DistinguishedName([.commonName("web")]))
        let names = try #require(try leaf.extensions.alternativeNames())
        #expect(names == [.uri(mesh.uri("web"))])
    }

    @Test func whatIsNoRequestIsRefused() throws {
        let mesh = try Mesh()
        var changed = try request([])
        changed[changed.count - 3] ^= 1
        let p384 = try request([], key: .generate(.p384))
        for (csr, reason) in [
            ([], "not a certificate signing request"), ([0x30, 0x80], "not a certificate signing request"),
            (Array(repeating: 0x30, count: 17_000), "too large"), (p384, "the key must be P-256"),
        ] as [([UInt8], String)] {
            #expect(failure { _ = try self.sign(csr, mesh) } == .signingRefused(reason))
        }
        #expect(throws: CertificatesError.self) { try self.sign(changed, mesh) }
    }

    @Test func aLeafDoesNotOutliveWhatSignsIt() throws {
        let mesh = try Mesh()
        let late = start.adding(seconds: days(365) - hours(10))
        #expect(try mesh.leaf(at: late).life == hours(10))
        let over = start.adding(seconds: days(365))
        #expect(failure { _ = try mesh.leaf(at: over) } == .certificateExpired(notAfter: over, now: over))
    }
}

@Suite struct MeshFileTests {
    @Test func aNodeFindsItsCertificatesAgainAndNobodyElseReadsThem() throws {
        let (scratch, other) = (try Scratch(), try Scratch())
        #expect(try MeshFile(in: scratch.path).read() == nil)
        let secret = Array("a leaf and its key".utf8)
        try MeshFile(in: scratch.path).write(secret)
        #expect(try MeshFile(in: scratch.path).read() == secret)
        #expect(try scratch.mode(MeshFile.fileName) == 0o600)
        let sealed = try #require(try scratch.bytes(MeshFile.fileName))
        #expect(sealed.firstRange(of: secret) == nil)
        try other.put(sealed, MeshFile.fileName)
        #expect(throws: CertificatesError.self) { try MeshFile(in: other.path).read() }
    }

    @Test func aChangedFileIsRefused() throws {
        let scratch = try Scratch()
        try MeshFile(in: scratch.path).write([1, 2, 3])
        var sealed = try #require(try scratch.bytes(MeshFile.fileName))
        sealed[sealed.count - 1] ^= 1
        try scratch.put(sealed, MeshFile.fileName)
        #expect(throws: CertificatesError.self) { try MeshFile(in: scratch.path).read() }
    }
}
