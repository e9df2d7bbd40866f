import ClusterAPI
import Glibc
import Units

/// A stretch of work on one worker thread. After a long one, a slowed caller leaves the CPU to the threads that have competed for it.
///
/// A lower priority would not do. Threads and programs inherit it, also those of the cooperative pool, and only root may raise it.
public struct Stint: Sendable {
    private var began: Instant = SystemClock.now()
    private var usedBefore: Double = Self.timeOfThread()
    /// The short jobs since the CPU time was last read.
    private var estimates: Int = 0

    /// In seconds. Shorter work holds nobody up.
    private static var shortest: Double { 0.0005 }

    public init() {}

    /// Call this on the same thread, without a lock. It may sleep.
    /// - Returns: the CPU time, in seconds.
    @discardableResult
    public func end(in lane: Lane) -> Double {
        self.end(in: lane, used: Self.timeOfThread() - self.usedBefore)
    }

    /// Runs one of many jobs of this thread as a stint of its own. Reading the CPU time is a system call, so most jobs below
    /// 100 µs are charged by the wall clock.
    /// - Returns: the CPU time, in seconds.
    public mutating func run(in lane: Lane, _ job: () -> Void) -> Double {
        self.began = SystemClock.now()
        job()
        let elapsed: Double = Double(SystemClock.now().since(self.began).rawValue) / 1e9
        if elapsed < 100e-6, self.estimates < 16 {
            self.estimates += 1
            self.usedBefore += elapsed
            return elapsed
        }
        let before: Double = exchange(&self.usedBefore, with: Self.timeOfThread())
        self.estimates = 0
        return self.end(in: lane, used: min(max(self.usedBefore - before, 0), elapsed))
    }

    private func end(in lane: Lane, used: Double) -> Double {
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

    /// The CPU time of `work`, in seconds.
    static func timeOf(_ work: () -> Void) -> Double {
        let before: Double = Self.timeOfThread()
        work()
        return Self.timeOfThread() - before
    }

    /// In seconds. A wall clock would charge a caller for the time in which other processes run.
    private static func timeOfThread() -> Double {
        var time: timespec = .init()
        clock_gettime(CLOCK_THREAD_CPUTIME_ID, &time)
        return Double(time.tv_sec) + Double(time.tv_nsec) / 1e9
    }
}
