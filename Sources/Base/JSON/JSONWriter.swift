/// Writes JSON, like Go's encoder. Fields have the order of the calls. The output is compact, or with `pretty` it has four
/// spaces per level and a final newline. The writer does not check that the calls are correctly nested.
///
/// Frequent requests call it from another module for each field of an answer. So its small functions are `@inlinable`.
@frozen public struct JSONWriter: ~Copyable {
    @usableFromInline var output: OutputBuffer
    @usableFromInline let pretty: Bool
    @usableFromInline let escaping: JSONEscaping
    @usableFromInline var depth = 0
    /// True if something was written since the last opening bracket or key. Then the next element needs a comma.
    @usableFromInline var needsComma = false
    @usableFromInline var afterKey = false

    /// - Parameter limit: the most bytes, unless `capacity` is larger. See `isTooLarge`.
    @inlinable
    public init(pretty: Bool = false, escaping: JSONEscaping = .go, capacity: Int = 256, limit: Int = .max) {
        self.output = OutputBuffer(capacity: capacity, limit: limit)
        self.pretty = pretty
        self.escaping = escaping
    }

    /// True when the document has exceeded its limit. It is then incomplete.
    @inlinable public var isTooLarge: Bool { self.output.isTooLarge }

    /// Lends the document to `body`, which copies it. With `pretty`, it ends with a newline.
    @inlinable
    public consuming func finish<Result>(_ body: (UnsafeBufferPointer<UInt8>) -> Result) -> Result {
        if self.pretty { self.output.write(UInt8(ascii: "\n")) }
        return self.output.withBytes(body)
    }

    /// Returns the document.
    public consuming func bytes() -> [UInt8] { self.finish { Array($0) } }

    /// Returns the document.
    public consuming func text() -> String { self.finish { String(decoding: $0, as: UTF8.self) } }

    // MARK: structure

    @inlinable
    public mutating func object(_ body: (inout JSONWriter) throws -> Void) rethrows {
        self.open(UInt8(ascii: "{"))
        try body(&self)
        self.close(UInt8(ascii: "}"))
    }

    @inlinable
    public mutating func array(_ body: (inout JSONWriter) throws -> Void) rethrows {
        self.open(UInt8(ascii: "["))
        try body(&self)
        self.close(UInt8(ascii: "]"))
    }

    /// Writes an array of the elements. It is `[]` if there are none.
    @inlinable
    public mutating func array<Elements: Sequence>(
        _ elements: Elements, _ write: (inout JSONWriter, Elements.Element) -> Void
    ) {
        self.array { writer in
            for element in elements where !writer.isTooLarge { write(&writer, element) }
        }
    }

    @inlinable
    public mutating func key(_ name: StaticString) {
        self.beginElement()
        self.output.write(key: name, isSpaced: self.pretty)
        self.afterKey = true
    }

    /// Writes a name that is not a constant.
    @inlinable
    public mutating func key(text name: String) {
        self.beginElement()
        self.writeQuoted(name)
        if self.pretty { self.output.write(": ") } else { self.output.write(UInt8(ascii: ":")) }
        self.afterKey = true
    }

    @inlinable
    mutating func open(_ bracket: UInt8) {
        self.beginElement()
        self.output.write(bracket)
        self.depth += 1
        self.needsComma = false
    }

    @inlinable
    mutating func close(_ bracket: UInt8) {
        self.depth -= 1
        // An empty pair of brackets stays on one line: `[]`, `{}`.
        if self.pretty && self.needsComma { self.newline() }
        self.output.write(bracket)
        self.needsComma = true
    }

    @inlinable @inline(__always)
    mutating func beginElement() {
        if self.afterKey {
            self.afterKey = false
            return
        }
        if self.needsComma { self.output.write(UInt8(ascii: ",")) }
        if self.pretty && self.depth > 0 { self.newline() }
        self.needsComma = true
    }

    @usableFromInline
    mutating func newline() {
        self.output.write(UInt8(ascii: "\n"))
        self.output.write(spaces: 4 * self.depth)
    }

    // MARK: values

    @inlinable
    public mutating func null() {
        self.beginElement()
        self.output.write("null")
        self.needsComma = true
    }

    @inlinable
    public mutating func bool(_ value: Bool) {
        self.beginElement()
        self.output.write(value ? "true" : "false")
        self.needsComma = true
    }

    @inlinable
    public mutating func number(_ value: UInt64) {
        self.beginElement()
        self.output.write(decimal: value)
        self.needsComma = true
    }

    @inlinable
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
        } else if value >= 0.001, value < 1e9, (value * 1e6).rounded() / 1e6 == value {
            // No other decimal with at most 15 digits has the same value, so this is the shortest text.
            self.number(millionths: UInt64((value * 1e6).rounded()))
        } else {
            self.raw(value.isFinite ? value.description : "0")
        }
    }

    private mutating func number(millionths: UInt64) {
        self.number(millionths / 1_000_000)
        self.output.write(UInt8(ascii: "."))
        var rest: UInt64 = millionths % 1_000_000
        while rest > 0 {
            self.output.write(UInt8(ascii: "0") + UInt8(rest / 100_000))
            rest = rest % 100_000 * 10
        }
    }

    @inlinable
    public mutating func string(_ value: String) {
        self.beginElement()
        self.writeQuoted(value)
        self.needsComma = true
    }

    @inlinable
    public mutating func string(bytes: [UInt8]) {
        self.beginElement()
        self.output.write(UInt8(ascii: "\""))
        bytes.withUnsafeBufferPointer { self.output.write($0, escaping: self.escaping) }
        self.output.write(UInt8(ascii: "\""))
        self.needsComma = true
    }

    /// Writes bytes as base64, or `null` for no bytes, like Go's encoder for an empty slice.
    @inlinable
    public mutating func base64(_ bytes: some Collection<UInt8>) {
        if bytes.isEmpty { return self.null() }
        self.beginElement()
        self.output.write(UInt8(ascii: "\""))
        self.output.write(base64: bytes)
        self.output.write(UInt8(ascii: "\""))
        self.needsComma = true
    }

    /// Writes compact JSON that is already encoded. With `pretty`, it is formatted again unless it is large.
    @inlinable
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

    @inlinable
    mutating func writeQuoted(_ text: String) {
        self.output.write(UInt8(ascii: "\""))
        var text = text
        text.withUTF8 { self.output.write($0, escaping: self.escaping) }
        self.output.write(UInt8(ascii: "\""))
    }
}
