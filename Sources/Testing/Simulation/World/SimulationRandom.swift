import RaftInvariants
import Units

/// The only source of randomness in a simulation: xoshiro256**, seeded through SplitMix64. The same seed gives the same
/// numbers on every machine.
public struct SimulationRandom: RandomNumberGenerator, Sendable {
    private var state: (UInt64, UInt64, UInt64, UInt64)

    public init(seed: UInt64) {
        var seeds = SplitMix64(seed: seed)
        self.state = (seeds.next(), seeds.next(), seeds.next(), seeds.next())
    }

    /// Creates a separate stream for one purpose. So additional draws for one purpose don't change the others.
    public init(seed: UInt64, concern: StaticString) {
        var digest = Digest()
        digest.add(seed)
        for byte in UnsafeBufferPointer(start: concern.utf8Start, count: concern.utf8CodeUnitCount) {
            digest.add(UInt64(byte))
        }
        self.init(seed: digest.value)
    }

    public mutating func next() -> UInt64 {
        func rotated(_ value: UInt64, _ bits: UInt64) -> UInt64 { value << bits | value >> (64 - bits) }
        let result = rotated(self.state.1 &* 5, 7) &* 9
        let shifted = self.state.1 << 17
        self.state.2 ^= self.state.0
        self.state.3 ^= self.state.1
        self.state.1 ^= self.state.2
        self.state.0 ^= self.state.3
        self.state.2 ^= shifted
        self.state.3 = rotated(self.state.3, 45)
        return result
    }

    /// A number from 0 up to, but not including, `bound`. 0 if `bound` is not positive.
    public mutating func below(_ bound: Int) -> Int {
        bound > 0 ? Int(self.next().multipliedFullWidth(by: UInt64(bound)).high) : 0
    }

    public mutating func within(_ range: ClosedRange<UInt64>) -> UInt64 {
        let span = range.upperBound - range.lowerBound
        return span == .max ? self.next() : range.lowerBound + self.next().multipliedFullWidth(by: span + 1).high
    }

    public mutating func within(_ range: ClosedRange<Int>) -> Int {
        range.lowerBound + self.below(range.upperBound - range.lowerBound + 1)
    }

    /// True with this probability. Always draws a number, even for 0 and 1, so that disabling an option does not change
    /// the rest of the stream.
    public mutating func chance(_ probability: Double) -> Bool {
        Double(self.next() >> 11) * 0x1p-53 < probability
    }

    /// A number with an approximately exponential distribution. It interpolates linearly between powers of two, because
    /// the last bit of a logarithm differs between libraries. Never more than 45 times the mean.
    public mutating func exponential(mean: UInt64) -> UInt64 {
        let whole = self.next().leadingZeroBitCount
        let fraction = Double(self.next() >> 11) * 0x1p-53
        return UInt64((Double(whole) + fraction) * 0.6667 * Double(mean))
    }

    public mutating func pick<Element>(_ choices: [Element]) -> Element? {
        choices.isEmpty ? nil : choices[self.below(choices.count)]
    }

    public mutating func shuffle<Element>(_ array: inout [Element]) {
        for last in stride(from: array.count - 1, to: 0, by: -1) { array.swapAt(last, self.below(last + 1)) }
    }
}

/// CRC-32C (Castagnoli), which snapshot chunks and frames use.
public enum CRC32C {
    private static let table: [UInt32] = (0..<256 as Range<UInt32>).map { byte in
        (0..<8).reduce(byte) { value, _ in value & 1 == 1 ? value >> 1 ^ 0x82F6_3B78 : value >> 1 }
    }

    public static func checksum(_ bytes: some Sequence<UInt8>) -> UInt32 {
        ~bytes.reduce(~UInt32(0)) { crc, byte in crc >> 8 ^ Self.table[Int((crc ^ UInt32(byte)) & 0xFF)] }
    }
}
