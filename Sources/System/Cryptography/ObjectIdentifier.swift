/// The ASN.1 identifier of an algorithm, an extension or a part of a name, such as `2.5.29.17`.
public struct ObjectIdentifier: Sendable, Hashable, CustomStringConvertible {
    /// The DER encoding without tag and length.
    private let content: [UInt8]

    /// The numbers between the dots; at least two.
    public init(_ first: UInt64, _ second: UInt64, _ more: UInt64...) {
        self.content = ([first * 40 + second] + more).flatMap { number in
            var bytes = [UInt8(number & 0x7F)]
            var rest = number >> 7
            while rest > 0 {
                bytes.insert(UInt8(rest & 0x7F) | 0x80, at: 0)
                rest >>= 7
            }
            return bytes
        }
    }

    init(content: ArraySlice<UInt8>) throws(CryptographyError) {
        self.content = Array(content)
        guard !content.isEmpty, Self.numbers(content) != nil else { throw .malformed("an object identifier") }
    }

    var der: [UInt8] { DER.element(Tag.objectIdentifier, self.content) }

    /// Nil when a number is truncated, has leading zeros, or exceeds 63 bits.
    private static func numbers(_ content: some Sequence<UInt8>) -> [UInt64]? {
        var numbers: [UInt64] = []
        var number: UInt64 = 0
        var isWithin = false
        for byte in content {
            if (!isWithin && byte == 0x80) || number >= 1 << 56 { return nil }
            number = number << 7 | UInt64(byte & 0x7F)
            isWithin = byte >= 0x80
            if !isWithin {
                numbers.append(number)
                number = 0
            }
        }
        return isWithin ? nil : numbers
    }

    public var description: String {
        let numbers = Self.numbers(self.content) ?? []
        // The first encoded number contains two: 40 times the first (0, 1 or 2), plus the second.
        let first = min(numbers.first ?? 0, 80) / 40
        return ([first, (numbers.first ?? 0) - first * 40] + numbers.dropFirst()).map { "\($0)" }.joined(separator: ".")
    }
}

extension ObjectIdentifier {
    static let basicConstraints = ObjectIdentifier(2, 5, 29, 19)
    static let keyUsage = ObjectIdentifier(2, 5, 29, 15)
    static let extendedKeyUsage = ObjectIdentifier(2, 5, 29, 37)
    static let alternativeNames = ObjectIdentifier(2, 5, 29, 17)
    static let subjectKeyIdentifier = ObjectIdentifier(2, 5, 29, 14)
    static let authorityKeyIdentifier = ObjectIdentifier(2, 5, 29, 35)
    /// PKCS #9: the extensions that a request asks for.
    static let extensionRequest = ObjectIdentifier(1, 2, 840, 113549, 1, 9, 14)
}
