import Testing
import Units

@Suite struct Base64Tests {
    @Test(
        arguments: [
            ([], "", ""), ([0x66], "Zg==", "Zg"), ([0x66, 0x6F, 0x6F], "Zm9v", "Zm9v"), ([0xFB, 0xFF], "+/8=", "-_8"),
        ] as [([UInt8], String, String)])
    func bothAlphabetsAreWrittenAndRead(_ bytes: [UInt8], _ standard: String, _ url: String) throws {
        #expect(Base64.encode(bytes) == standard)
        #expect(try Base64.decode(standard + "\r\n") == bytes)
        #expect(Base64URL.encode(bytes) == url)
        #expect(Base64URL.decode(url) == bytes)
    }

    @Test(arguments: [
        ("Zg", 2), ("Zg===", 4), ("Z===", 1), ("Zg==Zg==", 4), ("-_8=", 0), ("Ag=Z", 3), ("====", 0), ("Zg=", 3),
    ])
    func anErrorNamesItsPosition(_ text: String, _ position: Int) {
        let error = #expect(throws: Base64.Invalid.self) { try Base64.decode(text) }
        #expect(error?.position == position)
    }

    @Test(arguments: ["Zg==", "Zh", "Z", "Zm9vZ", "+/8", "Zm9v\n\n\n\n", "Zg é"])
    func bytesHaveOnlyOneTextInAURL(_ text: String) {
        #expect(Base64URL.decode(text) == nil)
    }
}
