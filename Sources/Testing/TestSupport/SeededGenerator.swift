import Units

/// `SplitMix64` for tests: the same seed produces the same numbers on every platform.
public struct SeededGenerator: RandomNumberGenerator, Sendable {
    @usableFromInline var numbers: SplitMix64

    @inlinable public init(seed: UInt64) { self.numbers = SplitMix64(seed: seed) }

    @inlinable public mutating func next() -> UInt64 { self.numbers.next() }

    /// Returns a number from 0 to `limit - 1`.
    @inlinable public mutating func below(_ limit: Int) -> Int { Int.random(in: 0..<limit, using: &self) }
    @inlinable public mutating func chance(_ percent: Int) -> Bool { self.below(100) < percent }
    @inlinable public mutating func pick<Element>(_ from: [Element]) -> Element { from[self.below(from.count)] }
}
