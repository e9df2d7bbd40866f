import Units

/// Reads JSON (RFC 8259) piece by piece. Most callers want `JSONValue.parse`. This is for those that build another tree,
/// need positions, or have their own words for errors.
///
/// Each step advances or fails, so the time is linear in the input's size. Invalid UTF-8 in a string becomes U+FFFD.
public struct JSONReader {
    /// The beginning of a value.
    public enum Token: Equatable {
        /// A whole value that is no object and no array.
        case scalar(JSONValue)
        /// Go on with `hasField`, `name` and the field's value, until there is no further field.
        case object
        /// Go on with `hasElement` and the element, until there is no further one.
        case array
    }

    private let bytes: [UInt8]
    private let refusesHalfPairs: Bool
    /// The offset of the next byte. It is at the beginning of a name or a value whenever one of these comes next.
    public private(set) var position: Int

    /// - Parameter refusesHalfPairs: false to read an escaped surrogate without its counterpart as U+FFFD, like Go.
    public init(_ bytes: [UInt8], from start: Int = 0, refusesHalfPairs: Bool = false) {
        self.bytes = bytes
        self.position = start
        self.refusesHalfPairs = refusesHalfPairs
        self.skipSpace()
    }

    public var isAtEnd: Bool { self.position >= self.bytes.count }

    /// Reads a whole value.
    /// - Parameter maximumDepth: the levels below this value. More are refused, so that input can't exhaust the stack.
    public mutating func value(maximumDepth: Int) throws(JSONSyntaxError) -> JSONValue {
        if maximumDepth < 0 { throw self.error(.tooDeep) }
        switch try self.token() {
        case .scalar(let value):
            return value
        case .object:
            var fields: [JSONValue.Field] = []
            while try self.hasField(isFirst: fields.isEmpty) {
                let name = try self.name()
                fields.append(.init(name: name, value: try self.value(maximumDepth: maximumDepth - 1)))
            }
            return .object(fields)
        case .array:
            var elements: [JSONValue] = []
            while try self.hasElement(isFirst: elements.isEmpty) {
                if self.isAtEnd { throw self.error(.value) }
                elements.append(try self.value(maximumDepth: maximumDepth - 1))
            }
            return .array(elements)
        }
    }

    public mutating func token() throws(JSONSyntaxError) -> Token {
        if self.accept("{") { return .object }
        if self.accept("[") { return .array }
        switch self.peek ?? 0 {
        case UInt8(ascii: "\""): return .scalar(.string(try self.string()))
        case UInt8(ascii: "t"): return try self.word("true", as: .bool(true))
        case UInt8(ascii: "f"): return try self.word("false", as: .bool(false))
        case UInt8(ascii: "n"): return try self.word("null", as: .null)
        case UInt8(ascii: "-"), UInt8(ascii: "0")...UInt8(ascii: "9"): return .scalar(.number(try self.number()))
        default: throw self.error(.value)
        }
    }

    /// Moves to the next field of an object, or behind the object's end.
    public mutating func hasField(isFirst: Bool) throws(JSONSyntaxError) -> Bool {
        guard let hasMore = self.hasMore(before: "}", isFirst: isFirst) else { throw self.error(.afterField) }
        return hasMore
    }

    /// Reads the name of a field, and moves to its value.
    public mutating func name() throws(JSONSyntaxError) -> String {
        guard self.peek == UInt8(ascii: "\"") else { throw self.error(.key) }
        let name = try self.string()
        self.skipSpace()
        guard self.accept(":") else { throw self.error(.afterKey) }
        self.skipSpace()
        return name
    }

    /// Moves to the next element of an array, or behind the array's end.
    public mutating func hasElement(isFirst: Bool) throws(JSONSyntaxError) -> Bool {
        guard let hasMore = self.hasMore(before: "]", isFirst: isFirst) else { throw self.error(.afterElement) }
        return hasMore
    }

    /// Refuses everything that is left, except for space.
    public mutating func end() throws(JSONSyntaxError) {
        self.skipSpace()
        if !self.isAtEnd { throw self.error(.afterDocument) }
    }

    /// Nil if a comma or the bracket is missing.
    private mutating func hasMore(before bracket: Unicode.Scalar, isFirst: Bool) -> Bool? {
        self.skipSpace()
        if self.accept(bracket) { return false }
        if isFirst { return true }
        guard self.accept(",") else { return nil }
        self.skipSpace()
        return true
    }

    // MARK: scalars

    private mutating func word(_ word: StaticString, as value: JSONValue) throws(JSONSyntaxError) -> Token {
        for offset in 0..<word.utf8CodeUnitCount {
            let expected = word.utf8Start[offset]
            if self.peek != expected { throw self.error(.word(word.description, expected: expected)) }
            self.position += 1
        }
        return .scalar(value)
    }

    private mutating func number() throws(JSONSyntaxError) -> String {
        let start = self.position
        _ = self.accept("-")
        if !self.accept("0"), !self.skipDigits() { throw self.error(.integer) }
        if self.accept("."), !self.skipDigits() { throw self.error(.fraction) }
        if self.accept("e") || self.accept("E") {
            _ = self.accept("+") || self.accept("-")
            if !self.skipDigits() { throw self.error(.exponent) }
        }
        return String(decoding: self.bytes[start..<self.position], as: UTF8.self)
    }

    /// False if there is none.
    private mutating func skipDigits() -> Bool {
        let start = self.position
        while let byte = self.peek, (UInt8(ascii: "0")...UInt8(ascii: "9")).contains(byte) { self.position += 1 }
        return self.position > start
    }

    private mutating func string() throws(JSONSyntaxError) -> String {
        self.position += 1
        let start = self.position
        // Most strings have no escapes, so they can be copied in one piece.
        while let byte = self.peek, byte != UInt8(ascii: "\""), byte != UInt8(ascii: "\\"), byte >= 0x20 {
            self.position += 1
        }
        if self.accept("\"") { return String(decoding: self.bytes[start..<self.position - 1], as: UTF8.self) }
        var text = Array(self.bytes[start..<self.position])
        while let byte = self.peek, byte >= 0x20 {
            self.position += 1
            switch byte {
            case UInt8(ascii: "\""): return String(decoding: text, as: UTF8.self)
            case UInt8(ascii: "\\"): try self.escape(into: &text)
            default: text.append(byte)
            }
        }
        throw self.error(.string(start: start - 1))
    }

    /// Reads what follows a backslash.
    private mutating func escape(into text: inout [UInt8]) throws(JSONSyntaxError) {
        if self.accept("u") { return text.append(contentsOf: try self.escapedScalar().utf8) }
        let byte = self.peek ?? 0
        switch byte {
        case UInt8(ascii: "\""), UInt8(ascii: "\\"), UInt8(ascii: "/"): text.append(byte)
        case UInt8(ascii: "b"): text.append(0x08)
        case UInt8(ascii: "f"): text.append(0x0C)
        case UInt8(ascii: "n"): text.append(0x0A)
        case UInt8(ascii: "r"): text.append(0x0D)
        case UInt8(ascii: "t"): text.append(0x09)
        default: throw self.error(.escape)
        }
        self.position += 1
    }

    /// Reads what follows `\u`.
    private mutating func escapedScalar() throws(JSONSyntaxError) -> Unicode.Scalar {
        let start = self.position - 2
        var unit = try self.hexUnit(ofEscapeAt: start)
        var end = self.position
        if (0xD800..<0xDC00).contains(unit), self.accept("\\"), self.accept("u") {
            let low = try self.hexUnit(ofEscapeAt: start)
            if (0xDC00..<0xE000).contains(low) {
                unit = 0x10000 + (unit - 0xD800) << 10 + (low - 0xDC00)
                end = self.position
            }
        }
        self.position = end
        if let scalar = Unicode.Scalar(unit) { return scalar }
        if self.refusesHalfPairs { throw self.error(.halfPair) }
        return "\u{FFFD}"
    }

    private mutating func hexUnit(ofEscapeAt start: Int) throws(JSONSyntaxError) -> UInt32 {
        var unit: UInt32 = 0
        for _ in 0..<4 {
            guard let digit = self.peek.flatMap(hexDigit) else { throw self.error(.hexEscape(start: start)) }
            unit = unit << 4 | UInt32(digit)
            self.position += 1
        }
        return unit
    }

    // MARK: bytes

    private var peek: UInt8? { self.position < self.bytes.count ? self.bytes[self.position] : nil }

    /// Moves past `character` if it comes next.
    @inline(__always)
    private mutating func accept(_ character: Unicode.Scalar) -> Bool {
        guard self.peek == UInt8(truncatingIfNeeded: character.value) else { return false }
        self.position += 1
        return true
    }

    private mutating func skipSpace() {
        while let byte = self.peek, byte == 0x20 || byte == 0x0A || byte == 0x0D || byte == 0x09 { self.position += 1 }
    }

    private func error(_ place: JSONSyntaxError.Place) -> JSONSyntaxError {
        JSONSyntaxError(place: place, offset: self.position, byte: self.peek)
    }
}
