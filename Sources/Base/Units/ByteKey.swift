/// A key of raw bytes in bytewise order. Consul's keys are bytes. Swift's `String` compares by canonical equivalence,
/// so "é" and "e" + U+0301 would be the same key.
public struct ByteKey: Hashable, Comparable, Sendable, CustomStringConvertible {
    public let bytes: [UInt8]

    @inlinable public init(_ bytes: [UInt8]) { self.bytes = bytes }
    @inlinable public init(_ text: String) { self.bytes = Array(text.utf8) }

    @inlinable public var count: Int { self.bytes.count }
    @inlinable public var isEmpty: Bool { self.bytes.isEmpty }

    /// True when this key begins with `prefix`. Every key begins with the empty prefix.
    @inlinable public func hasPrefix(_ prefix: ByteKey) -> Bool {
        self.bytes.count >= prefix.bytes.count
            && self.bytes.withUnsafeBytes { own in
                prefix.bytes.withUnsafeBytes { firstDifference(own, $0, within: $0.count) == nil }
            }
    }

    /// The smallest key above all keys with this prefix; nil when there is none (for an empty key, or if all bytes are 0xFF).
    public var endOfPrefix: ByteKey? {
        var end = self.bytes
        while let last = end.last {
            if last < 0xFF {
                end[end.count - 1] = last + 1
                return ByteKey(end)
            }
            end.removeLast()
        }
        return nil
    }

    /// An array would hash each byte by itself, which takes ten times as long.
    @inlinable public func hash(into hasher: inout Hasher) {
        hasher.combine(self.bytes.count)
        self.bytes.withUnsafeBytes { hasher.combine(bytes: $0) }
    }

    @inlinable public static func == (left: ByteKey, right: ByteKey) -> Bool {
        left.bytes.count == right.bytes.count && left.hasPrefix(right)
    }

    @inlinable @inline(__always) public static func < (left: ByteKey, right: ByteKey) -> Bool {
        left.bytes.withUnsafeBytes { leftBytes in
            right.bytes.withUnsafeBytes { rightBytes in
                let shared = min(leftBytes.count, rightBytes.count)
                guard let words = firstDifference(leftBytes, rightBytes, within: shared) else {
                    return leftBytes.count < rightBytes.count
                }
                return words.left < words.right
            }
        }
    }

    /// The key as text. Bytes that are not valid UTF-8 become U+FFFD.
    public var description: String { String(decoding: self.bytes, as: UTF8.self) }
}

/// The first differing words within the first `count` bytes. The smaller word belongs to the bytes that sort first. Nil
/// when the bytes are equal. Both buffers must have at least `count` bytes.
@inlinable
func firstDifference(
    _ left: UnsafeRawBufferPointer, _ right: UnsafeRawBufferPointer, within count: Int
) -> (left: UInt64, right: UInt64)? {
    var position = 0
    if count >= 8 {
        // The last word may overlap bytes that were compared before and are equal.
        let last = count &- 8
        while true {
            let start = min(position, last)
            let leftWord = left.loadUnaligned(fromByteOffset: start, as: UInt64.self)
            let rightWord = right.loadUnaligned(fromByteOffset: start, as: UInt64.self)
            if leftWord != rightWord { return (UInt64(bigEndian: leftWord), UInt64(bigEndian: rightWord)) }
            if position >= last { return nil }
            position &+= 8
        }
    }
    while position < count {
        if left[position] != right[position] { return (UInt64(left[position]), UInt64(right[position])) }
        position &+= 1
    }
    return nil
}
