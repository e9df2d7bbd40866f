import Cryptography
import Testing

@Suite struct PEMTests {
    private let block = PEM(label: "THING", bytes: Array(0..<100))

    @Test func aBlockIsReadBackFromAmongOtherText() throws {
        #expect(try PEM(self.block.text) == self.block)
        let other = PEM(label: "OTHER", bytes: [1])
        let text = "subject=x\n\(self.block.text)\n\nnext:\r\n\(other.text.replacing("\n", with: "\r\n"))\r\nend"
        #expect(try PEM.all(in: text) == [self.block, other])
        #expect(try PEM.all(in: "nothing") == [])
    }

    @Test func linesHave64Characters() {
        #expect(self.block.text.split(separator: "\n").map(\.count) == [21, 64, 64, 8, 19])
    }

    @Test func linesCountHoweverTheyWerePasted() throws {
        let text = self.block.text
        let long = text.replacing("-----\n", with: "-----|").replacing("\n-----", with: "|-----").replacing(
            "\n", with: "")
        for pasted in [
            text.replacing("\n", with: "\n    "), text.replacing("\n", with: " \t\r\n"), "\u{FEFF}" + text,
            long.replacing("|", with: "\n"), text.replacing("-----\n", with: "-----\n\n"),
            text.replacing("==", with: "====="),
        ] {
            #expect(try PEM(pasted) == self.block, "\(pasted)")
            #expect(try PEM.all(in: pasted + "\n" + pasted) == [self.block, self.block], "\(pasted)")
        }
    }

    @Test func whatIsDamagedIsRefused() {
        let text = self.block.text
        for bad in [
            text.replacing("END THING", with: "END THINK"), String(text.dropLast(25)), text.replacing("=", with: "*"),
            text.replacing("AAEC", with: "AAE"), "-----BEGIN A-----\n-----END A-----",
            "-----BEGIN A-----\nQQ==\nQQ==\n-----END A-----",
        ] {
            #expect(throws: CryptographyError.self, "\(bad)") { try PEM.all(in: bad) }
        }
        for bad in ["", text + "\n" + text] { #expect(throws: CryptographyError.self) { try PEM(bad) } }
    }
}
