/// Parses a pattern. Its errors, including the fragments, are those of Go's `regexp/syntax`.
struct PatternParser {
    struct Flags {
        var foldsCase = false
        var dotTakesNewline = false
        var isMultiline = false
        var isUngreedy = false
    }

    /// A parsed part, with the product of the repetition counts in it.
    private struct Piece {
        var node: PatternNode
        var weight = 1
        /// The number of nested repetitions. `a*(?i)*` has two without a group.
        var repetitions = 0
    }

    let scalars: [Unicode.Scalar]
    var position = 0
    var flags = Flags()
    private(set) var groupNames: [String?] = []

    init(_ text: String) { self.scalars = Array(text.unicodeScalars) }

    /// Nil at the end.
    var current: Unicode.Scalar? { self.peek(0) }

    func peek(_ ahead: Int) -> Unicode.Scalar? {
        self.position + ahead < self.scalars.count ? self.scalars[self.position + ahead] : nil
    }

    mutating func accept(_ scalar: Unicode.Scalar) -> Bool {
        guard self.current == scalar else { return false }
        self.position += 1
        return true
    }

    func error(_ code: PatternError.Code, from start: Int) -> PatternError {
        self.error(code, start..<self.position)
    }

    func error(_ code: PatternError.Code, _ range: Range<Int>) -> PatternError {
        let range = range.clamped(to: 0..<self.scalars.count)
        var fragment = ""
        fragment.unicodeScalars.append(contentsOf: self.scalars[range])
        return PatternError(code: code, fragment: fragment, offset: range.lowerBound)
    }

    private var whole: Range<Int> { 0..<self.scalars.count }

    mutating func parse() throws(PatternError) -> PatternNode {
        let piece = try self.alternatives(depth: 0)
        if self.current != nil { throw self.error(.unexpectedParenthesis, self.whole) }
        return piece.node
    }

    private mutating func alternatives(depth: Int) throws(PatternError) -> Piece {
        var pieces = [try self.sequence(depth: depth)]
        while self.accept("|") { pieces.append(try self.sequence(depth: depth)) }
        let weight = pieces.map(\.weight).max() ?? 1
        let node = pieces.count == 1 ? pieces[0].node : .alternatives(pieces.map(\.node))
        return Piece(node: node, weight: weight, repetitions: pieces.map(\.repetitions).max() ?? 0)
    }

    private mutating func sequence(depth: Int) throws(PatternError) -> Piece {
        var pieces: [Piece] = []
        /// The start of the operator directly before the current position.
        var lastOperator: Int?
        while let scalar = self.current, scalar != "|", scalar != ")" {
            let start = self.position
            if let (least, most) = try self.repetition() {
                let isLazy = self.accept("?")
                if let lastOperator { throw self.error(.invalidRepeatOperator, from: lastOperator) }
                guard let piece = pieces.popLast() else { throw self.error(.missingRepeatArgument, from: start) }
                let weight = piece.weight * max(least, most ?? least, 1)
                if weight > Pattern.Limit.repeatCount { throw self.error(.invalidRepeatSize, from: start) }
                let isGreedy = isLazy == self.flags.isUngreedy
                let node = PatternNode.repetition(piece.node, least: least, most: most, isGreedy: isGreedy)
                if piece.repetitions > Pattern.Limit.nesting { throw self.error(.nestingDepth, self.whole) }
                pieces.append(Piece(node: node, weight: weight, repetitions: piece.repetitions + 1))
                lastOperator = start
                continue
            }
            lastOperator = nil
            if self.peek(0) == "\\" && self.peek(1) == "Q" {
                self.quoted().forEach { pieces.append(Piece(node: $0)) }
            } else if let piece = try self.atom(depth: depth) {
                pieces.append(piece)
            }
        }
        let weight = pieces.map(\.weight).max() ?? 1
        // The limit on instructions can't stop the compiler from repeating these a thousand times.
        pieces.removeAll { $0.node.isNothing }
        if pieces.isEmpty { return Piece(node: .empty, weight: weight) }
        let node = pieces.count == 1 ? pieces[0].node : .sequence(pieces.map(\.node))
        return Piece(node: node, weight: weight, repetitions: pieces.map(\.repetitions).max() ?? 0)
    }

    // MARK: repetitions

    /// Returns nil and reads nothing when there is no repetition operator.
    private mutating func repetition() throws(PatternError) -> (least: Int, most: Int?)? {
        switch self.current {
        case "*":
            self.position += 1
            return (0, nil)
        case "+":
            self.position += 1
            return (1, nil)
        case "?":
            self.position += 1
            return (0, 1)
        case "{": return try self.counts()
        default: return nil
        }
    }

    /// Parses `{n}`, `{n,}` or `{n,m}`. Any other text that begins with a brace is literal.
    private mutating func counts() throws(PatternError) -> (least: Int, most: Int?)? {
        let start = self.position
        self.position += 1
        guard let least = self.number() else {
            self.position = start
            return nil
        }
        var most: Int? = least
        if self.accept(",") { most = self.current == "}" ? nil : self.number() ?? -1 }
        guard most != -1, self.accept("}") else {
            self.position = start
            return nil
        }
        let limit = Pattern.Limit.repeatCount
        if least > limit || (most ?? least) > limit || (most ?? least) < least {
            throw self.error(.invalidRepeatSize, from: start)
        }
        return (least, most)
    }

    /// Parses digits without leading zeros. Numbers above the limit become the limit plus one.
    private mutating func number() -> Int? {
        let start = self.position
        var value = 0
        while let digit = self.current?.properties.numericType == .decimal ? self.current : nil, digit.isASCII {
            value = min(value * 10 + Int(digit.value - 0x30), Pattern.Limit.repeatCount + 1)
            self.position += 1
        }
        let count = self.position - start
        return count == 0 || (count > 1 && self.scalars[start] == "0") ? nil : value
    }

    // MARK: atoms

    /// Nil when the text only sets flags.
    private mutating func atom(depth: Int) throws(PatternError) -> Piece? {
        let start = self.position
        guard let scalar = self.current else { return nil }
        switch scalar {
        case "(": return try self.group(depth: depth)
        case "[": return Piece(node: .oneOf(try self.characterClass()))
        case "\\": return Piece(node: try self.escaped())
        default: break
        }
        self.position = start + 1
        switch scalar {
        case ".": return Piece(node: self.flags.dotTakesNewline ? .any : .anyButNewline)
        case "^": return Piece(node: .assertion(self.flags.isMultiline ? .lineStart : .textStart))
        case "$": return Piece(node: .assertion(self.flags.isMultiline ? .lineEnd : .textEnd))
        default: return Piece(node: self.literal(scalar))
        }
    }

    func literal(_ scalar: Unicode.Scalar) -> PatternNode {
        guard self.flags.foldsCase, scalar.properties.isCased else { return .scalar(scalar.value) }
        var ranges = [scalar.value...scalar.value]
        for mapping in [scalar.properties.lowercaseMapping, scalar.properties.uppercaseMapping] {
            guard mapping.unicodeScalars.count == 1, let other = mapping.unicodeScalars.first else { continue }
            ranges.append(other.value...other.value)
        }
        return .oneOf(ScalarClass(ranges: ranges, folds: true).ordered)
    }

    /// Parses `\Q…\E`; without `\E`, the quoted text continues to the end.
    private mutating func quoted() -> [PatternNode] {
        self.position += 2
        var nodes: [PatternNode] = []
        while let scalar = self.current {
            if scalar == "\\" && self.peek(1) == "E" {
                self.position += 2
                break
            }
            nodes.append(self.literal(scalar))
            self.position += 1
        }
        return nodes
    }

    private mutating func group(depth: Int) throws(PatternError) -> Piece? {
        let start = self.position
        self.position += 1
        let outside = self.flags
        var index: Int?
        if self.current == "?" {
            if let name = try self.groupName(from: start) {
                index = try self.newGroup(name, from: start)
            } else if try self.groupFlags(from: start) {
                return nil
            }
        } else {
            index = try self.newGroup(nil, from: start)
        }
        guard depth < Pattern.Limit.nesting else { throw self.error(.nestingDepth, self.whole) }
        var piece = try self.alternatives(depth: depth + 1)
        guard self.accept(")") else { throw self.error(.missingParenthesis, self.whole) }
        self.flags = outside
        if let index { piece.node = .group(piece.node, index: index) }
        return piece
    }

    private mutating func newGroup(_ name: String?, from start: Int) throws(PatternError) -> Int {
        self.groupNames.append(name)
        guard self.groupNames.count <= Pattern.Limit.groups else { throw self.error(.large, from: start) }
        return self.groupNames.count
    }
}
