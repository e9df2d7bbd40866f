import Glibc

/// An IP address as bytes. Conversion from and to text uses no resolver.
public enum IPAddress: Hashable, Sendable {
    case v4([UInt8])
    case v6([UInt8])

    /// Parses dotted decimal notation or the formats of RFC 4291 §2.2, including `::` and a dotted ending. Zone ids are
    /// not allowed. Nil for any other text, such as host names.
    public init?(_ text: String) {
        // C would end the text at a zero byte.
        if text.utf8.contains(0) { return nil }
        let isV6: Bool = text.utf8.contains(UInt8(ascii: ":"))
        var bytes: [UInt8] = .init(repeating: 0, count: isV6 ? 16 : 4)
        guard inet_pton(isV6 ? AF_INET6 : AF_INET, text, &bytes) == 1 else { return nil }
        self = isV6 ? .v6(bytes) : .v4(bytes)
    }

    /// Nil unless there are 4 or 16 bytes.
    public init?(bytes: [UInt8]) {
        switch bytes.count {
        case 4: self = .v4(bytes)
        case 16: self = .v6(bytes)
        default: return nil
        }
    }

    /// Like `init(_:)`, but an IPv4 address in IPv6 form becomes a plain IPv4 address.
    public init?(unmapping text: String) {
        guard let address = IPAddress(text) else { return nil }
        self = address.unmapped
    }

    /// The plain IPv4 address, if this is one in IPv6 form (`::ffff:10.1.2.3`, RFC 4291 §2.5.5.2).
    public var unmapped: IPAddress {
        guard case .v6(let bytes) = self, bytes.count == 16, bytes.starts(with: Self.mappedPrefix) else { return self }
        return .v4(Array(bytes[12...]))
    }

    private static let mappedPrefix: [UInt8] = [0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0xFF, 0xFF]

    public var bytes: [UInt8] {
        switch self {
        case .v4(let bytes), .v6(let bytes): bytes
        }
    }

    /// The address as 8 or 32 hexadecimal digits.
    public var hex: String {
        let digits = Array("0123456789abcdef".utf8)
        return String(decoding: self.bytes.flatMap { [digits[Int($0 >> 4)], digits[Int($0 & 0xF)]] }, as: UTF8.self)
    }

    /// Parses the format of `hex`.
    public init?(hex text: String) {
        let digits = Array(text.utf8).map(IPAddress.nibble)
        guard digits.count == 8 || digits.count == 32 else { return nil }
        var bytes: [UInt8] = []
        for position in stride(from: 0, to: digits.count, by: 2) {
            guard let upper = digits[position], let lower = digits[position + 1] else { return nil }
            bytes.append(upper << 4 | lower)
        }
        self = bytes.count == 4 ? .v4(bytes) : .v6(bytes)
    }

    public static func nibble(_ byte: UInt8) -> UInt8? {
        switch byte {
        case UInt8(ascii: "0")...UInt8(ascii: "9"): byte - UInt8(ascii: "0")
        case UInt8(ascii: "a")...UInt8(ascii: "f"): byte - UInt8(ascii: "a") + 10
        case UInt8(ascii: "A")...UInt8(ascii: "F"): byte - UInt8(ascii: "A") + 10
        default: nil
        }
    }
}
