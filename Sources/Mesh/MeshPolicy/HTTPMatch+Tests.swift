import Pattern
import Units

// An `allow` admits exactly the requests that it describes. A `deny` rejects a request if any interpretation of it
// matches, because the server behind the proxy may interpret it differently than the proxy.

extension HTTPMatch {
    /// The test for an `allow`; nil when an expression is unreadable.
    func asWritten(_ normalization: RequestNormalization) -> RequestTest? {
        guard let path = self.path.asWritten else { return nil }
        var tests = [path]
        for unclear in self.path.unclearForms {
            guard let unclear else { return nil }
            tests.append(.not(.path(.expression(unclear))))
        }
        for header in self.headers {
            guard let test = header.asWritten(normalization) else { return nil }
            tests.append(test)
        }
        if !self.methods.isEmpty { tests.append(.any(self.methods.map { .header(":method", .exact($0)) })) }
        return .all(tests)
    }

    /// The test for a `deny`; nil when an expression is unreadable.
    func inAnyReading(_ normalization: RequestNormalization) -> RequestTest? {
        guard let path = self.path.inAnyReading else { return nil }
        var tests = [path]
        for header in self.headers {
            guard let test = header.inAnyReading(normalization) else { return nil }
            tests.append(test)
        }
        if !self.methods.isEmpty {
            tests.append(.any(self.methods.map { .header(":method", .exact($0, ignoresCase: true)) }))
        }
        return .all(tests)
    }
}

extension Permission {
    /// False when an expression for all spellings would be too large.
    var canBeHeld: Bool {
        let isPathRead = self.action == .allow || self.http.path.spelled != nil
        return isPathRead
            && self.http.headers.allSatisfy { ($0.isInverted == (self.action == .deny)) || $0.spelled != nil }
    }
}

// MARK: - Paths

extension PathMatch {
    var asWritten: RequestTest? {
        switch self {
        case .any: .all([])
        case .exact(let text): .path(.exact(text))
        case .prefix(let text): text.isEmpty ? .all([]) : .path(.prefix(text))
        case .regex(let text): Expression(text).map { .path(.expression($0)) }
        }
    }

    /// The paths that may match as they were sent, but not as a service reads them. `/users/[^/]+` matches `/users/a%2Fdelete`,
    /// and `/.*\.css` matches `/admin;.css`. An expression that spells such a form means it.
    var unclearForms: [Expression?] {
        guard case .regex(let text) = self, Self.likePrefix?.pattern.matches(in: text) != true else { return [] }
        let forms: [Expression?] = [EquivalentSpellings.unclearSlashes, EquivalentSpellings.unclearEnds]
        return zip(forms, Self.spellingForms).filter { $1?.pattern.matches(in: text) != true }.map(\.0)
    }

    /// Matches expressions like `/v[0-9]+/users/.*`.
    private static let likePrefix: Expression? = Expression(
        #"\^?(?:[\w/~+-]|\\[.dw-]|\[[\w-]+\])*(?:\.\*|\(/\.\*\)\?)\$?"#)
    private static let spellingForms: [Expression?] = [
        Expression(".*(?://|%2[fF]|%5[cC]).*"), Expression(".*(?:;|%3[bBfF]|%23|%00).*"),
    ]

    fileprivate var inAnyReading: RequestTest? {
        guard let asWritten else { return nil }
        return self == .any ? .all([]) : self.spelled.map { .path(.expression($0)) } ?? asWritten
    }

    /// Nil when the expression would be too large. Validation rejects such rules, but an entry may be older than this check.
    public var spelled: Expression? {
        switch self {
        case .any: Expression(".*")
        case .exact(let text): Expression { Self.spelled(text, $0) + EquivalentSpellings.path.end($0) }
        // Many servers treat `/admin/` and `/admin` as the same path.
        case .prefix(let text) where text.utf8.last == UInt8(ascii: "/"):
            Expression {
                "\(Self.spelled(text, $0))(?:\(EquivalentSpellings.slash)\($0)*|\(EquivalentSpellings.path.end($0)))"
            }
        case .prefix(let text): Expression { "\(Self.spelled(text, $0))\($0)*" }
        case .regex(let text): Expression { ExpressionWriter.write(text, .path, $0) }
        }
    }

    /// The relevant segments of the path, in a normal form for every spelling in the rule. There is no final slash.
    private static func spelled(_ path: String, _ anyByte: String) -> String {
        var segments: [[UInt8]] = []
        for segment in RequestNormalization.unescapingLetters(Array(path.utf8)).split(separator: UInt8(ascii: "/")) {
            switch Array(segment) {
            case Array(".".utf8): break
            case Array("..".utf8): segments = segments.dropLast()
            case let segment: segments.append(segment)
            }
        }
        let spelled: [String] = segments.map { segment in
            EquivalentSpellings.slash
                + String(decoding: segment, as: UTF8.self).unicodeScalars.map(EquivalentSpellings.path.literal).joined()
        }
        return EquivalentSpellings.path.start(anyByte) + spelled.joined()
    }
}

// MARK: - Headers

extension HeaderMatch {
    fileprivate func asWritten(_ normalization: RequestNormalization) -> RequestTest? {
        // An inverted match ("unless it is x") is a denial of x.
        guard self.isInverted else { return self.written }
        let isThere: [RequestTest] = self.value == .present ? [] : [.hasHeader(self.knownName)]
        return self.anyReading(normalization).map { .all(isThere + [.not($0)]) }
    }

    fileprivate func inAnyReading(_ normalization: RequestNormalization) -> RequestTest? {
        self.isInverted ? self.anyOther(normalization) : self.anyReading(normalization)
    }

    /// Envoy uses the HTTP/2 name for `Host`.
    private var knownName: String { self.name == "host" ? ":authority" : self.name }

    /// True when an empty value matches. For a `deny` with `Invert`, a missing header counts as empty.
    private var fitsNothing: Bool {
        switch self.value {
        case .present: false
        case .exact(let text), .prefix(let text), .suffix(let text), .contains(let text): text.isEmpty
        case .regex(let text): Expression(text).map { TextTest.expression($0).fits("") } ?? false
        }
    }

    var written: RequestTest? {
        let test: TextTest
        switch self.value {
        case .present: return .hasHeader(self.knownName)
        case .prefix(""), .suffix(""), .contains(""): return .hasHeader(self.knownName)
        case .exact(let text): test = .exact(text, ignoresCase: self.ignoresCase)
        case .prefix(let text): test = .prefix(text, ignoresCase: self.ignoresCase)
        case .suffix(let text): test = .suffix(text, ignoresCase: self.ignoresCase)
        case .contains(let text): test = .contains(text, ignoresCase: self.ignoresCase)
        case .regex(let text):
            guard let expression = Expression(text) else { return nil }
            test = .expression(expression)
        }
        return .header(self.knownName, test)
    }

    /// All spellings of the name. CGI-like servers (WSGI, PHP) can't distinguish `x_role` from `x-role`.
    private func names(_ normalization: RequestNormalization) -> [String] {
        let parts = self.knownName.split(omittingEmptySubsequences: false) { $0 == "-" || $0 == "_" }.map(String.init)
        if normalization.underscores != .allow || parts.count > 6 { return [self.knownName] }
        return parts.dropFirst().reduce(Array(parts.prefix(1))) { names, part in
            names.flatMap { ["\($0)-\(part)", "\($0)_\(part)"] }
        }
    }

    /// Matches if any interpretation of the header matches.
    private func anyReading(_ normalization: RequestNormalization) -> RequestTest? {
        let names = self.names(normalization)
        guard self.value != .present else { return .any(names.map(RequestTest.hasHeader)) }
        guard let written else { return nil }
        guard let spelled else { return written }
        return .any([written] + names.map { name in .all(spelled.map { .header(name, $0) }) })
    }

    /// The tests for a value in all spellings. A value with commas is a list whose elements may be in several header
    /// lines, so each element must be present. Nil when an expression would be too large.
    fileprivate var spelled: [TextTest]? {
        func parts(_ text: String) -> [String] {
            text.split(separator: ",").map { String($0).trimmingBlanks }.filter { !$0.isEmpty }
        }
        let expressions: [Expression?]
        switch self.value {
        case .present: return []
        case .exact(let text):
            if text.isEmpty { return [.exact("")] }
            expressions = parts(text).map { self.expression($0, isStart: true, isEnd: true) }
        case .prefix(let text), .suffix(let text), .contains(let text):
            let parts = parts(text)
            var (isPrefix, isSuffix) = (false, false)
            if case .prefix = self.value { isPrefix = true }
            if case .suffix = self.value { isSuffix = true }
            expressions = parts.enumerated().map { place, part in
                self.expression(part, isStart: place > 0 || isPrefix, isEnd: place < parts.count - 1 || isSuffix)
            }
        case .regex(let text):
            expressions = [Expression { ExpressionWriter.write(text, EquivalentSpellings(header: self.knownName), $0) }]
        }
        let found = expressions.compactMap { $0 }
        return found.count == expressions.count ? found.map(TextTest.expression) : nil
    }

    private func expression(_ text: String, isStart: Bool, isEnd: Bool) -> Expression? {
        let spelling = EquivalentSpellings(header: self.knownName)
        return Expression { anyByte in
            let letters = text.unicodeScalars.map(spelling.literal).joined()
            return (isStart ? spelling.start(anyByte) : "\(anyByte)*")
                + (self.ignoresCase ? "(?i:\(letters))" : letters)
                + (isEnd ? spelling.end(anyByte) : "\(anyByte)*")
        }
    }

    // MARK: Inverted matches

    /// Matches if some interpretation of the header does not match: the header is missing, or one of several lines has
    /// another value.
    private func anyOther(_ normalization: RequestNormalization) -> RequestTest? {
        guard let written else { return nil }
        if self.value == .present {
            // Many servers treat an empty header like a missing one.
            return Expression { "\($0)*[^ \\t]\($0)*" }.map { .not(.header(self.knownName, .expression($0))) }
        }
        let isMissing = RequestTest.not(self.fitsNothing ? .any([written, .not(.hasHeader(self.knownName))]) : written)
        guard let other = self.other else { return isMissing }
        return .any([isMissing] + self.names(normalization).map { .header($0, .expression(other)) })
    }

    /// Matches all texts that `value` does not match. Nil when no expression can describe them; then a single matching
    /// line is enough.
    private var other: Expression? {
        let texts: (String) -> String
        switch self.value {
        case .present, .contains, .regex, .exact(""), .prefix(""), .suffix(""): return nil
        case .exact(let text):
            texts = { "\(notBeginning(with: Array(text.unicodeScalars)[...], $0))|\(quotedExpression(text))\($0)+" }
        case .prefix(let text): texts = { notBeginning(with: Array(text.unicodeScalars)[...], $0) }
        case .suffix(let text): texts = { notEnding(in: Array(text.unicodeScalars)[...], $0) }
        }
        return Expression { self.ignoresCase ? "(?i:\(texts($0)))" : texts($0) }
    }
}

/// Splits the text in halves to limit the nesting: either the first half differs, or the first half matches and the
/// second differs.
private func notBeginning(with text: ArraySlice<Unicode.Scalar>, _ anyByte: String) -> String {
    guard text.count > 1 else { return "(?:\(otherThan(text))\(anyByte)*)?" }
    let (first, second) = (text.prefix(text.count / 2), text.dropFirst(text.count / 2))
    return "(?:\(notBeginning(with: first, anyByte))|\(quoted(first))\(notBeginning(with: second, anyByte)))"
}

private func notEnding(in text: ArraySlice<Unicode.Scalar>, _ anyByte: String) -> String {
    guard text.count > 1 else { return "(?:\(anyByte)*\(otherThan(text)))?" }
    let (first, second) = (text.prefix(text.count / 2), text.dropFirst(text.count / 2))
    return "(?:\(notEnding(in: second, anyByte))|\(notEnding(in: first, anyByte))\(quoted(second)))"
}

private func otherThan(_ text: ArraySlice<Unicode.Scalar>) -> String { "[^\(quoted(text))]" }

private func quoted(_ text: ArraySlice<Unicode.Scalar>) -> String {
    text.map { quotedExpression(String(Character($0))) }.joined()
}
