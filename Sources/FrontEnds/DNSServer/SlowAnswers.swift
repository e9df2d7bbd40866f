import NIOCore

/// Decides when questions must be answered outside the event loop, because its other connections would wait too long.
///
/// One slow answer is not enough: on a busy machine, the kernel often interrupts the thread for a millisecond or more.
public struct SlowAnswers {
    private static let slow = TimeAmount.milliseconds(1)
    private static let memory = TimeAmount.milliseconds(100)

    private var suspectedUntil = NIODeadline.distantPast
    private var expectedUntil = NIODeadline.distantPast

    public init() {}

    public func areExpected(at now: NIODeadline) -> Bool { now < self.expectedUntil }

    /// Call this for each answer that was made on the event loop.
    public mutating func note(from began: NIODeadline, until end: NIODeadline) {
        guard end - began > Self.slow else { return }
        if began < self.suspectedUntil { self.expectedUntil = end + Self.memory }
        // If the answers are still slow after the pause, the first of them starts the next one.
        self.suspectedUntil = max(end, self.expectedUntil) + Self.memory
    }
}
