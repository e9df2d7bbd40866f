/// Where bytes stop being JSON. Each user of `JSONReader` says this in its own words.
public struct JSONSyntaxError: Error, Sendable, Equatable {
    /// What the reader was looking at.
    public enum Place: Sendable, Equatable {
        case value
        /// Within `true`, `false` or `null`.
        case word(String, expected: UInt8)
        case integer
        case fraction
        case exponent
        /// Within the string whose quotation mark is at `start`.
        case string(start: Int)
        /// Directly behind a backslash.
        case escape
        /// Within the `\u` escape, or the pair of them, whose first backslash is at `start`.
        case hexEscape(start: Int)
        /// Behind half a surrogate pair, if the reader refuses these.
        case halfPair
        case key
        case afterKey
        case afterField
        case afterElement
        case afterDocument
        /// At a value that is nested too deeply.
        case tooDeep
    }

    public var place: Place
    public var offset: Int
    /// The byte at `offset`. Nil at the end of the input.
    public var byte: UInt8?
}

/// The reason why a body was refused. The texts are those of Go's decoder, because clients and scripts compare them.
public struct JSONError: Error, Sendable, Equatable {
    public var text: String
    public init(_ text: String) { self.text = text }
}

extension JSONError {
    /// For example `invalid character 'b' looking for beginning of value`.
    public init(_ error: JSONSyntaxError) {
        let place: String
        switch error.place {
        case .tooDeep:
            self.init("exceeded max depth")
            return
        case .value: place = "looking for beginning of value"
        case .word(let word, let expected): place = "in literal \(word) (expecting '\(Self.shown(expected))')"
        case .integer: place = "in numeric literal"
        case .fraction: place = "after decimal point in numeric literal"
        case .exponent: place = "in exponent of numeric literal"
        case .string: place = "in string literal"
        case .escape: place = "in string escape code"
        case .hexEscape: place = "in \\u hexadecimal character escape"
        case .halfPair: place = "after half a surrogate pair"
        case .key: place = "looking for beginning of object key string"
        case .afterKey: place = "after object key"
        case .afterField: place = "after object key:value pair"
        case .afterElement: place = "after array element"
        case .afterDocument: place = "after top-level value"
        }
        self.init(error.byte.map { "invalid character '\(Self.shown($0))' \(place)" } ?? "unexpected EOF")
    }

    private static func shown(_ byte: UInt8) -> String {
        switch byte {
        case UInt8(ascii: "'"): "\\'"
        case UInt8(ascii: "\n"): "\\n"
        case UInt8(ascii: "\r"): "\\r"
        case UInt8(ascii: "\t"): "\\t"
        case UInt8(ascii: "\\"): "\\\\"
        case 0x20..<0x7F, 0x80...: String(Character(Unicode.Scalar(byte)))
        default: "\\x" + String(UInt16(byte) + 0x100, radix: 16).dropFirst()
        }
    }
}
