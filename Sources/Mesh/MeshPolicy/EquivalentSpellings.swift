import Pattern
import Units

/// The different spellings that some server treats as the same text. A rule that denies a text must match all of them.
enum EquivalentSpellings {
    /// For a path: letters in either case, escapes that are decoded again, both kinds of slashes, parameters in any
    /// segment (RFC 3986 §3.3), and empty segments.
    case path
    /// For a path with a query.
    case pathAndQuery
    /// For a header that may contain a list. Each element is matched separately, with optional spaces and quotes around
    /// it (RFC 9110 §5.6). Cookies use semicolons as separators.
    case list
    /// For a host, with an optional port, final dot and user name.
    case host
    /// For a method.
    case word

    init(header name: String) {
        switch name {
        case ":path": self = .pathAndQuery
        case ":authority": self = .host
        default: self = name.hasPrefix(":") ? .word : .list
        }
    }

    /// An expression for what may precede the text.
    func start(_ anyByte: String) -> String {
        switch self {
        // A parser of URLs takes the first segment of `//x/admin` for a host.
        case .path, .pathAndQuery: "(?://+[^/]*)?"
        case .word: ""
        case .list: "(?:\(anyByte)*[,;])?[ \\t\"]*"
        case .host: "(?:\(anyByte)*@)?"
        }
    }

    /// An expression for what may follow the text.
    func end(_ anyByte: String) -> String {
        switch self {
        case .path: "(?:\(Self.slash))?(?:\(Self.parameter))?(?:\(Self.cut)\(anyByte)*)?"
        case .pathAndQuery: Self.path.end(anyByte) + "(?:\\?\(anyByte)*)?"
        case .list: "[ \\t\"]*(?:[,;]\(anyByte)*)?"
        case .host: "\\.?(?::[0-9]*)?"
        case .word: ""
        }
    }

    /// An expression for one character in all its spellings; it can be repeated.
    func literal(_ scalar: Unicode.Scalar) -> String {
        switch self {
        case .path, .pathAndQuery:
            if scalar == "/" || scalar == "\\" { return Self.slash }
            // A literal percent sign may be escaped or not.
            if scalar == "%" { return "(?:%(?:25)*)" }
            guard scalar.isASCII else {
                return "(?:\(String(Character(scalar)).utf8.map { Self.escaped(hexadecimal($0)) }.joined()))"
            }
            return "(?:\(Self.eitherCase(scalar))|\(Self.escaped(hexadecimal(ofLetter: UInt8(scalar.value)))))"
        // In a quoted string, a backslash before a character has no meaning.
        case .list: return "(?:\\\\?\(quotedExpression(scalar)))"
        case .host, .word: return Self.eitherCase(scalar)
        }
    }

    /// An expression for any of several characters.
    /// - Parameter expression: for example `[a-z]` or `\d`.
    func one(of expression: String) -> String {
        switch self {
        case .path, .pathAndQuery:
            let pattern = try? Pattern(wholeText: expression)
            let bytes = (0..<0x80 as Range<UInt8>).filter {
                pattern?.matches(in: String(Character(Unicode.Scalar($0)))) ?? true
            }
            var choices = [expression]
            if !bytes.isEmpty { choices.append(Self.escaped("(?:\(digits(of: bytes)))")) }
            if pattern?.matches(in: "/") ?? true { choices.append(Self.slash) }
            if pattern?.matches(in: "é") ?? true {
                choices.append("(?:\(Self.escaped("[89a-fA-F][0-9a-fA-F]")))+")
            }
            return "(?:\(choices.joined(separator: "|")))"
        case .list: return "(?:\\\\?\(expression))"
        case .host, .word: return "(?i:\(expression))"
        }
    }

    /// The equivalent of a dot.
    func any(_ anyByte: String) -> String {
        switch self {
        case .path, .pathAndQuery: "(?:.|\(Self.escaped("[0-9a-fA-F][0-9a-fA-F]"))|\(Self.slash))"
        // A character may have several bytes, and a byte may not be a valid character.
        case .list, .host, .word: "(?:.|\(anyByte))"
        }
    }

    private static func eitherCase(_ scalar: Unicode.Scalar) -> String {
        guard scalar.isASCII, scalar.properties.isAlphabetic else { return quotedExpression(scalar) }
        return "[\(scalar.properties.lowercaseMapping)\(scalar.properties.uppercaseMapping)]"
    }

    // MARK: - Paths

    /// Matches `%41` and also `%2541`, which is the same for servers that decode twice.
    static func escaped(_ digits: String) -> String { "%(?:25)*\(digits)" }

    private static let oneSlash = "(?:[/\\\\]|\(escaped("(?:2[fF]|5[cC])")))"
    /// Matches `;name=value`, a parameter of the preceding segment.
    private static let parameter = "(?:;|\(escaped("3[bB]")))[^/]*"
    /// Matches any number of consecutive slashes, with nothing but parameters between them.
    static let slash = "(?:(?:(?:\(parameter))?\(oneSlash))+)"
    /// Matches an escaped question mark, hash or zero byte. A server that parses the decoded path again stops there.
    private static let cut = escaped("(?:3[fF]|23|00)")

    /// Matches a segment of dots that Envoy has not removed, because a parameter or a second escape hides it. A server
    /// may go up one level there.
    static let hiddenDots = ".*\(dots)(?:(?:\(endOfDots)).*)?"
    /// The same for a path with its query.
    static let hiddenDotsInTarget: Expression? = Expression { "[^?]*\(dots)(?:(?:\(endOfDots)|\\?)\($0)*)?" }
    /// Matches the rest of a request target if it begins with a segment of dots, hidden or not.
    static func leadingDots(_ anyByte: String) -> String { "\(bareDots)(?:(?:\(endOfDots)|\\?)\(anyByte)*)?" }

    private static let bareDots: String = "(?:\\.|\(escaped("2[eE]"))){1,2}"
    private static let dots: String = oneSlash + bareDots
    private static let endOfDots: String = "\(oneSlash)|;|\(escaped("3[bB]"))|\(cut)"

    /// Matches a path or a request target whose segments differ between servers: some merge or decode these slashes.
    static let unclearSlashes: Expression? = Expression { "[^?]*(?://|\(escaped("(?:2[fF]|5[cC])")))\($0)*" }
    /// Matches one of which some servers drop a part: a parameter, or what follows a cut.
    static let unclearEnds: Expression? = Expression { "[^?]*(?:;|\(escaped("3[bB]"))|\(cut))\($0)*" }
}

/// For example `[cC]3`.
private func hexadecimal(_ byte: UInt8) -> String { digit(byte >> 4) + digit(byte & 15) }

/// Matches both cases of a letter, which differ by one bit.
private func hexadecimal(ofLetter byte: UInt8) -> String {
    let isLetter = (UInt8(ascii: "a")...UInt8(ascii: "z")).contains(byte | 0x20)
    return isLetter ? "[\((byte & 0x5F) >> 4)\((byte | 0x20) >> 4)]" + digit(byte & 15) : hexadecimal(byte)
}

private func digit(_ value: UInt8) -> String {
    let text = String(value, radix: 16)
    return value < 10 ? text : "[\(text)\(text.uppercased())]"
}

/// An expression like `4[0-9]`, grouped by the first digit.
private func digits(of bytes: [UInt8]) -> String {
    Dictionary(grouping: bytes) { $0 >> 4 }.sorted { $0.key < $1.key }.map { first, bytes in
        let last = bytes.map { String($0 & 15, radix: 16) }
        return "\(first)[\(last.joined())\(last.joined().uppercased())]"
    }.joined(separator: "|")
}

/// An expression that matches exactly this text.
public func quotedExpression(_ text: String) -> String { text.unicodeScalars.map(quotedExpression).joined() }

private func quotedExpression(_ scalar: Unicode.Scalar) -> String {
    let isPlain =
        scalar.value >= 0x80 || ("a"..."z").contains(scalar) || ("A"..."Z").contains(scalar)
        || ("0"..."9").contains(scalar) || scalar == "_" || scalar == "-"
    return (isPlain ? "" : "\\") + String(Character(scalar))
}
