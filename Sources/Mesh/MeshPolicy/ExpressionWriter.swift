import Units

/// Rewrites an expression so that it matches every spelling of the text that it matches. `Pattern` must have accepted
/// the expression before.
struct ExpressionWriter {
    private let spelling: EquivalentSpellings
    private let anyByte: String
    private let scalars: [Unicode.Scalar]
    private var position = 0
    private var output = ""

    /// - Parameter anyByte: an expression for any single byte.
    static func write(_ expression: String, _ spelling: EquivalentSpellings, _ anyByte: String) -> String {
        var writer = ExpressionWriter(
            spelling: spelling, anyByte: anyByte, scalars: Array(expression.unicodeScalars))
        while writer.position < writer.scalars.count { writer.writeNext() }
        return "\(spelling.start(anyByte))(?:\(writer.output))\(spelling.end(anyByte))"
    }

    private mutating func writeNext() {
        let start = self.position
        let scalar = self.scalars[start]
        self.position += 1
        switch scalar {
        case "\\": self.writeEscape(from: start)
        case "[":
            self.skipClass()
            self.output += self.spelling.one(of: self.source(from: start))
        case "(": self.writeGroup()
        case "{":
            self.skipCounts()
            self.output += self.position > start + 1 ? self.source(from: start) : self.spelling.literal(scalar)
        case ")", "|", "*", "+", "?": self.output.unicodeScalars.append(scalar)
        case ".": self.output += self.spelling.any(self.anyByte)
        case "^": self.output += "(?:\\A\(self.spelling.start(self.anyByte)))"
        case "$": self.output += "(?:\(self.spelling.end(self.anyByte))\\z)"
        default: self.output += self.spelling.literal(scalar)
        }
    }

    private func source(from start: Int) -> String {
        var text = ""
        text.unicodeScalars.append(contentsOf: self.scalars[start..<self.position])
        return text
    }

    private func next(_ ahead: Int = 0) -> Unicode.Scalar? {
        self.position + ahead < self.scalars.count ? self.scalars[self.position + ahead] : nil
    }

    private mutating func skip(past end: Unicode.Scalar) {
        while let scalar = self.next() {
            self.position += 1
            if scalar == end { return }
        }
    }

    /// Call it after the backslash was read.
    private mutating func writeEscape(from start: Int) {
        guard let scalar = self.next() else { return }
        self.position += 1
        switch scalar {
        case "A": self.output += "(?:\\A\(self.spelling.start(self.anyByte)))"
        case "z": self.output += "(?:\(self.spelling.end(self.anyByte))\\z)"
        case "b", "B": self.output += self.source(from: start)
        case "Q":
            while let scalar = self.next() {
                if scalar == "\\", self.next(1) == "E" {
                    self.position += 2
                    return
                }
                self.output += self.spelling.literal(scalar)
                self.position += 1
            }
        case "p", "P", "x":
            if self.next() == "{" {
                self.skip(past: "}")
            } else {
                self.position += scalar == "x" ? 2 : 1
            }
            self.output += self.spelling.one(of: self.source(from: start))
        case "0"..."7":
            // An octal escape has at most three digits.
            while self.position < start + 4, let digit = self.next(), ("0"..."7").contains(digit) { self.position += 1 }
            self.output += self.spelling.one(of: self.source(from: start))
        case "a"..."z", "A"..."Z": self.output += self.spelling.one(of: self.source(from: start))
        default: self.output += self.spelling.literal(scalar)
        }
    }

    /// Call it after the bracket was read.
    private mutating func skipClass() {
        if self.next() == "^" { self.position += 1 }
        // At the first position, a closing bracket is a literal character.
        if self.next() == "]" { self.position += 1 }
        while let scalar = self.next(), scalar != "]" {
            self.position += scalar == "\\" ? 2 : 1
            if scalar == "[", self.next() == ":" {
                // This is a class name such as `[:alpha:]`. If the name is invalid, the characters are literal.
                var end = self.position + 1
                while end < self.scalars.count, ("a"..."z").contains(self.scalars[end]) || self.scalars[end] == "^" {
                    end += 1
                }
                if end + 1 < self.scalars.count, self.scalars[end] == ":", self.scalars[end + 1] == "]" {
                    self.position = end + 2
                }
            }
        }
        self.position = min(self.position + 1, self.scalars.count)
    }

    /// Nobody needs the captured text, so capturing groups become plain ones.
    private mutating func writeGroup() {
        guard self.next() == "?" else { return self.output += "(?:" }
        if self.next(1) == "P" || self.next(1) == "<" {
            self.skip(past: ">")
            return self.output += "(?:"
        }
        let start = self.position
        while let scalar = self.next(), scalar != ":", scalar != ")" { self.position += 1 }
        self.position = min(self.position + 1, self.scalars.count)
        self.output += "(" + self.source(from: start)
    }

    /// Call it after the brace was read. Skips `{2}`, `{2,}` or `{2,3}`. Otherwise the position stays, because the
    /// brace is a literal character.
    private mutating func skipCounts() {
        var end = self.position
        var hasDigit = false
        while end < self.scalars.count,
            ("0"..."9").contains(self.scalars[end]) || (hasDigit && self.scalars[end] == ",")
        {
            hasDigit = true
            end += 1
        }
        if hasDigit, end < self.scalars.count, self.scalars[end] == "}" { self.position = end + 1 }
    }
}
