/// Standard Base64 with padding (RFC 4648 §4).
public enum Base64 {
    /// The text is not Base64.
    public struct Invalid: Error, Sendable, Equatable {
        /// The first byte that is wrong, or the length of a text that ends too early.
        public var position: Int
    }

    public static func encode(_ bytes: some Sequence<UInt8>) -> String {
        Array(bytes).withUnsafeBufferPointer { input in
            let length = self.encodedLength(of: input.count)
            return String(unsafeUninitializedCapacity: length) { text in
                if let start = text.baseAddress { self.encode(input, to: start) }
                return length
            }
        }
    }

    @inlinable
    public static func encodedLength(of count: Int) -> Int { (count + 2) / 3 * 4 }

    /// - Parameter output: has room for `encodedLength(of: input.count)` bytes.
    @inlinable
    public static func encode(_ input: UnsafeBufferPointer<UInt8>, to output: UnsafeMutablePointer<UInt8>) {
        guard var source = input.baseAddress else { return }
        let letters = ("ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/" as StaticString).utf8Start
        var place = output
        func put(_ group: Int) {
            place[0] = letters[group >> 18]
            place[1] = letters[group >> 12 & 63]
            place[2] = letters[group >> 6 & 63]
            place[3] = letters[group & 63]
        }
        for _ in 0..<(input.count / 3) {
            put(Int(source[0]) << 16 | Int(source[1]) << 8 | Int(source[2]))
            (source, place) = (source + 3, place + 4)
        }
        let left = input.count % 3
        if left == 0 { return }
        put(Int(source[0]) << 16 | (left == 2 ? Int(source[1]) << 8 : 0))
        place[3] = UInt8(ascii: "=")
        if left == 1 { place[2] = UInt8(ascii: "=") }
    }

    /// Like Go, this skips line breaks and ignores the unused bits of the last character.
    public static func decode(_ text: String) throws(Invalid) -> [UInt8] {
        var output: [UInt8] = []
        output.reserveCapacity(text.utf8.count / 4 * 3)
        var group: UInt32 = 0
        var filled = 0
        var padding = 0
        var position = 0
        for byte in text.utf8 {
            defer { position += 1 }
            if byte == 0x0A || byte == 0x0D { continue }
            if byte == UInt8(ascii: "=") {
                padding += 1
                if filled + padding > 4 || filled < 2 { throw Invalid(position: position) }
                continue
            }
            guard padding == 0, let value = self.value(byte) else { throw Invalid(position: position) }
            group = group << 6 | UInt32(value)
            filled += 1
            if filled == 4 {
                output.append(UInt8(truncatingIfNeeded: group >> 16))
                output.append(UInt8(truncatingIfNeeded: group >> 8))
                output.append(UInt8(truncatingIfNeeded: group))
                group = 0
                filled = 0
            }
        }
        if filled > 0 {
            if filled + padding != 4 { throw Invalid(position: position) }
            if filled == 2 { output.append(UInt8(truncatingIfNeeded: group >> 4)) }
            if filled == 3 {
                output.append(UInt8(truncatingIfNeeded: group >> 10))
                output.append(UInt8(truncatingIfNeeded: group >> 2))
            }
        }
        return output
    }

    /// Decodes, and accepts more padding than is needed, as released versions do in PEM files and on the command line.
    public static func decodeLeniently(_ text: String) throws(Invalid) -> [UInt8] {
        let bytes: [UInt8] = text.utf8.filter { $0 != 0x0A && $0 != 0x0D }
        let letters: Int = bytes.lastIndex { $0 != UInt8(ascii: "=") }.map { $0 + 1 } ?? 0
        return try self.decode(String(decoding: bytes.prefix((letters + 3) / 4 * 4), as: UTF8.self))
    }

    private static func value(_ byte: UInt8) -> UInt8? {
        switch byte {
        case UInt8(ascii: "A")...UInt8(ascii: "Z"): byte - UInt8(ascii: "A")
        case UInt8(ascii: "a")...UInt8(ascii: "z"): byte - UInt8(ascii: "a") + 26
        case UInt8(ascii: "0")...UInt8(ascii: "9"): byte - UInt8(ascii: "0") + 52
        case UInt8(ascii: "+"): 62
        case UInt8(ascii: "/"): 63
        default: nil
        }
    }
}

/// Base64 with the URL alphabet and without padding (RFC 4648 §5). It is strict: every byte sequence has exactly one text.
public enum Base64URL {
    public static func encode(_ bytes: [UInt8]) -> String {
        self.exchangingAlphabets(Base64.encode(bytes).utf8.prefix { $0 != UInt8(ascii: "=") })
    }

    /// Nil for a character outside of the alphabet, an impossible length, or unused bits that are not zero.
    public static func decode(_ text: String) -> [UInt8]? {
        let padding = String(repeating: "=", count: (4 - text.utf8.count % 4) % 4)
        guard let bytes = try? Base64.decode(self.exchangingAlphabets(text.utf8) + padding) else { return nil }
        return self.encode(bytes).utf8.elementsEqual(text.utf8) ? bytes : nil
    }

    private static func exchangingAlphabets(_ text: some Sequence<UInt8>) -> String {
        let exchanged = text.map { byte in
            switch byte {
            case UInt8(ascii: "+"): UInt8(ascii: "-")
            case UInt8(ascii: "-"): UInt8(ascii: "+")
            case UInt8(ascii: "/"): UInt8(ascii: "_")
            case UInt8(ascii: "_"): UInt8(ascii: "/")
            default: byte
            }
        }
        return String(decoding: exchanged, as: UTF8.self)
    }
}
