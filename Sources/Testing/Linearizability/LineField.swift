import JSON

/// A field in a line of a history, which is a flat object without fractions and nulls.
struct LineField {
    let name: String
    private let value: JSONValue

    /// Malformed input causes an error, never a trap.
    static func all(in line: [UInt8]) throws(LineError) -> [LineField] {
        // Two keys must never be read as the same one.
        var reader = JSONReader(line, refusesHalfPairs: true)
        var ahead = reader
        guard (try? ahead.token()) == .object else { throw LineError("{ expected") }
        do {
            let object = try reader.value(maximumDepth: 2)
            try reader.end()
            guard case .object(let fields) = object else { return [] }
            return fields.map { LineField(name: $0.name, value: $0.value) }
        } catch {
            throw LineError(error)
        }
    }

    func number() throws(LineError) -> UInt64 {
        guard case .number(let text) = self.value else { throw self.mustBe("a number") }
        return try Self.number(text)
    }

    func string() throws(LineError) -> String {
        guard case .string(let text) = self.value else { throw self.mustBe("a string") }
        return text
    }

    func bool() throws(LineError) -> Bool {
        guard case .bool(let flag) = self.value else { throw self.mustBe("true or false") }
        return flag
    }

    func numbers() throws(LineError) -> [UInt64] {
        guard case .array(let elements) = self.value else { throw self.mustBe("a list of numbers") }
        return try elements.map { element throws(LineError) in
            guard case .number(let text) = element else { throw self.mustBe("a list of numbers") }
            return try Self.number(text)
        }
    }

    func strings() throws(LineError) -> [String] {
        guard case .array(let elements) = self.value, elements.allSatisfy({ $0.text != nil }) else {
            throw self.mustBe("a list of strings")
        }
        return elements.compactMap(\.text)
    }

    private static func number(_ text: String) throws(LineError) -> UInt64 {
        guard text.utf8.allSatisfy({ (0x30...0x39).contains($0) }) else { throw LineError("a value is not understood") }
        guard let number = UInt64(text) else { throw LineError("a number is too large") }
        return number
    }

    private func mustBe(_ what: String) -> LineError { LineError("\(self.name) must be \(what)") }
}

extension LineError {
    fileprivate init(_ error: JSONSyntaxError) {
        switch error.place {
        case .value where error.byte == nil: self.init("the line ends too early")
        case .value, .word, .integer, .fraction, .exponent, .tooDeep: self.init("a value is not understood")
        case .string: self.init("a string does not end")
        case .escape, .hexEscape: self.init("an unknown escape")
        case .halfPair: self.init("half a surrogate pair")
        case .key: self.init("\" expected")
        case .afterKey: self.init(": expected")
        case .afterField, .afterElement: self.init(", expected")
        case .afterDocument: self.init("text after the object")
        }
    }
}
