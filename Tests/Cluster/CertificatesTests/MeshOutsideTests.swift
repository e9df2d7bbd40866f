import Certificates
import Cryptography
import Testing

/// A CA whose key the cluster does not have. Its key identifier is not the one that Serai would compute.
private struct Outside {
    let key = PrivateKey.generate(.p384)
    let name: DistinguishedName
    let identifier: [UInt8]
    var pem = ""

    init(_ name: String, under parent: Outside? = nil, pathLength: Int? = nil) throws {
        self.name = DistinguishedName([.commonName(name)])
        self.identifier = Array(name.utf8)
        self.pem = try (parent ?? self).sign(
            self.name, self.key.publicKey, identifier: self.identifier, pathLength: pathLength, life: days(900))
    }

    func sign(
        _ name: DistinguishedName, _ key: PublicKey, identifier: [UInt8], pathLength: Int? = nil, life: Int64
    ) throws -> String {
        try Certificate(
            subject: name, publicKey: key, notBefore: start.rawValue - days(1), notAfter: start.rawValue + life,
            extensions: [
                .authority(pathLength: pathLength), .usage(.certificateSigning), .subjectKey(identifier),
                .authorityKey(self.identifier),
            ], issuer: self.name, issuerKey: self.key
        ).pem + "\n"
    }

    /// The material of an operator who has had `key` signed.
    func material(_ key: PrivateKey, life: Int64) throws -> MeshAuthorityMaterial {
        let name = DistinguishedName([.commonName("Mesh")])
        return MeshAuthorityMaterial(
            privateKey: key.pem, rootCertificate: self.pem,
            intermediateCertificate: try self.sign(
                name, key.publicKey, identifier: key.publicKey.identifier, life: life))
    }

    func intermediate(above: String = "", life: Int64 = days(365)) throws -> ExternalIntermediate {
        let request = try IntermediateRequest()
        let wish = try CertificateRequest(der: PEM(request.pem).bytes)
        let pem = try self.sign(wish.subject, wish.publicKey, identifier: wish.publicKey.identifier, life: life)
        return try request.signed(pem, by: ExternalIssuer(certificate: self.pem, others: above, now: start), now: start)
    }
}

extension Mesh {
    fileprivate mutating func give(_ material: MeshAuthorityMaterial) throws -> Bool {
        try self.authority.configure(MeshAuthoritySettings(), material, at: 7, now: start)
    }

    fileprivate mutating func take(_ intermediate: ExternalIntermediate, force: Bool = false) throws -> Bool {
        try self.authority.configure(
            MeshAuthoritySettings(), intermediate: intermediate, withoutCrossSigning: force, at: 7, now: start)
    }

    fileprivate func isAccepted(by root: String) throws -> Bool {
        try isTrusted(self.leaf(at: start).certificateChain, by: [root], at: start)
    }
}

@Suite struct MeshOutsideTests {
    @Test func theNextIntermediateUnderTheSameRootNeedsNoNewTrust() throws {
        var mesh = try Mesh()
        let (first, company, key) = (try mesh.roots()[0], try Outside("Company"), PrivateKey.generate())
        #expect(try mesh.give(company.material(key, life: days(100))))
        let roots = try mesh.roots()
        var hidden = try company.material(key, life: days(300))
        hidden.privateKey = MeshAuthorityMaterial.hiddenKey
        let others = [
            try company.material(key, life: days(200)), hidden, try company.material(.generate(), life: days(400)),
        ]
        for (material, life) in zip(others, [days(200), days(300), days(400)]) {
            #expect(try mesh.give(material) == false)
            #expect(try mesh.roots() == roots)
            #expect(mesh.authority.signerExpiry == start.adding(seconds: life))
            #expect(try mesh.isAccepted(by: company.pem) && mesh.isAccepted(by: first))
        }
    }

    @Test func aRootThatIsStillTrustedCanReturn() throws {
        var mesh = try Mesh()
        let (first, one, two) = (try mesh.roots()[0], try Outside("One"), try Outside("Two"))
        #expect(try mesh.take(one.intermediate()))
        #expect(throws: CertificatesError.self) { try mesh.take(two.intermediate()) }
        #expect(try mesh.take(two.intermediate(), force: true))
        #expect(try mesh.take(one.intermediate()))
        #expect(try mesh.roots() == [one.pem, two.pem, first])
        #expect(try mesh.isAccepted(by: first))
        _ = try mesh.authority.maintain(at: 8, now: start.adding(seconds: hours(144)))
        #expect(try mesh.roots() == [one.pem])
    }

    @Test func anIntermediateFromVaultIsDueAfterHalfOfItsRealLife() throws {
        var mesh = try Mesh()
        let vault = try Outside("Vault")
        #expect(try mesh.take(vault.intermediate(life: days(32))))
        #expect(mesh.authority.state.vaultRenewal == start.adding(seconds: days(16)))
        #expect(try mesh.take(vault.intermediate(life: days(2000))) == false)
        #expect(mesh.authority.state.vaultRenewal == start.adding(seconds: days(450)))
    }

    @Test func aMountBelowACompanysRootSignsTheWayBack() throws {
        var mesh = try Mesh()
        let company = try Outside("Company")
        let mount = try Outside("Mount", under: company)
        #expect(try mesh.take(mount.intermediate(above: company.pem + mount.pem)))
        #expect(try mesh.roots()[0] == company.pem && mesh.isAccepted(by: company.pem))
        let issuer = try #require(mesh.authority.vaultIssuer)
        #expect(issuer.isShown(by: mount.pem))
        #expect(
            try mesh.authority.configure(
                MeshAuthoritySettings(), MeshAuthorityMaterial(), withoutCrossSigning: true, at: 7, now: start))
        #expect(try !mesh.authority.state.isInVault && !mesh.isAccepted(by: company.pem))
        let new = try certificates(mesh.authority.activeRoot)[0]
        let cross = try mount.sign(new.subject, new.publicKey, identifier: new.publicKey.identifier, life: days(9))
        try mesh.authority.link(by: cross, of: issuer)
        #expect(try mesh.isAccepted(by: company.pem))
    }

    @Test func aMountThatCanNotServeIsRefused() throws {
        let company = try Outside("Company", pathLength: 1)
        let (mount, vault) = (try Outside("Mount", under: company), try Outside("Vault"))
        let cases: [(() throws -> Void, String)] = [
            ({ _ = try mount.intermediate() }, "import the issuer of 'Mount' into the mount"),
            ({ _ = try mount.intermediate(above: company.pem) }, "'Company' allows no further intermediate"),
            (
                { _ = try ExternalIssuer(certificate: vault.pem, others: "", now: start.adding(seconds: days(901))) },
                "is expired"
            ),
            ({ _ = try ExternalIssuer(certificate: "<html>", others: "", now: start) }, "not a certificate in PEM"),
            (
                {
                    let issuer = try ExternalIssuer(certificate: vault.pem, others: "", now: start)
                    _ = try IntermediateRequest().signed(vault.pem, by: issuer, now: start)
                }, "not an intermediate for this request"
            ),
        ]
        for (work, complaint) in cases {
            #expect(failure(work)?.description.contains(complaint) == true, "\(complaint)")
        }
    }

    @Test func theWrittenConfigIsSealed() throws {
        var mesh = try Mesh()
        let config = Array(#"{"Token":"very-secret"}"#.utf8)
        #expect(!mesh.authority.state.isChosen)
        try mesh.authority.keep(config: config, at: 7)
        let stored = try MeshAuthorityState(json: mesh.authority.state.json)
        #expect(stored.isChosen)
        #expect(try MeshAuthority(stored, sealer: Sealer(mesh.secret)).writtenConfig() == config)
        let stranger = MeshAuthority(stored, sealer: Sealer(ClusterSecret.generate(now: start)))
        #expect(throws: CertificatesError.self) { try stranger.writtenConfig() }
        try mesh.authority.keep(config: config, at: 8)
        #expect(mesh.authority.state == stored)
    }

    @Test func theCAOfAnotherClusterIsNoticedWithoutTheKeyOfARoot() throws {
        var mesh = try Mesh()
        #expect(try mesh.take(Outside("Vault").intermediate()))
        var stranger = MeshAuthority(mesh.authority.state, sealer: Sealer(ClusterSecret.generate(now: start)))
        let found = failure { _ = try stranger.maintain(at: 8, now: start) }
        #expect(found == .sealBroken("wrong cluster key or context, or changed bytes"))
    }
}
