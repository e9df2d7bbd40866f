import Cryptography
import TestSupport
import Testing

private let noon: Int64 = 1_760_000_000

private func certificate(
    _ extensions: [CertificateExtension] = [], key: PrivateKey = .generate(), from: Int64 = noon - 60,
    to: Int64 = noon + 60
) throws -> Certificate {
    let name = DistinguishedName([.organization("Exämple, Inc."), .commonName("web")])
    return try Certificate(
        subject: name, publicKey: key.publicKey, notBefore: from, notAfter: to, extensions: extensions, issuer: name,
        issuerKey: key)
}

@Suite struct CertificateTests {
    private let all: [CertificateExtension] = [
        .authority(pathLength: 3), .usage([.digitalSignature, .certificateSigning]),
        .extendedUsage([.clientAuthentication, .serverAuthentication]), .subjectKey([1, 2, 3]),
        .authorityKey([1, 2, 3]),
    ]

    @Test func anIdentifierShowsItsNumbers() {
        #expect("\(ObjectIdentifier(2, 999, 1)) \(ObjectIdentifier(1, 2, 840))" == "2.999.1 1.2.840")
    }

    @Test(arguments: Curve.allCases) func openSSLReadsWhatIsMade(curve: Curve) throws {
        let names: [AlternativeName] = [
            .uri("spiffe://a/b"), .dns("a.example"), .email("a@b"), .other(kind: 7, [127, 0, 0, 1]),
        ]
        let made = try certificate(self.all + [.names(names)], key: .generate(curve))
        let text = try Program.run(
            "x509", "-in", "certificate", "-text", "-nameopt", "utf8,sep_comma_plus_space",
            files: ["certificate": Array(made.pem.utf8)])
        for part in [
            "Version: 3", "Subject: O=Exämple, Inc., CN=web", "CA:TRUE, pathlen:3",
            "Digital Signature, Certificate Sign\n", "TLS Web Client Authentication, TLS Web Server Authentication",
            "URI:spiffe://a/b, DNS:a.example, email:a@b, IP Address:127.0.0.1", "01:02:03",
            "Not Before: Oct  9 08:52:20 2025 GMT", "ecdsa-with-SHA\(curve == .p521 ? 512 : curve.bits)",
        ] { #expect(text.contains(part), "\(part) in \(text)") }
        #expect(try PEM(text).bytes == made.der)
        _ = try Program.run(
            "verify", "-attime", "\(noon)", "-check_ss_sig", "-CAfile", "certificate", "certificate",
            files: ["certificate": Array(made.pem.utf8)])
    }

    @Test func whatIsMadeIsReadBack() throws {
        let names: [AlternativeName] = [.uri("spiffe://a/b"), .dns("a.example"), .other(kind: 4, [0x30, 0])]
        let key = PrivateKey.generate()
        let made = try certificate(self.all + [.names(names, isCritical: true)], key: key)
        let read = try Certificate(der: made.der)
        #expect(read.subject == made.subject)
        #expect("\(read.subject)" == #"CN=web,O=Exämple\, Inc."#)
        #expect(read.subject.commonName == "web")
        #expect(read.serialNumber == made.serialNumber)
        #expect(read.serialNumber.count == 20)
        #expect((read.notBefore, read.notAfter) == (noon - 60, noon + 60))
        #expect(read.extensions == made.extensions)
        #expect(try read.extensions.basicConstraints() == .authority(pathLength: 3))
        #expect(try read.extensions.keyUsage() == [.digitalSignature, .certificateSigning])
        #expect(try read.extensions.extendedKeyUsage() == [.clientAuthentication, .serverAuthentication])
        #expect(try read.extensions.alternativeNames() == names)
        #expect(try read.extensions.subjectKeyIdentifier() == [1, 2, 3])
        #expect(read.publicKey == key.publicKey)
        #expect(read.isSigned(by: key.publicKey))
        #expect(!read.isSigned(by: PrivateKey.generate().publicKey))
        #expect(!read.isSigned(by: PrivateKey.generate(.p384).publicKey))
    }

    @Test func withoutExtensionsThereAreNone() throws {
        let read = try Certificate(der: certificate().der)
        #expect(read.extensions.isEmpty)
        #expect(try read.extensions.basicConstraints() == nil)
        #expect(try read.extensions.alternativeNames() == nil)
        #expect(throws: CryptographyError.self) { try certificate([.names([.dns("bücher.example")])]) }
    }

    /// Root certificates from external CAs may have other kinds of keys than ours.
    @Test func certificatesOfOtherKindsAreRead() throws {
        for (algorithm, option, kind) in [
            ("RSA", "rsa_keygen_bits:2048", PublicKey.Kind.rsa(bits: 2048)),
            ("EC", "ec_paramgen_curve:P-384", .elliptic(.p384)), ("EC", "ec_paramgen_curve:P-521", .elliptic(.p521)),
            ("ED25519", "", .ed25519),
        ] {
            let key =
                option.isEmpty
                ? try Program.run("genpkey", "-algorithm", algorithm)
                : try Program.run("genpkey", "-algorithm", algorithm, "-pkeyopt", option)
            for digest in ["-sha256", "-sha512"] {
                let text = try Program.run(
                    "req", "-x509", "-new", "-key", "key", "-subj", "/C=DE/O=Example/OU=Roots", digest,
                    files: ["key": Array(key.utf8)])
                let read = try Certificate(der: PEM(text).bytes)
                #expect(read.publicKey.kind == kind)
                #expect(read.isSigned(by: read.publicKey))
                #expect("\(read.subject)" == "OU=Roots,O=Example,C=DE")
                #expect(read.subject.commonName == nil)
                #expect(try read.extensions.basicConstraints() == .authority(pathLength: nil))
            }
        }
    }

    @Test(arguments: ["-sha256", "-sha384", "-sha512"]) func aSignatureByPSSIsCheckedOrRefusedWithItsCause(
        digest: String
    ) throws {
        let key = try Program.run("genpkey", "-algorithm", "RSA", "-pkeyopt", "rsa_keygen_bits:2048")
        func signed(salt: String) throws -> [UInt8] {
            let text = try Program.run(
                "req", "-x509", "-new", "-key", "key", "-subj", "/CN=root", digest, "-sigopt", "rsa_padding_mode:pss",
                "-sigopt", "rsa_pss_saltlen:\(salt)", files: ["key": Array(key.utf8)])
            return try PEM(text).bytes
        }
        var der = try signed(salt: "digest")
        let read = try Certificate(der: der)
        #expect(read.isSigned(by: read.publicKey))
        der[der.count - 1] ^= 1
        #expect(try !Certificate(der: der).isSigned(by: read.publicKey))
        let long = try signed(salt: "max")
        let error = #expect(throws: CryptographyError.self) { try Certificate(der: long) }
        #expect(error.map { "\($0)" }?.contains("RSA-PSS") == true)
    }

    /// UTCTime ends in 2049, and 2100 is not a leap year.
    @Test func timesKeepTheirSecond() throws {
        for time: Int64 in [
            0, -1, 951_782_400, 951_868_799, 1_709_164_800, 2_524_607_999, 2_524_608_000, 4_107_542_399,
            4_107_542_400, -631_152_000, -631_152_001, 253_402_300_799,
        ] {
            let made = try certificate(from: time, to: time)
            #expect(try Certificate(der: made.der).notAfter == time)
        }
        let text = try Program.run(
            "x509", "-in", "c", "-noout", "-dates",
            files: ["c": Array(certificate(from: 951_782_400, to: 4_107_542_400).pem.utf8)])
        #expect(text == "notBefore=Feb 29 00:00:00 2000 GMT\nnotAfter=Mar  1 00:00:00 2100 GMT\n")
        for time in [253_402_300_800, Int64.max, .min] {
            #expect(throws: CryptographyError.self) { try certificate(to: time) }
        }
    }

    @Test func noChangedCertificateIsReadAndSigned() throws {
        let key = PrivateKey.generate()
        let made = try certificate(self.all, key: key)
        for position in made.der.indices {
            for bit in 0..<8 {
                var changed = made.der
                changed[position] ^= 1 << bit
                let isGood = (try? Certificate(der: changed))?.isSigned(by: key.publicKey)
                #expect(isGood != true, "byte \(position), bit \(bit)")
            }
        }
        #expect(throws: CryptographyError.self) { try Certificate(der: made.der + [0]) }
    }

    @Test func garbageIsRefusedWithoutATrap() throws {
        let made = try certificate(self.all + [.names([.uri("spiffe://a/b")])])
        let request = try CertificateRequest(
            subject: made.subject, key: .generate(), extensions: [.names([.uri("spiffe://a/b")])])
        var generator = SeededGenerator(seed: 7)
        for _ in 0..<scaled(10_000) {
            var bytes = Bool.random(using: &generator) ? made.der : request.der
            for _ in 0..<Int.random(in: 1...4, using: &generator) {
                let position = Int.random(in: bytes.indices, using: &generator)
                bytes[position] = UInt8.random(in: .min ... .max, using: &generator)
            }
            if let read = try? Certificate(der: bytes) {
                _ = try? read.extensions.basicConstraints()
                _ = try? read.extensions.keyUsage()
                _ = try? read.extensions.extendedKeyUsage()
                _ = try? read.extensions.alternativeNames()
                _ = try? read.extensions.subjectKeyIdentifier()
                _ = "\(read.subject) \(read.extensions.map { "\($0.identifier)" })"
            }
            if let read = try? CertificateRequest(der: bytes) { _ = try? read.extensions().alternativeNames() }
        }
        var deep: [UInt8] = []
        for _ in 0..<60 { deep = [0x30, UInt8(deep.count)] + deep }
        for bytes in [[], [0x30], [0x30, 0x80], [0x30, 0x84, 0xFF, 0xFF, 0xFF, 0xFF], deep] as [[UInt8]] {
            #expect(throws: CryptographyError.self) { try Certificate(der: bytes) }
            #expect(throws: CryptographyError.self) { try CertificateRequest(der: bytes) }
        }
    }
}

@Suite struct CertificateRequestTests {
    private let name = DistinguishedName([.commonName("web")])

    @Test func openSSLAcceptsWhatIsMade() throws {
        for extensions in [[], [try .names([.uri("spiffe://a/b")])]] as [[CertificateExtension]] {
            let request = try CertificateRequest(subject: self.name, key: .generate(), extensions: extensions)
            let pem = PEM(label: "CERTIFICATE REQUEST", bytes: request.der).text
            let text = try Program.run(
                "req", "-in", "request", "-verify", "-noout", "-text", files: ["request": Array(pem.utf8)])
            #expect(text.contains("Subject: CN = web"))
            #expect(text.contains("URI:spiffe://a/b") == !extensions.isEmpty)
            let read = try CertificateRequest(der: request.der)
            #expect(read.isSigned)
            #expect(read.subject == self.name)
            #expect(try read.extensions() == extensions)
        }
    }

    @Test func whatOpenSSLMakesIsRead() throws {
        let key = PrivateKey.generate()
        let text = try Program.run(
            "req", "-new", "-key", "key", "-subj", "/CN=web", "-addext", "subjectAltName=DNS:a.example",
            files: ["key": Array(key.pem.utf8)])
        let read = try CertificateRequest(der: PEM(text).bytes)
        #expect(read.isSigned)
        #expect(read.subject == self.name)
        #expect(read.publicKey == key.publicKey)
        #expect(try read.extensions().alternativeNames() == [.dns("a.example")])
    }
}
