// Text that is copied from a web page, a chat or a word processor has spaces that nobody can tell from plain ones.
extension PlainText {
    /// The name of a character that looks like a space, or like nothing. Nil for all others.
    public static func oddSpace(_ scalar: Unicode.Scalar) -> String? {
        switch scalar.value {
        case 0xA0, 0x2007, 0x202F: "no-break space"
        case 0x2000...0x200A, 0x205F, 0x3000: "typographic space"
        case 0x200B, 0x2060: "zero-width space"
        case 0xFEFF: "byte order mark"
        default: nil
        }
    }

    /// The name of such a character at the beginning or the end of a value, where nobody wants it.
    public static func oddSpace(around text: String) -> String? {
        text.unicodeScalars.first.flatMap(self.oddSpace) ?? text.unicodeScalars.last.flatMap(self.oddSpace)
    }

    /// Writes such characters by their names, so that an error shows its cause: `"10s<no-break space>" is not a duration`.
    public static func showingSpaces(in message: String) -> String {
        message.unicodeScalars.map { scalar in self.oddSpace(scalar).map { "<\($0)>" } ?? String(scalar) }.joined()
    }
}

extension StringProtocol {
    /// The text without white space at both ends. Files with a token often end with a line break.
    public var trimmed: String {
        func isSpace(_ character: Character) -> Bool {
            character.isWhitespace || character.unicodeScalars.allSatisfy { PlainText.oddSpace($0) != nil }
        }
        guard let last = self.lastIndex(where: { !isSpace($0) }) else { return "" }
        return String(self[...last].drop(while: isSpace))
    }
}
