/// A domain name: labels of 1 to 63 bytes with any content, and at most 255 bytes in total. Comparison and hashing
/// ignore the case of ASCII letters (RFC 4343). The original case is kept, so that an answer repeats it.
public struct DNSName: Hashable, Sendable, CustomStringConvertible {
    /// The labels, each after its length byte, without the final zero. A length byte is at most 63, so it is never
    /// mistaken for a letter when the whole array is converted to lower case.
    let wire: [UInt8]

    public static let root = DNSName(uncheckedWire: [])
    static let maximumWireLength = 255

    init(uncheckedWire: [UInt8]) { self.wire = uncheckedWire }

    /// The labels from left to right; no labels means the root.
    public init(labels: [[UInt8]]) throws(DNSCodecError) {
        var wire: [UInt8] = []
        for label in labels {
            try DNSName.append(label[...], to: &wire)
        }
        self.wire = wire
    }

    /// Parses the text format of RFC 1035 §5.1: `\.` and `\\` for these characters within a label, `\065` for a byte by
    /// its number. The name is absolute with or without a final dot.
    public init(_ text: String) throws(DNSCodecError) {
        var wire: [UInt8] = []
        var label: [UInt8] = []
        var bytes = Array(text.utf8)[...]
        if bytes.elementsEqual([UInt8(ascii: ".")]) { bytes = [] }
        var endedByDot = true
        while let byte = bytes.popFirst() {
            switch byte {
            case UInt8(ascii: "."):
                try DNSName.append(label[...], to: &wire)
                label = []
                endedByDot = true
            case UInt8(ascii: "\\"):
                label.append(try DNSName.unescape(&bytes))
                endedByDot = false
            default:
                label.append(byte)
                endedByDot = false
            }
        }
        if !endedByDot { try DNSName.append(label[...], to: &wire) }
        self.wire = wire
    }

    static func append(_ label: ArraySlice<UInt8>, to wire: inout [UInt8]) throws(DNSCodecError) {
        if label.isEmpty { throw .emptyLabel }
        if label.count > 63 { throw .labelTooLong }
        // Reserve one byte for the final zero.
        if wire.count + label.count + 2 > DNSName.maximumWireLength { throw .nameTooLong }
        wire.append(UInt8(label.count))
        wire.append(contentsOf: label)
    }

    private static func unescape(_ bytes: inout ArraySlice<UInt8>) throws(DNSCodecError) -> UInt8 {
        guard let first = bytes.popFirst() else { throw .badEscape }
        guard let hundreds = DNSName.digit(first) else { return first }
        guard let tens = bytes.popFirst().flatMap(DNSName.digit), let ones = bytes.popFirst().flatMap(DNSName.digit)
        else {
            throw .badEscape
        }
        let value = hundreds * 100 + tens * 10 + ones
        guard let byte = UInt8(exactly: value) else { throw .badEscape }
        return byte
    }

    private static func digit(_ byte: UInt8) -> Int? {
        byte >= UInt8(ascii: "0") && byte <= UInt8(ascii: "9") ? Int(byte - UInt8(ascii: "0")) : nil
    }

    /// The labels from left to right, in their original case.
    public var labels: [[UInt8]] {
        var labels: [[UInt8]] = []
        var position = 0
        while position < self.wire.count {
            let length = Int(self.wire[position])
            labels.append(Array(self.wire[position + 1..<position + 1 + length]))
            position += 1 + length
        }
        return labels
    }

    /// The labels to the left of `zone`, as texts. This name must be at or below it.
    public func labels(before zone: DNSName) -> [String] {
        var labels: [String] = []
        labels.reserveCapacity(4)
        var position = 0
        while position < self.wire.count - zone.wire.count {
            let end = position + 1 + Int(self.wire[position])
            labels.append(String(decoding: self.wire[position + 1..<end], as: UTF8.self))
            position = end
        }
        return labels
    }

    public var isRoot: Bool { self.wire.isEmpty }

    /// The size of the name in bytes without compression, including the final zero.
    public var wireLength: Int { self.wire.count + 1 }

    /// The same name with its ASCII letters in lower case.
    public var lowercased: DNSName { DNSName(uncheckedWire: self.wire.map(DNSName.fold)) }

    /// True when this name equals `other` or is below it. Every name is below the root.
    public func isAtOrBelow(_ other: DNSName) -> Bool {
        var position = 0
        while self.wire.count - position > other.wire.count {
            position += 1 + Int(self.wire[position])
        }
        let suffix = self.wire[position...]
        return suffix.count == other.wire.count
            && zip(suffix, other.wire).allSatisfy { DNSName.fold($0) == DNSName.fold($1) }
    }

    /// This name followed by the labels of `other`.
    public func appending(_ other: DNSName) throws(DNSCodecError) -> DNSName {
        if self.wire.count + other.wireLength > DNSName.maximumWireLength { throw .nameTooLong }
        return DNSName(uncheckedWire: self.wire + other.wire)
    }

    static func fold(_ byte: UInt8) -> UInt8 {
        byte >= UInt8(ascii: "A") && byte <= UInt8(ascii: "Z") ? byte + 32 : byte
    }

    /// Converts the ASCII letters among eight bytes to lower case.
    static func fold(_ bytes: UInt64) -> UInt64 {
        // The highest bit of each byte says whether it is at least "A", and whether it is after "Z".
        let low = bytes & 0x7F7F_7F7F_7F7F_7F7F
        let isLetter = (low &+ 0x3F3F_3F3F_3F3F_3F3F) & ~(low &+ 0x2525_2525_2525_2525) & ~bytes
        return bytes | (isLetter & 0x8080_8080_8080_8080) >> 2
    }

    /// The next eight bytes in lower case, or all that are left.
    private static func folded(_ wire: UnsafeRawBufferPointer, from position: Int) -> UInt64 {
        if position + 8 <= wire.count {
            return self.fold(wire.loadUnaligned(fromByteOffset: position, as: UInt64.self))
        }
        return self.fold(wire[position...].reduce(0) { $0 << 8 | UInt64($1) })
    }

    public static func == (left: DNSName, right: DNSName) -> Bool {
        left.wire.count == right.wire.count
            && left.wire.withUnsafeBytes { left in
                right.wire.withUnsafeBytes { right in
                    stride(from: 0, to: left.count, by: 8).allSatisfy {
                        self.folded(left, from: $0) == self.folded(right, from: $0)
                    }
                }
            }
    }

    /// An answer with a hundred instances hashes hundreds of names.
    public func hash(into hasher: inout Hasher) {
        hasher.combine(self.wire.count)
        self.wire.withUnsafeBytes { wire in
            for position in stride(from: 0, to: wire.count, by: 8) {
                hasher.combine(DNSName.folded(wire, from: position))
            }
        }
    }

    /// The text format with a final dot. Dots, backslashes and non-printable bytes are escaped.
    public var description: String {
        if self.isRoot { return "." }
        var text: [UInt8] = []
        for label in self.labels {
            for byte in label {
                switch byte {
                case UInt8(ascii: "."), UInt8(ascii: "\\"):
                    text.append(UInt8(ascii: "\\"))
                    text.append(byte)
                case 0x21...0x7E:
                    text.append(byte)
                default:
                    let digits = [byte / 100, byte / 10 % 10, byte % 10].map { $0 + UInt8(ascii: "0") }
                    text.append(UInt8(ascii: "\\"))
                    text.append(contentsOf: digits)
                }
            }
            text.append(UInt8(ascii: "."))
        }
        return String(decoding: text, as: UTF8.self)
    }
}
