/// Why a pattern is rejected, and where. Codes and texts are those of Go's `regexp/syntax`, which clients of Consul know.
public struct PatternError: Error, Sendable, Equatable, CustomStringConvertible {
    public enum Code: String, Sendable {
        case invalidClassRange = "invalid character class range"
        case invalidEscape = "invalid escape sequence"
        case invalidNamedCapture = "invalid named capture"
        case invalidPerlOperator = "invalid or unsupported Perl syntax"
        case invalidRepeatOperator = "invalid nested repetition operator"
        case invalidRepeatSize = "invalid repeat count"
        case missingBracket = "missing closing ]"
        case missingParenthesis = "missing closing )"
        case missingRepeatArgument = "missing argument to repetition operator"
        case trailingBackslash = "trailing backslash at end of expression"
        case unexpectedParenthesis = "unexpected )"
        /// Groups are nested too deeply.
        case nestingDepth = "expression nests too deeply"
        /// The pattern is too long, has too many groups, or needs too many instructions.
        case large = "expression too large"
    }

    public var code: Code
    /// The invalid part of the pattern.
    public var fragment: String
    /// The position of the fragment in Unicode scalars, starting at 0.
    public var offset: Int

    public var description: String { "error parsing regexp: \(self.code.rawValue): `\(self.fragment)`" }
}
