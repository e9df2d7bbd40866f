import Units

extension Quota {
    /// A quota of twice the burst whose units flow back at a rate, from each owner in proportion to what it holds. For a single
    /// owner, this is a token bucket. Others pass while that one is refused, and it waits longer for them.
    public struct Rate: Sendable {
        private var used: Double = 0
        /// An owner holds its share times `scale`. So the flow needs no visit to each of them.
        private var shares: [Owner: Double] = [:]
        private var scale: Double = 1
        private var last: Instant = .start

        public init() {}

        /// - Parameter burst: what a single owner gets at once.
        public mutating func take(for owner: Owner, perSecond rate: Double, burst: Double, at now: Instant) -> Bool {
            // A configured rate can be beyond the range of Int.
            let most: Double = max(0, min(1e15, burst))
            let flown: Double = rate * Double(now.since(self.last).rawValue) / 1e9
            self.last = max(self.last, now)
            self.drain(to: max(0, min(self.used, 2 * most) - flown))
            let held: Double = min((self.shares[owner] ?? 0) * self.scale, self.used)
            guard
                Quota.allows(
                    held: Int(held.rounded(.up)) + 1, used: Int(self.used.rounded(.up)) + 1, limit: 2 * Int(most))
            else { return false }
            self.used += 1
            self.shares[owner, default: 0] += 1 / self.scale
            return true
        }

        public mutating func giveBack(for owner: Owner) {
            self.used = max(0, self.used - 1)
            let share: Double = (self.shares[owner] ?? 0) - 1 / self.scale
            self.shares[owner] = share * self.scale > 0.01 ? share : nil
        }

        /// Forgets the owners that hold next to nothing. So their number stays within a multiple of the burst.
        private mutating func drain(to left: Double) {
            let scale: Double = left > 0 ? self.scale * left / self.used : 0
            (self.used, self.scale) = (left, scale)
            guard scale < 0.25 else { return }
            self.shares = self.shares.compactMapValues { (share: Double) -> Double? in
                share * scale > 0.01 ? share * scale : nil
            }
            self.scale = 1
        }
    }
}
