/// The reason why a file is not text. It continues the file's name: `PATH: the file …`.
public struct PlainTextError: Error, Sendable, Equatable, CustomStringConvertible {
    public var problem: String
    public var expected = "text in UTF-8"
    public var description: String { "\(self.problem), expected \(self.expected)" }
}

/// Reads text files in UTF-8. Every file that a person may have written or copied passes here. Raw values and backups don't.
public enum PlainText {
    /// Returns the text without a byte order mark, with `\n` at the ends of lines.
    public static func string(_ file: [UInt8]) throws(PlainTextError) -> String {
        let text: [UInt8] = try self.withPlainLineEnds(file)
        if let valid = String(validating: text, as: UTF8.self) { return valid }
        let line: Int = self.lines(text).prefix { String(validating: $0, as: UTF8.self) != nil }.count + 1
        throw PlainTextError(problem: "the file is not UTF-8 in line \(line)")
    }

    public static func bytes(_ file: [UInt8]) throws(PlainTextError) -> [UInt8] { Array(try self.string(file).utf8) }

    /// Returns the plain text of certificates and keys. Also removes blanks at both ends of each line, because TLS
    /// libraries refuse indentation. The notes between the blocks need not be UTF-8.
    public static func pem(_ file: [UInt8]) throws(PlainTextError) -> [UInt8] {
        // A sequence with a length of one or two bytes (X.690 §8.1.3).
        if file.starts(with: [0x30, 0x81]) || file.starts(with: [0x30, 0x82]) {
            throw PlainTextError(problem: "the file is binary, such as DER or PKCS #12", expected: "text in PEM format")
        }
        let lines: [String] = self.lines(try self.withPlainLineEnds(file)).map {
            // Each file of a joined bundle may bring its own mark.
            String(decoding: $0.trimmingPrefix(self.mark), as: UTF8.self).trimmed
        }
        return Array(lines.joined(separator: "\n").utf8)
    }

    /// Names what an editor has added to a file that must stay as it was written. Nil if its beginning shows nothing.
    public static func foreignForm(of start: [UInt8]) -> String? {
        if start.starts(with: [0xFF, 0xFE]) || start.starts(with: [0xFE, 0xFF]) { return "UTF-16" }
        if start.starts(with: self.mark) { return "a byte order mark" }
        return start.prefix { $0 != self.newline }.last == self.carriageReturn ? "CRLF at the ends of lines" : nil
    }

    private static let newline = UInt8(ascii: "\n")
    private static let carriageReturn = UInt8(ascii: "\r")
    private static let mark: [UInt8] = [0xEF, 0xBB, 0xBF]

    private static func lines(_ text: [UInt8]) -> [ArraySlice<UInt8>] {
        text.split(separator: self.newline, omittingEmptySubsequences: false)
    }

    /// Also drops the byte order mark. CR alone ends a line, too: otherwise a comment would hide the rest of such a file.
    private static func withPlainLineEnds(_ file: [UInt8]) throws(PlainTextError) -> [UInt8] {
        // Zero bytes are valid UTF-8, but no text has them.
        if file.contains(0) { throw PlainTextError(problem: "the file has zero bytes, as UTF-16 and binary files do") }
        let text: [UInt8] = file.starts(with: self.mark) ? Array(file.dropFirst(self.mark.count)) : file
        guard text.contains(self.carriageReturn) else { return text }
        return text.indices.compactMap { index in
            if text[index] != self.carriageReturn { return text[index] }
            return text[(index + 1)...].first == self.newline ? nil : self.newline
        }
    }
}
