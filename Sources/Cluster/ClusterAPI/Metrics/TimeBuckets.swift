import Units

/// A histogram of times. Each power of two has eight ranges of equal width, from 1 µs to 18 minutes. Shorter or longer
/// times count in the first or last range.
///
/// A time is reported as the middle of its range, so the error is at most one sixteenth. For example, 5 ms is between
/// 4.72 and 5.24 ms and becomes 4.98 ms.
struct TimeBuckets: Sendable, Equatable {
    /// The first range begins at 2^10 ns, and the last ends at 2^40 ns.
    private static let firstDoubling = 10
    private static let doublings = 30

    /// Empty until the first time is added.
    private var counts: [UInt32] = []

    mutating func add(_ time: Nanoseconds) {
        self.makeRoom()
        self.counts[Self.position(of: time)] += 1
    }

    /// Does not share memory with `other`, so that a later change to `other` needs no copy.
    mutating func add(_ other: TimeBuckets) {
        guard !other.counts.isEmpty else { return }
        self.makeRoom()
        self.counts.withUnsafeMutableBufferPointer { counts in
            for position in other.counts.indices { counts[position] &+= other.counts[position] }
        }
    }

    mutating func clear() {
        for position in self.counts.indices { self.counts[position] = 0 }
    }

    /// A quantile of the times; `share` is from 0 to 1. Nil when there are none.
    func quantile(_ share: Double) -> Nanoseconds? {
        let total = self.counts.reduce(UInt64(0)) { $0 + UInt64($1) }
        guard total > 0 else { return nil }
        var left = max(1, UInt64((share * Double(total)).rounded(.up)))
        for (position, count) in self.counts.enumerated() {
            if left <= UInt64(count) { return Self.middle(of: position) }
            left -= UInt64(count)
        }
        return nil
    }

    private mutating func makeRoom() {
        if self.counts.isEmpty { self.counts = [UInt32](repeating: 0, count: Self.doublings * 8) }
    }

    private static func position(of time: Nanoseconds) -> Int {
        let shortest: UInt64 = 1 << Self.firstDoubling
        let longest: UInt64 = (1 << (Self.firstDoubling + Self.doublings)) - 1
        let value = min(max(time.rawValue, shortest), longest)
        let doubling = 63 - value.leadingZeroBitCount
        // The four highest bits, which have a value from 8 to 15.
        return (doubling - Self.firstDoubling) * 8 + Int(value >> UInt64(doubling - 3)) - 8
    }

    private static func middle(of position: Int) -> Nanoseconds {
        let width: UInt64 = 1 << UInt64(position / 8 + Self.firstDoubling - 3)
        return Nanoseconds(UInt64(8 + position % 8) * width + width / 2)
    }
}
