import JSON
import Testing

@Suite struct EscapingTests {
    /// Long texts are examined eight bytes at a time.
    @Test(arguments: JSONEscaping.allCases) func eachByteIsEscapedAlikeInEveryPlace(_ escaping: JSONEscaping) {
        func written(_ bytes: [UInt8]) -> [UInt8] {
            var writer = JSONWriter(escaping: escaping)
            writer.string(bytes: bytes)
            return Array(writer.bytes().dropFirst().dropLast())
        }
        for plain in " #=]~".utf8 {
            for byte in UInt8.min...UInt8.max {
                for place in 0..<17 {
                    let before = [UInt8](repeating: plain, count: place)
                    let after = [UInt8](repeating: plain, count: 16 - place)
                    let expected = before + written([byte]) + after
                    let text = before + [byte] + after
                    #expect(written(text) == expected)
                }
            }
        }
    }
}
