import Testing
import Units

@Suite struct IPAddressParsingTests {
    @Test(arguments: [("10.1.2.3", "0a010203"), ("::ffff:10.1.2.3", "00000000000000000000ffff0a010203")])
    func anAddressBecomesItsBytes(text: String, hex: String) {
        #expect(IPAddress(text)?.hex == hex)
    }

    @Test(arguments: ["", "10.1.2", "10.1.2.03", "10.1.2.3\0x", " 10.1.2.3", "10.1.2.3::1", "fe80::1%eth0", "1::2::3"])
    func otherTextsAreRefused(text: String) {
        #expect(IPAddress(text) == nil)
    }
}
