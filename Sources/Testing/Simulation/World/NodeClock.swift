import Units

/// The monotonic clock of a simulated machine. It begins at any time, and may run faster or slower than the world.
struct NodeClock {
    private let startedAt: UInt64
    private let first: UInt64
    let rate: Double

    /// The clock of a machine that has not started.
    init() { (self.startedAt, self.first, self.rate) = (0, 0, 1) }

    init(startingIn world: World) {
        self.startedAt = world.now
        self.first = world.nodeRandom.within(0...1_000_000_000_000)
        self.rate = world.drawClockRate()
    }

    func reading(in world: World) -> Instant {
        Instant(nanoseconds: self.first + UInt64(Double(world.now - self.startedAt) * self.rate))
    }
}
