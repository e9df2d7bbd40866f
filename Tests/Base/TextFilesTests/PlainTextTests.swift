import Foundation
import Testing
import TextFiles

@Suite struct PlainTextTests {
    private func read(_ bytes: [UInt8]) -> String {
        do { return try PlainText.string(bytes) } catch { return "\(error)" }
    }

    @Test(arguments: [String.Encoding.utf8, .utf16LittleEndian, .utf16BigEndian], ["\n", "\r\n", "\r\r\n", "\r"])
    func everyFormGivesTheSameText(encoding: String.Encoding, end: String) throws {
        let text = "# a\nb = \"é𝄞\"\n\n"
        for mark in ["", "\u{FEFF}"] {
            let saved = try #require((mark + text.replacingOccurrences(of: "\n", with: end)).data(using: encoding))
            #expect(Array(self.read(Array(saved)).utf8) == Array(text.utf8))
            let isPlain = encoding == .utf8 && mark.isEmpty && (end == "\n" || end == "\r")
            #expect((PlainText.foreignForm(of: Array(saved)) == nil) == isPlain)
        }
    }

    @Test(arguments: [
        ("", ""), ("\u{FEFF}", ""), ("a", "a"),
        ("\u{A0}\u{A0}a\u{202F}=\u{3000}\u{200B}1\n\u{FEFF}b", "  a = 1\nb"),
        ("a\u{A0}\"b\u{A0}\\\"\u{A0}\\\\\"\u{A0}c", "a \"b\u{A0}\\\"\u{A0}\\\\\" c"),
        ("# 5\" disk\n\u{A0}a", "# 5\" disk\n a"),
        ("a =\u{A0}<<-E\nb\u{A0}\n\u{A0}E\n\u{A0}c", "a = <<-E\nb\u{A0}\n E\n c"),
        ("a = \"<<E\"\n\u{A0}b", "a = \"<<E\"\n b"),
    ])
    func oddSpacesStayOnlyInValues(text: String, expected: String) {
        #expect(Array(self.read(Array(text.utf8)).utf8) == Array(expected.utf8))
    }

    @Test(arguments: [
        ([UInt8]([0xFF, 0xFE, 0x7B, 0x00, 0x7D]), "the file begins like UTF-16, but is not"),
        ([0x61, 0x00, 0x00, 0xD8], "the file begins like UTF-16, but is not"),
        ([0xFF, 0xFE, 0x00, 0x00, 0x61, 0x00, 0x00, 0x00], "the file begins like UTF-32"),
        ([0x00, 0x00, 0x00, 0x61], "the file begins like UTF-32"),
        ([0x61, 0x0A, 0x62, 0xE9, 0x0A], "the file is not UTF-8 in line 2"),
    ])
    func aRefusalNamesItsCause(bytes: [UInt8], problem: String) {
        #expect(self.read(bytes) == "\(problem), expected text in UTF-8 or UTF-16")
    }

    @Test func pemLosesItsIndentationAndMayHaveAnyTextAround() throws {
        let file = [0xE9, 0x0A] + Array("\u{A0} -----BEGIN\u{A0}X-----\r\n\tYQ== \r\n".utf8)
        #expect(try PlainText.pem(file) == [0xE9, 0x0A] + Array("-----BEGIN X-----\nYQ==\n".utf8))
        let error = #expect(throws: PlainTextError.self) { try PlainText.pem([0x30, 0x82, 0x01, 0x00]) }
        #expect(error?.description == "the file is binary, such as DER or PKCS #12, expected text in PEM format")
    }

    @Test func messagesShowOddSpaces() {
        #expect(PlainText.showingSpaces(in: "\"10s\u{A0}\" é") == "\"10s<no-break space>\" é")
        #expect(PlainText.oddSpace(around: "a\u{200B}") == "zero-width space")
        #expect(PlainText.oddSpace(around: "a\u{A0}b") == nil)
    }
}
