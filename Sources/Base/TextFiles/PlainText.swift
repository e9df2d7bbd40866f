/// The reason why a file is not text. It continues the file's name: `PATH: the file …`.
public struct PlainTextError: Error, Sendable, Equatable, CustomStringConvertible {
    public var problem: String
    public var expected = "text in UTF-8 or UTF-16"
    public var description: String { "\(self.problem), expected \(self.expected)" }
}

/// Converts text files, as editors and shells save them, to the one form that parsers read. Every file that a person may
/// have written or copied passes here. Raw values and backups don't.
public enum PlainText {
    /// Returns UTF-8 without a byte order mark, with `\n` at the ends of lines. No-break spaces and their like become plain
    /// spaces, unless they are within double quotes or a heredoc.
    ///
    /// Bytes that are not UTF-8 stay, because a parser may skip them, or name their position.
    public static func bytes(_ file: [UInt8]) throws(PlainTextError) -> [UInt8] {
        self.withPlainSpaces(self.withPlainLineEnds(try self.utf8(file)))
    }

    /// Like `bytes`, but the whole text must be UTF-8.
    public static func string(_ file: [UInt8]) throws(PlainTextError) -> String {
        let text = try self.bytes(file)
        if let valid = String(validating: text, as: UTF8.self) { return valid }
        let line = self.lines(text).prefix { String(validating: $0, as: UTF8.self) != nil }.count + 1
        throw PlainTextError(problem: "the file is not UTF-8 in line \(line)")
    }

    /// Returns the plain text of certificates and keys. Also removes blanks at both ends of each line, because TLS
    /// libraries refuse indentation.
    public static func pem(_ file: [UInt8]) throws(PlainTextError) -> [UInt8] {
        // A sequence with a length of one or two bytes (X.690 §8.1.3).
        if file.starts(with: [0x30, 0x81]) || file.starts(with: [0x30, 0x82]) {
            throw PlainTextError(problem: "the file is binary, such as DER or PKCS #12", expected: "text in PEM format")
        }
        return Array(self.lines(try self.bytes(file)).map(self.trimmed).joined(separator: [self.newline]))
    }

    /// Names what an editor has added to a file that must stay as it was written. Nil if its beginning shows nothing.
    public static func foreignForm(of start: [UInt8]) -> String? {
        if self.isBigEndian(start) != nil { return "UTF-16" }
        if start.starts(with: self.mark) { return "a byte order mark" }
        guard let end = start.firstIndex(of: self.newline), start[..<end].last == self.carriageReturn else {
            return nil
        }
        return "CRLF at the ends of lines"
    }

    static let newline = UInt8(ascii: "\n")
    private static let carriageReturn = UInt8(ascii: "\r")
    private static let mark: [UInt8] = [0xEF, 0xBB, 0xBF]

    static func lines(_ text: [UInt8]) -> [ArraySlice<UInt8>] {
        text.split(separator: self.newline, omittingEmptySubsequences: false)
    }

    static func trimmed(_ line: ArraySlice<UInt8>) -> ArraySlice<UInt8> {
        func isBlank(_ byte: UInt8) -> Bool { byte == UInt8(ascii: " ") || byte == UInt8(ascii: "\t") }
        var rest = line.drop(while: isBlank)
        while let last = rest.last, isBlank(last) { rest.removeLast() }
        return rest
    }

    /// Nil unless the file is UTF-16. Without a mark, the first character tells: it is ASCII, so one of its bytes is zero.
    private static func isBigEndian(_ file: [UInt8]) -> Bool? {
        guard file.count >= 2 else { return nil }
        switch (file[0], file[1]) {
        case (0xFF, 0xFE), (1..., 0): return false
        case (0xFE, 0xFF), (0, 1...): return true
        default: return nil
        }
    }

    private static func utf8(_ file: [UInt8]) throws(PlainTextError) -> [UInt8] {
        if file.count >= 4, (file[0] | file[1] == 0) != (file[2] | file[3] == 0) {
            throw PlainTextError(problem: "the file begins like UTF-32")
        }
        var text = file
        if let isBigEndian = self.isBigEndian(file) {
            let high = isBigEndian ? 0 : 1
            let units = stride(from: 0, to: file.count - 1, by: 2).map {
                UInt16(file[$0 + high]) << 8 | UInt16(file[$0 + 1 - high])
            }
            guard file.count.isMultiple(of: 2), let decoded = String(validating: units, as: UTF16.self) else {
                throw PlainTextError(problem: "the file begins like UTF-16, but is not")
            }
            text = Array(decoded.utf8)
        }
        return text.starts(with: self.mark) ? Array(text.dropFirst(self.mark.count)) : text
    }

    private static func withPlainLineEnds(_ text: [UInt8]) -> [UInt8] {
        guard text.contains(self.carriageReturn) else { return text }
        // Old Macs end lines with CR alone. The first comment of such a file would never end.
        guard text.contains(self.newline) else { return text.map { $0 == self.carriageReturn ? self.newline : $0 } }
        var plain: [UInt8] = []
        plain.reserveCapacity(text.count)
        for byte in text {
            while byte == self.newline, plain.last == self.carriageReturn { plain.removeLast() }
            plain.append(byte)
        }
        return plain
    }
}
