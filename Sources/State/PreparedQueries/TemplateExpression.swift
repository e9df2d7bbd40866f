/// A text with `${…}` expressions, as in the templates of prepared queries. The language is HashiCorp's interpolation
/// language (HIL), with Consul's variables and function. `$$` means `$`.
///
/// All parts are evaluated, even those that a condition does not select. So a value of the wrong type is detected for
/// every name.
indirect enum TemplateExpression: Sendable {
    case value(TemplateValue)
    /// The pieces, joined to one text.
    case joined([TemplateExpression])
    case variable(String, TextPlace)
    case call(String, [TemplateExpression], TextPlace)
    case operation(TemplateOperator, TemplateExpression, TemplateExpression, TextPlace)
    case choice(TemplateExpression, TemplateExpression, TemplateExpression, TextPlace)

    init(_ text: String) throws(TemplateFault) {
        guard text.utf8.contains(UInt8(ascii: "$")) else {
            self = .value(.text(text))
            return
        }
        var parser = TemplateParser(text)
        self = try parser.parse()
    }
}

/// The position of a character in a text. Line and column start at 1.
struct TextPlace: Sendable, CustomStringConvertible {
    var line = 1
    var column = 1
    var description: String { "\(self.line):\(self.column)" }
}

struct TemplateFault: Error {
    var text: String
    init(_ text: String) { self.text = text }

    func at(_ place: TextPlace) -> TemplateFault {
        TemplateFault("at column \(place.column), line \(place.line): \(self.text)")
    }
}

enum TemplateOperator: Sendable {
    case logic(Logic)
    case comparison(Comparison)
    case arithmetic(Arithmetic)

    enum Logic: Sendable { case or, and }
    enum Comparison: Sendable { case equal, unequal, less, atMost, greater, atLeast }
    enum Arithmetic: Sendable { case add, subtract, multiply, divide, remainder }
}

/// The values that a template can use.
struct TemplateScope {
    var variables: [String: String]
    /// The pattern's whole match, followed by its groups.
    var matches: [String]
}

// MARK: - Evaluation

extension TemplateExpression {
    func value(in scope: TemplateScope) throws(TemplateFault) -> TemplateValue {
        switch self {
        case .value(let value): return value
        case .joined(let pieces):
            var text = ""
            for piece in pieces { text += try piece.value(in: scope).text }
            return .text(text)
        case .variable(let name, let place):
            guard let text = scope.variables[name] else {
                throw TemplateFault("\(place): unknown variable accessed: \(name)")
            }
            return .text(text)
        case .call(let name, let arguments, let place):
            guard name == "match" else { throw TemplateFault("\(place): unknown function called: \(name)") }
            guard arguments.count == 1 else {
                throw TemplateFault("\(place): match: expected 1 arguments, got \(arguments.count)")
            }
            let number = try arguments[0].value(in: scope).whole
            return .text(scope.matches.indices.contains(number) ? scope.matches[number] : "")
        case .operation(let sign, let left, let right, let place):
            let (left, right) = (try left.value(in: scope), try right.value(in: scope))
            do throws(TemplateFault) {
                return try left.combined(with: right, by: sign)
            } catch {
                throw error.at(place)
            }
        case .choice(let condition, let first, let second, let place):
            let (first, second) = (try first.value(in: scope), try second.value(in: scope))
            do throws(TemplateFault) {
                let isFirst = try condition.value(in: scope).truth
                // Both results must have the same type. If the first is a text, the type of the second counts.
                if case .text = first {
                    let converted = try first.converted(as: second)
                    return isFirst ? converted : second
                }
                let converted = try second.converted(as: first)
                return isFirst ? first : converted
            } catch {
                throw error.at(place)
            }
        }
    }
}

/// Values are converted to other types if necessary. Every type can become text, and text can become every type.
enum TemplateValue: Sendable {
    case text(String)
    case whole(Int)
    case fraction(Double)
    case truth(Bool)

    var text: String {
        switch self {
        case .text(let text): text
        case .whole(let number): String(number)
        case .fraction(let number): Int(exactly: number).map { String($0) } ?? "\(number)"
        case .truth(let flag): flag ? "true" : "false"
        }
    }

    var whole: Int {
        get throws(TemplateFault) {
            switch self {
            case .text(let text):
                guard let number = Int(text) else { throw TemplateFault("\"\(text)\" is not a whole number") }
                return number
            case .whole(let number): return number
            case .fraction(let number):
                guard let whole = Int(exactly: number.rounded(.towardZero)) else {
                    throw TemplateFault("\(number) is too large for a whole number")
                }
                return whole
            case .truth: throw TemplateFault("expected a number, not true or false")
            }
        }
    }

    private var fraction: Double {
        get throws(TemplateFault) {
            switch self {
            case .text(let text):
                guard let number = Double(text) else { throw TemplateFault("\"\(text)\" is not a number") }
                return number
            case .whole(let number): return Double(number)
            case .fraction(let number): return number
            case .truth: throw TemplateFault("expected a number, not true or false")
            }
        }
    }

    var truth: Bool {
        get throws(TemplateFault) {
            switch self {
            case .text("true"), .text("1"): return true
            case .text("false"), .text("0"): return false
            case .truth(let flag): return flag
            case .text, .whole, .fraction: throw TemplateFault("expected true or false, not \"\(self.text)\"")
            }
        }
    }

    func converted(as other: TemplateValue) throws(TemplateFault) -> TemplateValue {
        switch other {
        case .text: .text(self.text)
        case .whole: .whole(try self.whole)
        case .fraction: .fraction(try self.fraction)
        case .truth: .truth(try self.truth)
        }
    }

    private var isFraction: Bool { if case .fraction = self { true } else { false } }

    func combined(with other: TemplateValue, by sign: TemplateOperator) throws(TemplateFault) -> TemplateValue {
        switch sign {
        case .logic(let logic):
            let (left, right) = (try self.truth, try other.truth)
            return switch logic {
            case .or: .truth(left || right)
            case .and: .truth(left && right)
            }
        case .comparison(let comparison): return .truth(try self.compares(comparison, with: other))
        case .arithmetic(let arithmetic):
            if self.isFraction || other.isFraction {
                return .fraction(try Self.reckon(try self.fraction, arithmetic, try other.fraction))
            }
            return .whole(try Self.reckon(try self.whole, arithmetic, try other.whole))
        }
    }

    private func compares(
        _ comparison: TemplateOperator.Comparison, with other: TemplateValue
    ) throws(TemplateFault) -> Bool {
        switch comparison {
        case .equal: try self.isEqual(to: other)
        case .unequal: try !self.isEqual(to: other)
        case .less: try self.fraction < other.fraction
        case .atMost: try self.fraction <= other.fraction
        case .greater: try self.fraction > other.fraction
        case .atLeast: try self.fraction >= other.fraction
        }
    }

    /// Converts the other value to the type of this one.
    private func isEqual(to other: TemplateValue) throws(TemplateFault) -> Bool {
        switch self {
        case .text(let text): text.utf8.elementsEqual(other.text.utf8)
        case .whole(let number): try number == other.whole
        case .fraction(let number): try number == other.fraction
        case .truth(let flag): try flag == other.truth
        }
    }

    private static func reckon(
        _ left: Double, _ sign: TemplateOperator.Arithmetic, _ right: Double
    ) throws(TemplateFault) -> Double {
        switch sign {
        case .add: left + right
        case .subtract: left - right
        case .multiply: left * right
        case .divide: left / right
        case .remainder: throw TemplateFault("modulo cannot be used with floats")
        }
    }

    /// Overflow wraps around, as in Go.
    private static func reckon(
        _ left: Int, _ sign: TemplateOperator.Arithmetic, _ right: Int
    ) throws(TemplateFault) -> Int {
        switch sign {
        case .add: return left &+ right
        case .subtract: return left &- right
        case .multiply: return left &* right
        case .divide, .remainder:
            if right == 0 { throw TemplateFault("divide by zero") }
            if case .divide = sign { return left.dividedReportingOverflow(by: right).partialValue }
            return left.remainderReportingOverflow(dividingBy: right).partialValue
        }
    }
}
