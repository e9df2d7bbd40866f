import ClusterAPI
import NIOCore
import Synchronization
import Threads
import Units
@_spi(ExperimentalCustomExecutors) import _Concurrency

/// The task executor of a small request. It keeps the request on the event loop that has read it, because a switch of threads
/// costs more than the work. When the caller has used its `LoopBudget`, the remaining jobs take their turns in the lane.
public final class LoopStay: TaskExecutor {
    private let lane: Lane
    private let loop: any EventLoop

    /// Nil if the request must go to its lane at once.
    public init?(_ lane: Lane, on loop: any EventLoop) {
        let now: Instant = SystemClock.now()
        guard lane.hasLoopBudget(at: now), lane.account.slowedBy(at: now) == nil else { return nil }
        (self.lane, self.loop) = (lane, loop)
    }

    public func enqueue(_ job: consuming ExecutorJob) {
        let isTask: Bool = job.kind == .task
        let job: UnownedJob = .init(job)
        self.loop.hop { self.run(job, isTask: isTask) }
    }

    /// Many jobs may reach the loop together, so each looks at the budget when its turn comes.
    private func run(_ job: UnownedJob, isTask: Bool) {
        let now: Instant = SystemClock.now()
        guard self.lane.hasLoopBudget(at: now) else { return self.lane.add(job, isTask: isTask, of: self) }
        let seconds: Double = Stint.timeOf { job.runSynchronously(on: self.asUnownedTaskExecutor()) }
        self.lane.account.loopBudget.spend(seconds: seconds, at: now)
        self.lane.pool.loopBudget.spend(seconds: seconds, at: now)
        self.lane.noteWork(seconds: seconds, at: now)
    }
}

extension Lane {
    fileprivate func hasLoopBudget(at now: Instant) -> Bool {
        self.account.loopBudget.isLeft(at: now) && self.pool.loopBudget.isLeft(at: now)
    }
}

/// The CPU time that small requests may take from the event loops: a part of a core, and that of 50 ms at once.
final class LoopBudget: Sendable {
    /// When the budget is whole again.
    private let restoredAt: Mutex<Instant> = Mutex(.start)
    private let factor: Double

    private static var mostDebt: Nanoseconds { .milliseconds(50) }

    /// - Parameter partOfCore: 10 for a tenth.
    init(partOfCore: Double) { self.factor = partOfCore }

    func isLeft(at now: Instant) -> Bool { self.restoredAt.withLock { $0 < now + Self.mostDebt } }

    func spend(seconds: Double, at now: Instant) {
        let debt: Nanoseconds = .init(UInt64(max(seconds, 0) * self.factor * 1e9))
        self.restoredAt.withLock { $0 = max($0, now) + debt }
    }
}
