/// A small generator of pseudo-random numbers (Steele, Lea, Flood 2014, SplitMix64). The same seed gives the same numbers on
/// every machine, in every version. Not for secrets.
public struct SplitMix64: RandomNumberGenerator, Sendable {
    @usableFromInline var state: UInt64

    @inlinable public init(seed: UInt64) { self.state = seed }

    @inlinable public mutating func next() -> UInt64 {
        self.state &+= 0x9E37_79B9_7F4A_7C15
        var mixed = self.state
        mixed = (mixed ^ (mixed >> 30)) &* 0xBF58_476D_1CE4_E5B9
        mixed = (mixed ^ (mixed >> 27)) &* 0x94D0_49BB_1331_11EB
        return mixed ^ (mixed >> 31)
    }

    /// A number from 0 up to, but not including, `limit`. If the limit is 0, returns 0 and draws no number. Small
    /// numbers are slightly more likely, by less than `limit` / 2^64.
    @inlinable public mutating func below(_ limit: UInt64) -> UInt64 { limit == 0 ? 0 : self.next() % limit }

    @inlinable public mutating func below(_ limit: Int) -> Int { Int(self.below(UInt64(max(limit, 0)))) }

    @inlinable public mutating func below(_ limit: Nanoseconds) -> Nanoseconds {
        Nanoseconds(self.below(limit.rawValue))
    }

    /// A duration from `low` up to, but not including, `high`, which must not be less than `low`.
    @inlinable public mutating func duration(from low: Nanoseconds, to high: Nanoseconds) -> Nanoseconds {
        low + self.below(Nanoseconds(high.rawValue - low.rawValue))
    }

    /// The elements in random order (Fisher–Yates).
    @inlinable public mutating func shuffle<Element>(_ elements: [Element]) -> [Element] {
        var elements = elements
        for position in elements.indices.dropFirst().reversed() {
            elements.swapAt(position, self.below(position + 1))
        }
        return elements
    }

    /// Returns at most `count` of the elements, in random order. This draws only `count` numbers.
    @inlinable public mutating func choose<Element>(_ count: Int, of elements: [Element]) -> ArraySlice<Element> {
        var elements = elements
        for position in elements.indices.prefix(count) {
            elements.swapAt(position, position + self.below(elements.count - position))
        }
        return elements.prefix(count)
    }

    /// The first number that a seed produces. Similar seeds give very different numbers.
    @inlinable public static func scrambled(_ seed: UInt64) -> UInt64 {
        var generator = SplitMix64(seed: seed)
        return generator.next()
    }
}
