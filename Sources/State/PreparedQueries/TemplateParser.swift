/// Parses a template with recursive descent. Each step advances or fails. The result is not nested more deeply than the
/// number of expressions in the text.
struct TemplateParser {
    /// The largest number of expressions in one text, including those in parentheses and quotes.
    static let maximumExpressions = 100

    private let scalars: [Unicode.Scalar]
    private var position = 0
    private var place = TextPlace()
    private var expressions = 0

    init(_ text: String) { self.scalars = Array(text.unicodeScalars) }

    mutating func parse() throws(TemplateFault) -> TemplateExpression { try self.pieces(isQuoted: false) }

    /// Reads alternating text and `${…}` expressions, up to the end or the closing quote. `\` is special only in quotes.
    private mutating func pieces(isQuoted: Bool) throws(TemplateFault) -> TemplateExpression {
        var pieces: [TemplateExpression] = []
        var text = ""
        while let scalar = self.next() {
            if scalar == "$", self.peek == "{" {
                self.advance()
                pieces.append(.value(.text(text)))
                text = ""
                pieces.append(try self.expression())
                try self.expect("}")
            } else if scalar == "$", self.peek == "$" {
                self.advance()
                text.unicodeScalars.append("$")
            } else if isQuoted, scalar == "\"" {
                pieces.append(.value(.text(text)))
                return .joined(pieces)
            } else if isQuoted, scalar == "\\" {
                text.unicodeScalars.append(try self.escaped())
            } else {
                text.unicodeScalars.append(scalar)
            }
        }
        if isQuoted { throw self.fault("expected closing quote but found end of string") }
        pieces.append(.value(.text(text)))
        return .joined(pieces)
    }

    private mutating func escaped() throws(TemplateFault) -> Unicode.Scalar {
        switch self.next() {
        case "n"?: return "\n"
        case "\""?: return "\""
        case "\\"?: return "\\"
        case nil: throw self.fault("unfinished backslash escape sequence")
        default: throw self.fault("invalid backslash escape sequence")
        }
    }

    // MARK: - Expressions

    private mutating func expression() throws(TemplateFault) -> TemplateExpression {
        self.skipSpace()
        let place = self.place
        let first = try self.operation(atLeast: 0)
        guard self.accept("?") else { return first }
        let second = try self.expression()
        try self.expect(":")
        return .choice(first, second, try self.expression(), place)
    }

    /// Parses operators with at least this precedence. Operators with equal precedence are left-associative.
    private mutating func operation(atLeast level: Int) throws(TemplateFault) -> TemplateExpression {
        self.skipSpace()
        let place = self.place
        var left = try self.term()
        while let sign = self.takeOperator(atLeast: level) {
            left = .operation(sign.meaning, left, try self.operation(atLeast: sign.level + 1), place)
        }
        return left
    }

    private typealias Sign = (text: String, level: Int, meaning: TemplateOperator)

    /// If one operator is the beginning of another, the longer one comes first.
    private static let signs: [Sign] = [
        ("||", 0, .logic(.or)), ("&&", 1, .logic(.and)), ("==", 2, .comparison(.equal)),
        ("!=", 2, .comparison(.unequal)), ("<=", 3, .comparison(.atMost)), (">=", 3, .comparison(.atLeast)),
        ("<", 3, .comparison(.less)), (">", 3, .comparison(.greater)), ("+", 4, .arithmetic(.add)),
        ("-", 4, .arithmetic(.subtract)), ("*", 5, .arithmetic(.multiply)), ("/", 5, .arithmetic(.divide)),
        ("%", 5, .arithmetic(.remainder)),
    ]

    private mutating func takeOperator(atLeast level: Int) -> Sign? {
        self.skipSpace()
        guard let sign = Self.signs.first(where: { self.isAt($0.text) }), sign.level >= level else { return nil }
        for _ in sign.text.unicodeScalars { self.advance() }
        return sign
    }

    private mutating func term() throws(TemplateFault) -> TemplateExpression {
        self.skipSpace()
        self.expressions += 1
        if self.expressions > Self.maximumExpressions {
            throw self.fault("more than \(Self.maximumExpressions) expressions in one text")
        }
        let place = self.place
        if self.accept("(") {
            let inner = try self.expression()
            try self.expect(")")
            return inner
        }
        if self.accept("\"") { return try self.pieces(isQuoted: true) }
        if self.accept("-") { return .operation(.arithmetic(.subtract), .value(.whole(0)), try self.term(), place) }
        if self.accept("!") { return .operation(.comparison(.equal), .value(.truth(false)), try self.term(), place) }
        guard let first = self.peek else { throw self.unexpected("expression") }
        if Self.isDigit(first) { return .value(try self.number()) }
        guard first == "_" || first.properties.isAlphabetic else { throw self.unexpected("expression") }
        let name = self.takeText { $0 == "_" || $0 == "-" || $0 == "." || Self.isLetterOrNumber($0) }
        if name == "true" || name == "false" { return .value(.truth(name == "true")) }
        if self.accept("(") { return .call(name, try self.arguments(), place) }
        return .variable(name, place)
    }

    /// Reads the arguments up to the closing parenthesis.
    private mutating func arguments() throws(TemplateFault) -> [TemplateExpression] {
        var arguments: [TemplateExpression] = []
        while !self.accept(")") {
            arguments.append(try self.expression())
            if self.accept(",") { continue }
            try self.expect(")")
            break
        }
        return arguments
    }

    private mutating func number() throws(TemplateFault) -> TemplateValue {
        var text = self.takeText(Self.isDigit)
        if self.peek == ".", self.position + 1 < self.scalars.count, Self.isDigit(self.scalars[self.position + 1]) {
            self.advance()
            text += "." + self.takeText(Self.isDigit)
            return .fraction(Double(text) ?? .infinity)
        }
        guard let number = Int(text) else { throw self.fault("invalid integer: \(text) is too large") }
        return .whole(number)
    }

    private static func isDigit(_ scalar: Unicode.Scalar) -> Bool { ("0"..."9").contains(scalar) }

    private static func isLetterOrNumber(_ scalar: Unicode.Scalar) -> Bool {
        scalar.properties.isAlphabetic || scalar.properties.numericType != nil
    }

    // MARK: - Characters

    private var peek: Unicode.Scalar? { self.position < self.scalars.count ? self.scalars[self.position] : nil }

    private mutating func next() -> Unicode.Scalar? {
        guard let scalar = self.peek else { return nil }
        self.advance()
        return scalar
    }

    /// Moves past the next character, which must exist.
    private mutating func advance() {
        if self.scalars[self.position] == "\n" {
            self.place = TextPlace(line: self.place.line + 1)
        } else {
            self.place.column += 1
        }
        self.position += 1
    }

    private mutating func takeText(_ belongs: (Unicode.Scalar) -> Bool) -> String {
        var text = ""
        while let scalar = self.peek, belongs(scalar) {
            text.unicodeScalars.append(scalar)
            self.advance()
        }
        return text
    }

    private mutating func skipSpace() {
        while let scalar = self.peek, [" ", "\t", "\r", "\n"].contains(scalar) { self.advance() }
    }

    private func isAt(_ text: String) -> Bool {
        self.scalars[self.position...].starts(with: text.unicodeScalars)
    }

    private mutating func accept(_ scalar: Unicode.Scalar) -> Bool {
        self.skipSpace()
        guard self.peek == scalar else { return false }
        self.advance()
        return true
    }

    private mutating func expect(_ scalar: Unicode.Scalar) throws(TemplateFault) {
        if !self.accept(scalar) { throw self.unexpected("\"\(scalar)\"") }
    }

    private func unexpected(_ wanted: String) -> TemplateFault {
        self.fault("expected \(wanted) but found " + (self.peek.map { "\"\($0)\"" } ?? "end of string"))
    }

    private func fault(_ text: String) -> TemplateFault { TemplateFault("parse error at \(self.place): \(text)") }
}
