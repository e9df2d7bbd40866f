import ClusterAPI
import Glibc
import Units

/// A stretch of work on one worker thread. After a long one, a slowed caller leaves the CPU to the threads that have competed for it.
///
/// A lower priority would not do. Threads and programs inherit it, also those of the cooperative pool, and only root may raise it.
public struct Stint: Sendable {
    private let began: Instant = SystemClock.now()
    private let usedBefore: Double = Self.timeOfThread()

    /// In seconds. Shorter work holds nobody up.
    private static var shortest: Double { 0.0005 }

    public init() {}

    /// Call this on the same thread, without a lock. It may sleep.
    /// - Returns: the CPU time, in seconds.
    @discardableResult
    public func end(in lane: Lane) -> Double {
        let used: Double = Self.timeOfThread() - self.usedBefore
        if used < Self.shortest || lane.isVital { return used }
        let now: Instant = SystemClock.now()
        guard lane.account.slowedBy(at: now).map({ $0 != .rate }) == true else { return used }
        let pause: Double = Self.pause(used: used, elapsed: Double(now.since(self.began).rawValue) / 1e9)
        usleep(UInt32(pause * 1e6))
        return used
    }

    /// In seconds. It is zero while the machine has a free core.
    public static func pause(used: Double, elapsed: Double) -> Double {
        min(20 * min(max(elapsed - used, 0), used), 1)
    }

    /// In seconds. A wall clock would charge a caller for the time in which other processes run.
    private static func timeOfThread() -> Double {
        var time: timespec = .init()
        clock_gettime(CLOCK_THREAD_CPUTIME_ID, &time)
        return Double(time.tv_sec) + Double(time.tv_nsec) / 1e9
    }
}
