import NIOCore
import Units

/// Writes JSON, like Go's encoder. Fields have the order of the calls. The same characters are
/// escaped, including `<`, `>`, `&`, U+2028 and U+2029. Invalid UTF-8 becomes U+FFFD. The output is compact, or with `pretty`
/// it has four spaces per level and a final newline. The writer does not check that the calls are correctly nested.
public struct JSONWriter: ~Copyable {
    private var output: AnswerBytes
    private let pretty: Bool
    private var depth = 0
    /// True if something was written since the last opening bracket or key. Then the next element needs a comma.
    private var needsComma = false
    private var afterKey = false

    /// - Parameter limit: the most bytes, unless `capacity` is larger. See `isTooLarge`.
    public init(pretty: Bool = false, capacity: Int = 256, limit: Int = .max) {
        self.output = AnswerBytes(capacity: capacity, limit: limit)
        self.pretty = pretty
    }

    /// True when the document has exceeded its limit. It is then incomplete.
    var isTooLarge: Bool { self.output.isTooLarge }

    /// Returns the document. With `pretty`, it ends with a newline.
    public consuming func finish() -> ByteBuffer {
        if self.pretty { self.output.write(UInt8(ascii: "\n")) }
        return self.output.buffer()
    }

    // MARK: structure

    public mutating func object(_ body: (inout JSONWriter) throws -> Void) rethrows {
        self.open(UInt8(ascii: "{"))
        try body(&self)
        self.close(UInt8(ascii: "}"))
    }

    public mutating func array(_ body: (inout JSONWriter) throws -> Void) rethrows {
        self.open(UInt8(ascii: "["))
        try body(&self)
        self.close(UInt8(ascii: "]"))
    }

    /// Writes an array of the elements. It is `[]` if there are none.
    public mutating func array<Elements: Sequence>(
        _ elements: Elements, _ write: (inout JSONWriter, Elements.Element) -> Void
    ) {
        self.array { writer in
            for element in elements where !writer.isTooLarge { write(&writer, element) }
        }
    }

    public mutating func key(_ name: StaticString) {
        self.beginElement()
        self.output.write(key: name, isSpaced: self.pretty)
        self.afterKey = true
    }

    /// Writes a name that is not a constant.
    public mutating func key(text name: String) {
        self.beginElement()
        self.writeQuoted(name)
        if self.pretty { self.output.write(": ") } else { self.output.write(UInt8(ascii: ":")) }
        self.afterKey = true
    }

    private mutating func open(_ bracket: UInt8) {
        self.beginElement()
        self.output.write(bracket)
        self.depth += 1
        self.needsComma = false
    }

    private mutating func close(_ bracket: UInt8) {
        self.depth -= 1
        // An empty pair of brackets stays on one line: `[]`, `{}`.
        if self.pretty && self.needsComma { self.newline() }
        self.output.write(bracket)
        self.needsComma = true
    }

    @inline(__always)
    private mutating func beginElement() {
        if self.afterKey {
            self.afterKey = false
            return
        }
        if self.needsComma { self.output.write(UInt8(ascii: ",")) }
        if self.pretty && self.depth > 0 { self.newline() }
        self.needsComma = true
    }

    private mutating func newline() {
        self.output.write(UInt8(ascii: "\n"))
        self.output.write(spaces: 4 * self.depth)
    }

    // MARK: values

    public mutating func null() {
        self.beginElement()
        self.output.write("null")
        self.needsComma = true
    }

    public mutating func bool(_ value: Bool) {
        self.beginElement()
        self.output.write(value ? "true" : "false")
        self.needsComma = true
    }

    public mutating func number(_ value: UInt64) {
        self.beginElement()
        self.output.write(decimal: value)
        self.needsComma = true
    }

    public mutating func number(_ value: Int) {
        self.beginElement()
        if value < 0 { self.output.write(UInt8(ascii: "-")) }
        self.output.write(decimal: UInt64(value.magnitude))
        self.needsComma = true
    }

    /// Writes integral values without a fraction, like Go.
    public mutating func number(_ value: Double) {
        if value == value.rounded(), value.magnitude < 1e15 {
            self.number(Int(value))
        } else {
            self.raw(value.isFinite ? "\(value)" : "0")
        }
    }

    public mutating func string(_ value: String) {
        self.beginElement()
        self.writeQuoted(value)
        self.needsComma = true
    }

    public mutating func string(bytes: [UInt8]) {
        self.beginElement()
        self.output.write(UInt8(ascii: "\""))
        bytes.withUnsafeBufferPointer { self.writeEscaped($0) }
        self.output.write(UInt8(ascii: "\""))
        self.needsComma = true
    }

    /// Writes bytes as base64, or `null` for no bytes, like Go's encoder for an empty slice.
    public mutating func base64(_ bytes: some Collection<UInt8>) {
        if bytes.isEmpty { return self.null() }
        self.beginElement()
        self.output.write(UInt8(ascii: "\""))
        self.output.write(base64: bytes)
        self.output.write(UInt8(ascii: "\""))
        self.needsComma = true
    }

    /// Writes compact JSON that is already encoded. With `pretty`, it is formatted again unless it is large.
    public mutating func raw(json: [UInt8]) {
        if self.pretty, json.count <= JSONLimit.prettyBlockBytes, let value = try? JSONValue.parse(json) {
            self.value(value)
        } else {
            self.beginElement()
            self.output.write(json)
            self.needsComma = true
        }
    }

    private mutating func raw(_ text: String) {
        self.beginElement()
        self.output.write(text: text)
        self.needsComma = true
    }

    public mutating func value(_ value: JSONValue) {
        switch value {
        case .null: self.null()
        case .bool(let flag): self.bool(flag)
        case .number(let text): self.raw(text)
        case .string(let text): self.string(text)
        case .array(let elements): self.array(elements) { $0.value($1) }
        case .object(let fields):
            self.object { writer in
                for field in fields {
                    writer.key(text: field.name)
                    writer.value(field.value)
                }
            }
        }
    }

    // MARK: text

    private mutating func writeQuoted(_ text: String) {
        self.output.write(UInt8(ascii: "\""))
        var text = text
        text.withUTF8 { self.writeEscaped($0) }
        self.output.write(UInt8(ascii: "\""))
    }

    private mutating func writeEscaped(_ bytes: UnsafeBufferPointer<UInt8>) {
        var plainFrom = 0
        var position = 0
        while position < bytes.count {
            let byte = bytes[position]
            if byte < 0x80 {
                if byte >= 0x20, byte != 0x22, byte != 0x5C, byte != 0x3C, byte != 0x3E, byte != 0x26 {
                    position += 1
                    continue
                }
                self.output.write(UnsafeBufferPointer(rebasing: bytes[plainFrom..<position]))
                self.writeEscape(byte)
                position += 1
                plainFrom = position
                continue
            }
            let length = utf8Length(bytes, at: position)
            let isSeparator =
                length == 3 && byte == 0xE2 && bytes[position + 1] == 0x80
                && (bytes[position + 2] == 0xA8 || bytes[position + 2] == 0xA9)
            if length > 0 && !isSeparator {
                position += length
                continue
            }
            self.output.write(UnsafeBufferPointer(rebasing: bytes[plainFrom..<position]))
            if isSeparator {
                self.output.write(bytes[position + 2] == 0xA8 ? "\\u2028" : "\\u2029")
                position += 3
            } else {
                self.output.write("\\ufffd")
                position += 1
            }
            plainFrom = position
        }
        self.output.write(UnsafeBufferPointer(rebasing: bytes[plainFrom..<position]))
    }

    private mutating func writeEscape(_ byte: UInt8) {
        switch byte {
        case 0x22: self.output.write("\\\"")
        case 0x5C: self.output.write("\\\\")
        case 0x0A: self.output.write("\\n")
        case 0x0D: self.output.write("\\r")
        case 0x09: self.output.write("\\t")
        default:
            self.output.write("\\u00")
            self.output.write(hexDigits[Int(byte >> 4)])
            self.output.write(hexDigits[Int(byte & 15)])
        }
    }
}

private let hexDigits: [UInt8] = Array("0123456789abcdef".utf8)

/// The length of the valid UTF-8 sequence that starts at `position` with a byte ≥ 0x80. 0 if there is none.
@inline(__always)
func utf8Length(_ bytes: UnsafeBufferPointer<UInt8>, at position: Int) -> Int {
    let first = bytes[position]
    func continuation(_ offset: Int) -> UInt8? {
        guard position + offset < bytes.count else { return nil }
        let byte = bytes[position + offset]
        return byte & 0xC0 == 0x80 ? byte : nil
    }
    switch first {
    case 0xC2...0xDF:
        return continuation(1) == nil ? 0 : 2
    case 0xE0...0xEF:
        guard let second = continuation(1), continuation(2) != nil else { return 0 }
        if first == 0xE0 && second < 0xA0 { return 0 }
        if first == 0xED && second > 0x9F { return 0 }
        return 3
    case 0xF0...0xF4:
        guard let second = continuation(1), continuation(2) != nil, continuation(3) != nil else { return 0 }
        if first == 0xF0 && second < 0x90 { return 0 }
        if first == 0xF4 && second > 0x8F { return 0 }
        return 4
    default:
        return 0
    }
}
