extension NodeID {
    /// Creates a node id from 64 random bits. The version field of the UUID is set to 8 (RFC 9562 §5.8), so that the
    /// UUID can be derived from the id. Never `none`.
    public init(random bits: UInt64) {
        self.init((bits & 0xFFFF_FFFF_FFFF_0FFF) | 0x0000_0000_0000_8000)
    }

    /// The node's UUID with 36 characters. Its first eight bytes are the id, and the rest is computed from the id.
    public var uuid: String {
        var rest: UInt128 = self.uuidBits
        return String(unsafeUninitializedCapacity: 36) { text in
            for position in 0..<36 {
                let isHyphen: Bool = position == 8 || position == 13 || position == 18 || position == 23
                let digit: UInt8 = .init(rest >> 124)
                text[position] = isHyphen ? UInt8(ascii: "-") : digit + (digit < 10 ? 0x30 : 0x57)
                if !isHyphen { rest <<= 4 }
            }
            return 36
        }
    }

    /// The id in a node's UUID; nil when `uuid` has not produced the text.
    public init?(uuid: String) {
        guard let bits = Self.bits(ofUUID: uuid) else { return nil }
        self.init(UInt64(bits >> 64))
        guard self.uuidBits == bits else { return nil }
    }

    /// True for a UUID in lower case that belongs to no `NodeID`.
    public static func isForeign(uuid: String) -> Bool {
        self.bits(ofUUID: uuid).map { NodeID(UInt64($0 >> 64)).uuidBits != $0 } ?? false
    }

    private var uuidBits: UInt128 {
        UInt128(self.rawValue) << 64 | UInt128(SplitMix64.scrambled(self.rawValue) & 0x3FFF_FFFF_FFFF_FFFF | 1 << 63)
    }

    private static func bits(ofUUID text: String) -> UInt128? {
        guard text.utf8.count == 36 else { return nil }
        var bits: UInt128 = 0
        for (position, byte) in text.utf8.enumerated() {
            let isHyphen: Bool = position == 8 || position == 13 || position == 18 || position == 23
            switch byte {
            case UInt8(ascii: "-") where isHyphen: continue
            case 0x30...0x39 where !isHyphen: bits = bits << 4 | UInt128(byte - 0x30)
            case 0x61...0x66 where !isHyphen: bits = bits << 4 | UInt128(byte - 0x57)
            default: return nil
            }
        }
        return bits
    }
}
