import Foundation
import Testing
import TextFiles

@Suite struct PlainTextTests {
    private func read(_ bytes: [UInt8]) -> String {
        do { return try PlainText.string(bytes) } catch { return "\(error)" }
    }

    @Test(arguments: ["", "\u{FEFF}"], ["\n", "\r\n", "\r"])
    func everyFormGivesTheSameText(mark: String, end: String) {
        let text = "# a\nb = \"é𝄞\u{A0}\"\n\nc"
        let saved = Array((mark + text.replacingOccurrences(of: "\n", with: end)).utf8)
        #expect(Array(self.read(saved).utf8) == Array(text.utf8))
        #expect((PlainText.foreignForm(of: saved) == nil) == (mark.isEmpty && end != "\r\n"))
        #expect(self.read(Array(mark.utf8)) == "")
    }

    @Test(arguments: [String.Encoding.utf16LittleEndian, .utf16BigEndian, .utf32LittleEndian], ["", "\u{FEFF}"])
    func aWideEncodingIsRefusedWithItsCause(encoding: String.Encoding, mark: String) throws {
        let saved = Array(try #require((mark + "a = 1").data(using: encoding)))
        #expect(self.read(saved) == "the file has zero bytes, as UTF-16 and binary files do, expected text in UTF-8")
        let error = #expect(throws: PlainTextError.self) { try PlainText.pem(saved) }
        #expect(error?.description == self.read(saved))
    }

    @Test func aRefusalNamesItsLine() {
        #expect(self.read([0x61, 0x0A, 0x62, 0xE9, 0x0A]) == "the file is not UTF-8 in line 2, expected text in UTF-8")
    }

    @Test func pemLosesItsIndentationAndMayHaveAnyTextAround() throws {
        let file = [0xE9, 0x0A] + Array("\u{A0} -----BEGIN X-----\r\n\tYQ== \r\n".utf8)
        #expect(try PlainText.pem(file) == Array("\u{FFFD}\n-----BEGIN X-----\nYQ==\n".utf8))
        #expect(try PlainText.pem(Array("\u{FEFF}a\r\n\u{FEFF}b\r\n".utf8)) == Array("a\nb\n".utf8))
        let error = #expect(throws: PlainTextError.self) { try PlainText.pem([0x30, 0x82, 0x01, 0x00]) }
        #expect(error?.description == "the file is binary, such as DER or PKCS #12, expected text in PEM format")
    }

    @Test func messagesShowOddSpaces() {
        #expect(PlainText.showingSpaces(in: "\"10s\u{A0}\" é") == "\"10s<no-break space>\" é")
        #expect(PlainText.oddSpace(around: "a\u{200B}") == "zero-width space")
        #expect(PlainText.oddSpace(around: "a\u{A0}b") == nil)
    }
}
