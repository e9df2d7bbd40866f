extension String {
    /// The text with A to Z in lower case and everything else unchanged. The catalog compares names in this form.
    public var asciiLowercased: String {
        var text: String = self
        guard text.withUTF8({ $0.contains { $0 >= 0x41 && $0 <= 0x5A } }) else { return self }
        return String(decoding: self.utf8.map { $0 >= 0x41 && $0 <= 0x5A ? $0 | 0x20 : $0 }, as: UTF8.self)
    }
}

/// The byte with A to Z in lower case.
@inlinable @inline(__always)
public func lowered(_ byte: UInt8) -> UInt8 {
    byte >= UInt8(ascii: "A") && byte <= UInt8(ascii: "Z") ? byte | 0x20 : byte
}

/// Compares ASCII text without case. The lengths come first, because many names of headers begin alike.
@inlinable
public func equalsIgnoringCase(_ left: some Collection<UInt8>, _ right: some Collection<UInt8>) -> Bool {
    left.count == right.count && left.elementsEqual(right) { lowered($0) == lowered($1) }
}
