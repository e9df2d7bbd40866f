/// Why a filter expression is rejected. The texts are those of go-bexpr, which clients of Consul know.
public enum FilterError: Error, Sendable, Equatable {
    /// The expression can't be parsed.
    case syntax(String)
    /// The expression does not fit the rows: an unknown selector, an operator or value of the wrong type, or an invalid
    /// pattern.
    case mismatch(String)
    /// The expression exceeds a limit of `FilterExpression.Limit`.
    case tooLarge(String)

    public var text: String {
        switch self {
        case .syntax(let text), .mismatch(let text), .tooLarge(let text): text
        }
    }
}

/// Quotes text like Go's `strconv.Quote`.
func goQuoted(_ text: String) -> String {
    var quoted = "\""
    for scalar in text.unicodeScalars {
        switch scalar {
        case "\"": quoted += "\\\""
        case "\\": quoted += "\\\\"
        case "\u{07}": quoted += "\\a"
        case "\u{08}": quoted += "\\b"
        case "\u{0C}": quoted += "\\f"
        case "\n": quoted += "\\n"
        case "\r": quoted += "\\r"
        case "\t": quoted += "\\t"
        case "\u{0B}": quoted += "\\v"
        case "\u{00}"..."\u{1F}", "\u{7F}":
            let digits = String(scalar.value, radix: 16)
            quoted += "\\x" + (digits.count == 1 ? "0" : "") + digits
        default: quoted.unicodeScalars.append(scalar)
        }
    }
    return quoted + "\""
}
