extension NodeID {
    /// Creates a node id from 64 random bits. The version field of the UUID is set to 8 (RFC 9562 §5.8), so that the
    /// UUID can be derived from the id. Never `none`.
    public init(random bits: UInt64) {
        self.init((bits & 0xFFFF_FFFF_FFFF_0FFF) | 0x0000_0000_0000_8000)
    }

    /// The node's UUID with 36 characters. Its first eight bytes are the id, and the rest is computed from the id.
    public var uuid: String {
        let mixed = SplitMix64.scrambled(self.rawValue)
        var rest: UInt128 = UInt128(self.rawValue) << 64 | UInt128(mixed & 0x3FFF_FFFF_FFFF_FFFF | 1 << 63)
        return String(unsafeUninitializedCapacity: 36) { text in
            for position in 0..<36 {
                let isHyphen: Bool = position == 8 || position == 13 || position == 18 || position == 23
                let digit: UInt8 = UInt8(rest >> 124)
                text[position] = isHyphen ? UInt8(ascii: "-") : digit + (digit < 10 ? 0x30 : 0x57)
                if !isHyphen { rest <<= 4 }
            }
            return 36
        }
    }

    /// The id in a node's UUID; nil when `uuid` has not produced the text.
    public init?(uuid: String) {
        let head = uuid.utf8.filter { $0 != UInt8(ascii: "-") }.prefix(16)
        guard head.count == 16, let value = UInt64(String(decoding: Array(head), as: UTF8.self), radix: 16) else {
            return nil
        }
        self.init(value)
        guard self.uuid == uuid else { return nil }
    }
}
