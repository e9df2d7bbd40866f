/// A parsed JSON document. Numbers stay text, so that 64-bit integers keep their precision. Objects keep the order of
/// their fields and repeated fields.
public enum JSONValue: Sendable, Equatable {
    case null
    case bool(Bool)
    /// The number as written. It is valid according to RFC 8259 §6.
    case number(String)
    case string(String)
    case array([JSONValue])
    case object([Field])

    public struct Field: Sendable, Equatable {
        public var name: String
        public var value: JSONValue
        public init(name: String, value: JSONValue) {
            self.name = name
            self.value = value
        }
    }

    /// The type's name in Go's error messages.
    public var kind: String {
        switch self {
        case .null: "null"
        case .bool: "bool"
        case .number: "number"
        case .string: "string"
        case .array: "array"
        case .object: "object"
        }
    }

    public var isNull: Bool { self == .null }
}

extension JSONValue {
    /// Parses the first JSON value in `bytes`. Like Go's stream decoder, this ignores everything after it.
    /// - Parameter maximumDepth: deeper nesting is refused, so that hostile input can't exhaust the stack.
    public static func parse(_ bytes: [UInt8], maximumDepth: Int = 128) throws(JSONError) -> JSONValue {
        try self.parse(bytes, maximumDepth: maximumDepth, isWhole: false)
    }

    /// Parses bytes that must be one JSON value and nothing else.
    public static func parseWhole(_ bytes: [UInt8], maximumDepth: Int = 128) throws(JSONError) -> JSONValue {
        try self.parse(bytes, maximumDepth: maximumDepth, isWhole: true)
    }

    public static func parse(_ text: String) throws(JSONError) -> JSONValue {
        try self.parse(Array(text.utf8))
    }

    private static func parse(_ bytes: [UInt8], maximumDepth: Int, isWhole: Bool) throws(JSONError) -> JSONValue {
        var reader = JSONReader(bytes)
        if reader.isAtEnd { throw JSONError("EOF") }
        do {
            let value = try reader.value(maximumDepth: maximumDepth)
            if isWhole { try reader.end() }
            return value
        } catch {
            throw JSONError(error)
        }
    }

    /// The value as compact JSON.
    public func encoded(escaping: JSONEscaping = .go) -> [UInt8] {
        var writer = JSONWriter(escaping: escaping)
        writer.value(self)
        return writer.bytes()
    }
}
