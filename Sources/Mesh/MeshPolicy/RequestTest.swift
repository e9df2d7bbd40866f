import Pattern
import Units

/// A test of a normalised request. Access decisions consist only of these tests: `DestinationRules.decide` evaluates
/// them, and Envoy gets the same tests as RBAC.
public indirect enum RequestTest: Sendable, Equatable {
    /// An empty list always matches.
    case all([RequestTest])
    /// An empty list never matches.
    case any([RequestTest])
    case not(RequestTest)
    /// The path without the query.
    case path(TextTest)
    /// One of the header lines with this name matches. Envoy before 1.36.5 and Envoy 1.37.0 join the lines with commas
    /// instead. Tests that deny must match in both cases.
    case header(String, TextTest)
    case hasHeader(String)
    /// The request carries a valid token by this provider. The name is in lower case.
    case token(String)
    /// The same, and the token contains this claim.
    case claim(TokenRequirement.Claim, by: String)

    func fits(_ request: RequestFacts) -> Bool {
        switch self {
        case .all(let tests): tests.allSatisfy { $0.fits(request) }
        case .any(let tests): tests.contains { $0.fits(request) }
        case .not(let test): !test.fits(request)
        case .path(let test): test.fits(String(request.path.prefix { $0 != "?" && $0 != "#" }))
        case .header(let name, let test): request.header(name).contains { test.fits($0) }
        case .hasHeader(let name): !request.header(name).isEmpty
        case .token(let provider): request.tokens[provider] != nil
        case .claim(let claim, let provider): request.tokens[provider].map { claim.fits($0) } ?? false
        }
    }
}

/// A test of a text. The text to compare must not be empty, except for `exact`, because Envoy rejects that.
public enum TextTest: Sendable, Equatable {
    case exact(String, ignoresCase: Bool = false)
    case prefix(String, ignoresCase: Bool = false)
    case suffix(String, ignoresCase: Bool = false)
    case contains(String, ignoresCase: Bool = false)
    case expression(Expression)

    func fits(_ value: String) -> Bool {
        func folded(_ text: String, _ ignoresCase: Bool) -> [UInt8] {
            Array((ignoresCase ? text.asciiLowercased : text).utf8)
        }
        switch self {
        case .exact(let text, let ignoresCase): return folded(value, ignoresCase) == folded(text, ignoresCase)
        case .prefix(let text, let ignoresCase):
            return folded(value, ignoresCase).starts(with: folded(text, ignoresCase))
        case .suffix(let text, let ignoresCase):
            return folded(value, ignoresCase).reversed().starts(with: folded(text, ignoresCase).reversed())
        case .contains(let text, let ignoresCase):
            return folded(value, ignoresCase).contains(folded(text, ignoresCase))
        case .expression(let expression): return expression.pattern.matches(in: value)
        }
    }
}

/// A regular expression that must match the whole text.
public struct Expression: Sendable, Equatable {
    /// In RE2 syntax, as Envoy expects it.
    public let text: String
    let pattern: Pattern

    /// Nil for an invalid expression, and for an empty one, which Envoy rejects.
    init?(_ text: String) {
        guard !text.isEmpty, let pattern = try? Pattern(wholeText: text) else { return nil }
        self.text = text
        self.pattern = pattern
    }

    /// - Parameter make: receives an expression for any single byte. A dot is not enough: it does not match invalid
    ///   UTF-8, so such a byte could hide the text after it.
    public init?(_ make: (_ anyByte: String) -> String) {
        // `Pattern` matches characters, not bytes.
        guard let pattern = try? Pattern("\\A(?:\(make("(?s:.)")))\\z") else { return nil }
        self.text = make(#"\C"#)
        self.pattern = pattern
    }

    public static func == (left: Expression, right: Expression) -> Bool { left.text == right.text }
}

extension Pattern {
    /// A regular expression that must match the whole text, like Envoy's `safe_regex`.
    init(wholeText text: String) throws(PatternError) {
        // Check the text alone first: `a)|(b` is invalid, but would become valid inside of parentheses.
        _ = try Pattern(text)
        try self.init("\\A(?:\(text))\\z")
    }
}
