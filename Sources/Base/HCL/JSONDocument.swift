import JSON

/// Reads JSON into the same tree as HCL, with positions, and says errors in the same words. If a name occurs twice, the
/// later field wins, as in Go.
struct JSONDocument {
    private var reader: JSONReader
    /// Follows the reader, and counts lines and columns.
    private var cursor: Cursor
    private let limits: HCLDocument.Limits

    init(_ cursor: Cursor, _ limits: HCLDocument.Limits) {
        self.reader = JSONReader(cursor.bytes, from: cursor.offset)
        self.cursor = cursor
        self.limits = limits
    }

    mutating func read() throws(HCLError) -> HCLValue {
        let value = try self.value(depth: 0)
        guard value.fields != nil else {
            throw self.cursor.error("the outermost value is \(value.kind)", expected: "an object", at: value.position)
        }
        try self.step(in: value.position) { reader throws(JSONSyntaxError) in try reader.end() }
        return value
    }

    private mutating func value(depth: Int) throws(HCLError) -> HCLValue {
        let position = self.advance(to: self.reader.position)
        if depth > self.limits.depth {
            throw self.cursor.error(
                "objects and lists are nested too deeply", expected: "at most \(self.limits.depth) levels")
        }
        if let byte = self.cursor.current {
            if isDigit(byte) || byte == UInt8(ascii: "-") { return HCLValue(try self.number(), at: position) }
            if isWordStart(byte) { try self.demandKnownWord() }
        }
        switch try self.step(in: position, { reader throws(JSONSyntaxError) in try reader.token() }) {
        case .scalar(let value): return HCLValue(HCLValue(json: value).content, at: position)
        case .object: return HCLValue(.object(try self.fields(of: position, depth: depth)), at: position)
        case .array: return HCLValue(.list(try self.items(of: position, depth: depth)), at: position)
        }
    }

    private mutating func fields(of opening: HCLPosition, depth: Int) throws(HCLError) -> [HCLField] {
        var list = FieldList()
        while try self.step(
            in: opening, { reader throws(JSONSyntaxError) in try reader.hasField(isFirst: list.fields.isEmpty) })
        {
            let position = self.advance(to: self.reader.position)
            let name = try self.step(in: opening) { reader throws(JSONSyntaxError) in try reader.name() }
            let field = HCLField(name, try self.value(depth: depth + 1), at: position)
            let isRepeat = list.add(field, joiningObjects: self.limits.refusesRepeats)
            if isRepeat, self.limits.refusesRepeats { throw self.cursor.repeated(field) }
        }
        return list.fields
    }

    private mutating func items(of opening: HCLPosition, depth: Int) throws(HCLError) -> [HCLValue] {
        var items: [HCLValue] = []
        while try self.step(
            in: opening, { reader throws(JSONSyntaxError) in try reader.hasElement(isFirst: items.isEmpty) })
        {
            items.append(try self.value(depth: depth + 1))
        }
        return items
    }

    // MARK: - errors

    // The reader stops at the first wrong byte. Errors show the whole word or number instead, unless it may be a secret.

    private func demandKnownWord() throws(HCLError) {
        let here = self.cursor.here
        if ["'true'", "'false'", "'null'"].contains(here) { return }
        throw self.cursor.unquotedSecret
            ?? self.cursor.error(
                "\(here) is not a JSON value", expected: "true, false, null, a number or text in double quotes")
    }

    /// A whole number that does not fit into 64 bits becomes a floating-point number.
    private mutating func number() throws(HCLError) -> HCLValue.Content {
        let start = self.cursor
        self.cursor.skipLooseNumber()
        try self.cursor.demandEnd(ofNumberAt: start)
        if case .scalar(.number(let text)) = try? self.reader.token(), self.reader.position == self.cursor.offset {
            if let value = Int64(text) { return .integer(value) }
            if let value = Double(text), value.isFinite { return .number(value) }
        }
        let text = String(decoding: self.cursor.bytes[start.offset..<self.cursor.offset], as: UTF8.self)
        throw start.error(
            "'\(HCLError.excerpt(text))' is not a JSON number",
            expected: "a number such as 8 or 1.5, of at most 64 bits")
    }

    /// Lets the reader take a step within the value that begins at `opening`.
    private mutating func step<Result>(
        in opening: HCLPosition, _ body: (inout JSONReader) throws(JSONSyntaxError) -> Result
    ) throws(HCLError) -> Result {
        do {
            return try body(&self.reader)
        } catch {
            throw self.explain(error, in: opening)
        }
    }

    private mutating func explain(_ error: JSONSyntaxError, in opening: HCLPosition) -> HCLError {
        let start =
            switch error.place {
            case .string(let start), .hexEscape(let start): self.advance(to: start)
            case .escape: self.advance(to: error.offset - 1)
            default: opening
            }
        _ = self.advance(to: error.offset)
        let (cursor, here) = (self.cursor, self.cursor.here)
        func unfinished(_ what: String, or problem: String, expected: String) -> HCLError {
            let text = error.byte == nil ? "the \(what) that begins at \(start) does not end" : problem
            return cursor.error(text, expected: expected)
        }
        switch error.place {
        case .string:
            return unfinished(
                "text", or: "\(here) within text", expected: error.byte == nil ? "'\"'" : "an escape such as \\n")
        case .escape:
            return cursor.error(
                "\\ before \(here)", expected: "one of \\\" \\\\ \\/ \\b \\f \\n \\r \\t \\uXXXX", at: start)
        case .hexEscape: return cursor.error("\(here) in an escape", expected: "4 hexadecimal digits", at: start)
        case .key: return unfinished("object", or: here, expected: "a key in double quotes")
        case .afterKey: return cursor.error("\(here) after a key", expected: "':'")
        case .afterField: return unfinished("object", or: here, expected: "',' or '}'")
        case .afterElement: return unfinished("list", or: here, expected: "',' or ']'")
        case .afterDocument: return cursor.error("\(here) after the document", expected: "nothing more")
        case .value, .word, .integer, .fraction, .exponent, .halfPair, .tooDeep:
            return cursor.error(here, expected: "a value")
        }
    }

    private mutating func advance(to offset: Int) -> HCLPosition {
        self.cursor.advance(max(0, offset - self.cursor.offset))
        return self.cursor.position
    }
}

extension Cursor {
    /// Moves past what looks like a number, also if digits are missing or it begins with 0.
    fileprivate mutating func skipLooseNumber() {
        func skipDigits() { while let byte = self.current, isDigit(byte) { self.advance() } }
        _ = self.accept(UInt8(ascii: "-"))
        skipDigits()
        if self.accept(UInt8(ascii: ".")) { skipDigits() }
        guard self.accept(UInt8(ascii: "e")) || self.accept(UInt8(ascii: "E")) else { return }
        _ = self.accept(UInt8(ascii: "+")) || self.accept(UInt8(ascii: "-"))
        skipDigits()
    }
}
