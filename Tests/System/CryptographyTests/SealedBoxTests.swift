import Cryptography
import Testing

@Suite struct SealedBoxTests {
    private let key = SecretBytes(bytes("feffe9928665731c6d6a8f9467308308 feffe9928665731c6d6a8f9467308308"))
    private let place = bytes("feedfacedeadbeef feedfacedeadbeef abaddad2")
    private let content = bytes(
        """
        d9313225f88406e5a55909c5aff5269a 86a7a9531534f7da2e4c303d8a318a72
        1c3c0c95956809532fcf0e2449a6b525 b16aedf5aa0de657ba637b39
        """)
    /// Test case 16 of the GCM specification submitted to NIST: nonce, ciphertext, tag.
    private let box = bytes(
        """
        cafebabefacedbaddecaf888
        522dc1f099567d07f47f37a32a84427d 643a8cdcbfe5c0c97598a2bd2555d1aa
        8cb08e48590dbb3da7b08b1056828838 c5f61e6393ba7a0abcc9f662
        76fc6ece0f4e1768cddf8853bb2d551b
        """)

    @Test func aBoxOfTheStandardIsOpened() throws {
        #expect(try SealedBox.open(self.box[...], key: self.key, place: self.place) == self.content)
    }

    @Test func whatIsSealedIsOpenedAndNoTwoBoxesAreAlike() throws {
        for content in [[], [7], self.content, [UInt8](repeating: 9, count: 100_000)] {
            for place in [[], self.place] {
                let sealed = try SealedBox.seal(content, key: self.key, place: place)
                #expect(sealed.count == content.count + SealedBox.overhead)
                #expect(try SealedBox.open(sealed[...], key: self.key, place: place) == content)
                #expect(try SealedBox.seal(content, key: self.key, place: place) != sealed)
            }
        }
    }

    @Test func aChangedBoxIsNotOpened() {
        for position in self.box.indices {
            var changed = self.box
            changed[position] ^= 1
            #expect(throws: CryptographyError.notAuthentic) {
                try SealedBox.open(changed[...], key: self.key, place: self.place)
            }
        }
        for count in self.box.indices {
            #expect(throws: CryptographyError.notAuthentic) {
                try SealedBox.open(self.box.prefix(count), key: self.key, place: self.place)
            }
        }
        #expect(throws: CryptographyError.notAuthentic) {
            try SealedBox.open(self.box[...], key: self.key, place: [])
        }
        let other = SecretBytes([UInt8](repeating: 1, count: 32))
        #expect(throws: CryptographyError.notAuthentic) {
            try SealedBox.open(self.box[...], key: other, place: self.place)
        }
    }

    @Test func aKeyOfAnotherLengthIsRefused() {
        #expect(throws: CryptographyError.malformed("the key must have 32 bytes")) {
            try SealedBox.seal([1], key: SecretBytes([1, 2, 3]), place: [])
        }
    }
}
