/// A 64-bit running hash. Unlike `Hasher`, it gives the same result in every process.
/// It is inlinable because the simulator's trace adds five words for each event.
public struct Digest: Sendable, Equatable {
    @usableFromInline var state: UInt64

    @inlinable public var value: UInt64 { self.state }

    @inlinable public init() { self.state = 0xCBF2_9CE4_8422_2325 }
    @inlinable public init(_ start: UInt64) { self.state = start }

    @inlinable public static func mixed(_ value: UInt64) -> UInt64 {
        var mixed = (value ^ (value >> 30)) &* 0xBF58_476D_1CE4_E5B9
        mixed = (mixed ^ (mixed >> 27)) &* 0x94D0_49BB_1331_11EB
        return mixed ^ (mixed >> 31)
    }

    @inlinable public mutating func add(_ word: UInt64) {
        self.state = (self.state ^ word) &* 0x0000_0100_0000_01B3
        self.state ^= self.state >> 29
    }

    @inlinable public mutating func add(_ bytes: [UInt8]) {
        self.add(UInt64(bytes.count))
        bytes.withUnsafeBytes { buffer in
            var place = 0
            while place + 8 <= buffer.count {
                self.add(UInt64(littleEndian: buffer.loadUnaligned(fromByteOffset: place, as: UInt64.self)))
                place += 8
            }
            while place < buffer.count {
                self.add(UInt64(buffer[place]))
                place += 1
            }
        }
    }
}
