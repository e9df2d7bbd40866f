/// Which characters of a string are escaped. All kinds escape `"`, `\` and the controls below U+0020, and write
/// `\ufffd` for each byte that is not UTF-8.
///
/// Every reader gets the same text from each kind. They all stay, because the bytes are hashed or compared.
@frozen public enum JSONEscaping: Sendable, CaseIterable {
    /// Nothing else, and every control as `\u00XX`. For config entries and snapshots.
    case minimal
    /// Nothing else, but with the short forms `\n`, `\r` and `\t`. For logs and histories.
    case readable
    /// Like Go's encoder: the short forms, and also `<`, `>`, `&`, U+2028 and U+2029. For answers, and for the blocks of
    /// a registration.
    case go
    /// Like `minimal`, and also the further controls and the marks that change how a terminal shows the text. For the
    /// audit file.
    case terminal

    /// What stands between the quotation marks.
    public func escaped(_ text: String) -> String {
        var text = text
        var output = OutputBuffer(capacity: text.utf8.count)
        text.withUTF8 { output.write($0, escaping: self) }
        return output.withBytes { String(decoding: $0, as: UTF8.self) }
    }

    @inline(__always)
    fileprivate func escapes(_ scalar: UInt32) -> Bool {
        switch scalar {
        case ..<0x20, 0x22, 0x5C: true
        case 0x26, 0x3C, 0x3E: self == .go
        case 0x2028, 0x2029: self == .go || self == .terminal
        case 0x7F...0x9F, 0x200B...0x200F, 0x202A...0x202E, 0x2060...0x206F: self == .terminal
        default: false
        }
    }
}

extension OutputBuffer {
    @usableFromInline
    mutating func write(_ bytes: UnsafeBufferPointer<UInt8>, escaping: JSONEscaping) {
        var plainFrom = 0
        var position = 0
        while position < bytes.count {
            if bytes.count - position >= 8,
                isPlain(UnsafeRawBufferPointer(bytes).loadUnaligned(fromByteOffset: position, as: UInt64.self))
            {
                position += 8
                continue
            }
            let byte = bytes[position]
            // No kind escapes these.
            if byte >= 0x20, byte < 0x7F, byte != 0x22, byte != 0x5C, byte != 0x3C, byte != 0x3E, byte != 0x26 {
                position += 1
                continue
            }
            let length = byte < 0x80 ? 1 : utf8Length(bytes, at: position)
            let scalar = length == 0 ? 0xFFFD : decoded(bytes, at: position, length: length)
            if length > 0, !escaping.escapes(scalar) {
                position += length
                continue
            }
            self.write(UnsafeBufferPointer(rebasing: bytes[plainFrom..<position]))
            self.write(escapeOf: scalar, hasShortForms: escaping == .go || escaping == .readable)
            position += max(length, 1)
            plainFrom = position
        }
        self.write(UnsafeBufferPointer(rebasing: bytes[plainFrom..<position]))
    }

    private mutating func write(escapeOf scalar: UInt32, hasShortForms: Bool) {
        switch scalar {
        case 0x22: self.write("\\\"")
        case 0x5C: self.write("\\\\")
        case 0x0A where hasShortForms: self.write("\\n")
        case 0x0D where hasShortForms: self.write("\\r")
        case 0x09 where hasShortForms: self.write("\\t")
        default:
            self.write("\\u")
            let digits = ("0123456789abcdef" as StaticString).utf8Start
            let place = self.room(for: 4)
            for digit in 0..<4 { place[digit] = digits[Int(scalar) >> (12 - 4 * digit) & 15] }
        }
    }
}

/// True if no kind escapes any of the eight bytes.
@inline(__always)
private func isPlain(_ word: UInt64) -> Bool {
    let ones: UInt64 = 0x0101_0101_0101_0101
    // Each term sets the highest bit of some byte if it finds one: from 0x7F on, below 0x20, or equal to `byte`.
    func marking(_ byte: UInt64) -> UInt64 { (word ^ (ones &* byte)) &- ones }
    let outside: UInt64 = word | (word &+ ones) | (word &- ones &* 0x20)
    let special: UInt64 = marking(0x22) | marking(0x5C) | marking(0x3C) | marking(0x3E) | marking(0x26)
    return (outside | special) & (ones << 7) == 0
}

/// Decodes a valid UTF-8 sequence.
@inline(__always)
private func decoded(_ bytes: UnsafeBufferPointer<UInt8>, at position: Int, length: Int) -> UInt32 {
    var scalar = UInt32(length == 1 ? bytes[position] : bytes[position] & (0x7F >> length))
    for offset in 1..<length { scalar = scalar << 6 | UInt32(bytes[position + offset] & 0x3F) }
    return scalar
}

/// The length of the valid UTF-8 sequence that starts at `position` with a byte ≥ 0x80. 0 if there is none.
@inline(__always)
private func utf8Length(_ bytes: UnsafeBufferPointer<UInt8>, at position: Int) -> Int {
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
