import Cryptography
import Testing

@Suite struct HashTests {
    @Test func sha256GivesTheValuesOfItsStandard() {
        #expect(
            SHA256.hash(Array("abc".utf8)).bytes
                == bytes("ba7816bf 8f01cfea 414140de 5dae2223 b00361a3 96177a9c b410ff61 f20015ad"))
        #expect(
            SHA256.hash([]).bytes
                == bytes("e3b0c442 98fc1c14 9afbf4c8 996fb924 27ae41e4 649b934c a495991b 7852b855"))
    }

    @Test func piecesGiveTheHashOfTheWhole() {
        let whole = [UInt8](repeating: UInt8(ascii: "a"), count: 1_000_000)
        var hash = SHA256()
        var rest = whole[...]
        var count = 0
        while !rest.isEmpty {
            hash.update(rest.prefix(count))
            rest = rest.dropFirst(count)
            count += 1
        }
        #expect(
            hash.finalize().bytes
                == bytes("cdc76e5c 9914fb92 81a1c7e2 84d73e67 f1809a48 a497200e 046d39cc c7112cd0"))
    }

    @Test func aCopyGoesItsOwnWay() {
        var hash = SHA256()
        hash.update([1])
        var copy = hash
        copy.update([2])
        #expect(hash.finalize() == SHA256.hash([1]))
        #expect(copy.finalize() == SHA256.hash([1, 2]))
        // `finalize` does not end the computation.
        hash.update([2])
        #expect(hash.finalize() == copy.finalize())
    }

    @Test func sha1GivesTheValueOfItsStandard() {
        #expect(SHA1.hash(Array("abc".utf8)) == bytes("a9993e36 4706816a ba3e2571 7850c26c 9cd0d89d"))
    }

    /// RFC 4231, test cases 1, 2 and 6: a key shorter than the hash, a text key, and a key longer than a block.
    @Test func hmacGivesTheValuesOfItsStandard() {
        let long = Array("Test Using Larger Than Block-Size Key - Hash Key First".utf8)
        let cases: [(key: [UInt8], message: [UInt8], code: String)] = [
            (
                [UInt8](repeating: 0x0B, count: 20), Array("Hi There".utf8),
                "b0344c61d8db38535ca8afceaf0bf12b881dc200c9833da726e9376c2e32cff7"
            ),
            (
                Array("Jefe".utf8), Array("what do ya want for nothing?".utf8),
                "5bdcc146bf60754e6a042426089575c75a003f089d2739839dec58b964ec3843"
            ),
            (
                [UInt8](repeating: 0xAA, count: 131), long,
                "60e431591ee0b67f0d8a26aacbf5b77f8e0bc6213728c5140546040f0ee37f54"
            ),
        ]
        for (key, message, code) in cases {
            let key = SecretBytes(key)
            #expect(HMAC.code(for: message, key: key) == bytes(code))
            #expect(HMAC.isValid(bytes(code), for: message, key: key))
            #expect(!HMAC.isValid(bytes(code).dropLast(), for: message, key: key))
            #expect(!HMAC.isValid(bytes(code), for: message + [0], key: key))
        }
    }

    /// RFC 5869, test cases 1 and 3.
    @Test func hkdfGivesTheValuesOfItsStandard() {
        let secret = SecretBytes([UInt8](repeating: 0x0B, count: 22))
        #expect(
            HKDF.derive(from: secret, salt: Array(0x00...0x0C), info: Array(0xF0...0xF9), count: 42).bytes
                == bytes(
                    "3cb25f25faacd57a90434f64d0362f2a2d2d0a90cf1a5a4c5db02d56ecc4c5bf34007208d5b887185865"))
        #expect(
            HKDF.derive(from: secret, info: [], count: 42).bytes
                == bytes(
                    "8da4e775a563c18f715f802a063c5a31b8a11f5c5ee1879ec3454e5f3c738d2d9d201395faa4b61a96c8"))
    }

    @Test func secretsAreComparedByTheirBytesAndShownByNobody() {
        #expect(SecretBytes([1, 2]) == SecretBytes([1, 2]))
        #expect(SecretBytes([1, 2]) != SecretBytes([1, 3]))
        #expect(SecretBytes([1, 2]) != SecretBytes([1]))
        #expect(SecretBytes([]) == SecretBytes([]))
        var text = ""
        dump(SecretBytes([77, 78]), to: &text)
        #expect(!text.contains("77"))
    }
}
