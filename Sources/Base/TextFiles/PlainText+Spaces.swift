// Text that is copied from a web page, a chat or a word processor has spaces that nobody can tell from plain ones.
extension PlainText {
    /// The name of a character that looks like a space, or like nothing. Nil for all others.
    private static func oddSpace(_ scalar: Unicode.Scalar) -> (name: String, hasWidth: Bool)? {
        switch scalar.value {
        case 0xA0, 0x2007, 0x202F: ("no-break space", true)
        case 0x2000...0x200A, 0x205F, 0x3000: ("typographic space", true)
        case 0x200B, 0x2060: ("zero-width space", false)
        case 0xFEFF: ("byte order mark", false)
        default: nil
        }
    }

    /// The name of such a character at the beginning or the end of a value, where nobody wants it.
    public static func oddSpace(around text: String) -> String? {
        (text.unicodeScalars.first.flatMap(self.oddSpace) ?? text.unicodeScalars.last.flatMap(self.oddSpace))?.name
    }

    /// Writes such characters by their names, so that an error shows its cause: `"10s<no-break space>" is not a duration`.
    public static func showingSpaces(in message: String) -> String {
        message.unicodeScalars.map { scalar in self.oddSpace(scalar).map { "<\($0.name)>" } ?? String(scalar) }.joined()
    }

    static func withPlainSpaces(_ text: [UInt8]) -> [UInt8] {
        guard text.contains(where: { $0 >= 0x80 }) else { return text }
        var result: [UInt8] = []
        var heredoc: ArraySlice<UInt8>?
        for line in self.lines(text) {
            let plain = self.withPlainSpaces(line: line)
            if let word = heredoc, self.trimmed(plain) != word {
                result += line
            } else {
                result += plain
                heredoc = heredoc == nil ? self.heredoc(beginningIn: plain) : nil
            }
            result.append(self.newline)
        }
        result.removeLast()
        return result
    }

    /// Text in double quotes ends on its line, in HCL and in JSON.
    private static func withPlainSpaces(line: ArraySlice<UInt8>) -> ArraySlice<UInt8> {
        guard line.contains(where: { $0 >= 0x80 }), let text = String(validating: line, as: UTF8.self) else {
            return line
        }
        var result: [UInt8] = []
        var isQuoted = false
        var isEscaped = false
        for scalar in text.unicodeScalars {
            if !isQuoted, let space = self.oddSpace(scalar) {
                if space.hasWidth { result.append(UInt8(ascii: " ")) }
                continue
            }
            result += scalar.utf8
            if scalar == "\"", !isEscaped { isQuoted.toggle() }
            isEscaped = scalar == "\\" && !isEscaped
        }
        return result[...]
    }

    /// The word of a line that ends with `<<WORD` or `<<-WORD`.
    private static func heredoc(beginningIn line: ArraySlice<UInt8>) -> ArraySlice<UInt8>? {
        guard let last = line.lastIndex(of: UInt8(ascii: "<")), line[..<last].last == UInt8(ascii: "<") else {
            return nil
        }
        let word = line[(last + 1)...].drop { $0 == UInt8(ascii: "-") }
        return word.isEmpty || word.contains { $0 == UInt8(ascii: "\"") || $0 == UInt8(ascii: " ") } ? nil : word
    }
}

extension StringProtocol {
    /// The text without white space at both ends. Files with a token often end with a line break.
    public var trimmed: String {
        guard let last = self.lastIndex(where: { !$0.isWhitespace }) else { return "" }
        return String(self[...last].drop(while: \.isWhitespace))
    }
}
