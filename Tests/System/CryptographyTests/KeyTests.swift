import Cryptography
import Testing

@Suite struct KeyTests {
    @Test(arguments: Curve.allCases) func openSSLReadsWhatIsMade(curve: Curve) throws {
        let key = PrivateKey.generate(curve)
        let text = try Program.run("pkey", "-in", "key", "-pubout", "-check", files: ["key": Array(key.pem.utf8)])
        #expect(text.contains("Key is valid"))
        #expect(try PEM(text).bytes == key.publicKey.der)
        #expect(key.publicKey.bits == curve.bits)
    }

    @Test func whatOpenSSLMakesIsRead() throws {
        for (name, curve) in [("P-256", Curve.p256), ("P-384", .p384), ("P-521", .p521)] {
            let new = try Program.run("genpkey", "-algorithm", "EC", "-pkeyopt", "ec_paramgen_curve:\(name)")
            let key = try PrivateKey(pem: new)
            #expect(key.curve == curve)
            #expect(key.pem + "\n" == new)
            let old = try Program.run("ec", "-in", "key", files: ["key": Array(new.utf8)])
            #expect(old.contains("BEGIN EC PRIVATE KEY"))
            #expect(try PrivateKey(pem: old).publicKey == key.publicKey)
        }
    }

    @Test func aNumberIsAKeyWhenItIsInRange() throws {
        // The order of the curve P-256, see SEC 2 §2.4.2.
        let order = bytes("ffffffff00000000ffffffffffffffff bce6faada7179e84f3b9cac2fc632551")
        var last = order
        last[31] -= 1
        #expect(try PrivateKey(number: SecretBytes(last)).number.bytes == last)
        let zero = [UInt8](repeating: 0, count: 32)
        for number in [order, zero, Array(last.dropFirst()), last + [0], [UInt8](repeating: 0xFF, count: 32), []] {
            #expect(throws: CryptographyError.self) { try PrivateKey(number: SecretBytes(number)) }
        }
        // The public key for the number 1 is the curve's generator.
        let one = try PrivateKey(number: SecretBytes(zero.dropLast() + [1]))
        #expect(
            one.publicKey.der.suffix(65)
                == [4]
                + bytes("6b17d1f2e12c4247f8bce6e563a440f2 77037d812deb33a0f4a13945d898c296")
                + bytes("4fe342e2fe1a7f9b8ee7eb4a7c0f9e16 2bce33576b315ececbb6406837bf51f5"))
    }

    @Test func anRSAKeyIsReadInBothFormatsAndSigns() throws {
        let pkcs8 = try Program.run("genpkey", "-algorithm", "RSA", "-pkeyopt", "rsa_keygen_bits:2048")
        let pkcs1 = try Program.run("pkey", "-traditional", "-in", "key", files: ["key": Array(pkcs8.utf8)])
        let key = try PrivateKey(pem: pkcs1)
        #expect(try key.der == PEM(pkcs8).bytes)
        #expect(try PrivateKey(pem: pkcs8).publicKey == key.publicKey)
        let stored = try PrivateKey(number: key.number, of: key.publicKey)
        #expect(try CertificateRequest(subject: DistinguishedName([]), key: stored, extensions: []).isSigned)
        var damaged = key.number.bytes
        damaged[100] ^= 1
        #expect(throws: CryptographyError.self) { try PrivateKey(number: SecretBytes(damaged), of: key.publicKey) }
    }

    @Test func whatIsNoPrivateKeyIsRefused() throws {
        let key = PrivateKey.generate()
        let ed25519 = try Program.run("genpkey", "-algorithm", "ED25519")
        let rsa = try Program.run("genpkey", "-algorithm", "RSA", "-pkeyopt", "rsa_keygen_bits:1024")
        let locked = try Program.run(
            "pkcs8", "-topk8", "-in", "key", "-passout", "pass:x", files: ["key": Array(key.pem.utf8)])
        for text in ["", "x", key.pem + "\n" + key.pem, ed25519, rsa, locked] {
            #expect(throws: CryptographyError.self) { try PrivateKey(pem: text) }
        }
    }

    @Test func aPublicKeyOffTheCurveIsRefused() throws {
        let good = PrivateKey.generate().publicKey.der
        #expect(try PublicKey(der: good).der == good)
        for position in good.indices {
            var changed = good
            changed[position] ^= 1
            #expect(throws: CryptographyError.self, "byte \(position)") { try PublicKey(der: changed) }
        }
        #expect(throws: CryptographyError.self) { try PublicKey(der: good + [0]) }
    }

    /// A compressed point is the same key in fewer bytes. It is refused, because each key must have only one encoding.
    @Test func aCompressedPointIsRefused() throws {
        let key = PrivateKey.generate()
        let short = try Program.run(
            "ec", "-in", "key", "-pubout", "-conv_form", "compressed", files: ["key": Array(key.pem.utf8)])
        #expect(throws: CryptographyError.malformed("a point")) { try PublicKey(der: PEM(short).bytes) }
    }

    @Test func shortRSAKeysAreRefused() throws {
        for (bits, isRead) in [(1024, false), (2048, true), (3072, true)] {
            let key = try Program.run("genpkey", "-algorithm", "RSA", "-pkeyopt", "rsa_keygen_bits:\(bits)")
            let text = try Program.run("pkey", "-in", "key", "-pubout", files: ["key": Array(key.utf8)])
            #expect((try? PublicKey(der: PEM(text).bytes))?.kind == (isRead ? .rsa(bits: bits) : nil))
        }
    }
}
