import Units

/// An address range such as `10.0.0.0/8` or `fd00::/8`.
public struct AddressRange: Sendable, Hashable {
    /// The first address. Its bits after the prefix are zero.
    private let bytes: [UInt8]
    public let prefix: Int

    public init?(_ text: String) {
        let parts: [Substring] = text.split(separator: "/", omittingEmptySubsequences: false)
        guard parts.count == 2, let bytes = IPAddress(String(parts[0]))?.bytes, let prefix = Int(parts[1]),
            (0...bytes.count * 8).contains(prefix)
        else { return nil }
        self.bytes = Self.masked(bytes, prefix)
        self.prefix = prefix
    }

    /// Also takes a single address.
    public static func orAddress(_ text: String) -> AddressRange? {
        AddressRange(text) ?? IPAddress(text).flatMap { AddressRange("\(text)/\($0.bytes.count * 8)") }
    }

    /// The first address as text.
    public var start: String {
        if self.bytes.count == 4 { return self.bytes.map { String($0) }.joined(separator: ".") }
        return stride(from: 0, to: 16, by: 2).map { (place: Int) -> String in
            String(Int(self.bytes[place]) * 256 + Int(self.bytes[place + 1]), radix: 16)
        }.joined(separator: ":")
    }

    public func contains(_ address: String) -> Bool {
        IPAddress(address).map { Self.masked($0.bytes, self.prefix) } == self.bytes
    }

    private static func masked(_ bytes: [UInt8], _ prefix: Int) -> [UInt8] {
        bytes.enumerated().map { (place: Int, byte: UInt8) -> UInt8 in
            let kept: Int = max(0, prefix - 8 * place)
            return byte & ~(UInt8.max >> kept)
        }
    }
}
