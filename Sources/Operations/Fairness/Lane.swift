import Synchronization
import Threads
import Units
@_spi(ExperimentalCustomExecutors) import _Concurrency

/// The requests of one account to one route. It counts their cost. As a task executor, it runs their work in turns with other lanes.
public final class Lane: TaskExecutor {
    public let account: Account
    /// For example `GET /v1/kv/*`.
    public let route: String
    /// True for what keeps the cluster alive, such as session renewals. The other work of the account does not delay it.
    public let isVital: Bool
    let queue = WorkerPool.Queue()
    /// The jobs in `queue`, and how long the last one has waited there, in nanoseconds.
    let backlog: Atomic<Int> = Atomic(0)
    let delay: Atomic<UInt64> = Atomic(0)
    let pool: WorkerPool
    private let usage: Mutex<Usage> = Mutex(Usage())

    /// Reading a clock would make a fast path dearer. So the work of an event loop is estimated, in seconds.
    private static var timeOfRequest: Double { 20e-6 }
    private static var timeOfByte: Double { 1e-9 }

    public init(_ account: Account, route: String, isVital: Bool = false, pool: WorkerPool = .shared) {
        (self.account, self.route, self.isVital, self.pool) = (account, route, isVital, pool)
    }

    public func enqueue(_ job: consuming ExecutorJob) {
        let isTask: Bool = job.kind == .task
        self.add(UnownedJob(job), isTask: isTask, of: nil)
    }

    /// - Parameter stay: the executor that the job's task prefers, if that is not this lane.
    func add(_ job: UnownedJob, isTask: Bool, of stay: LoopStay?) {
        // An idle actor is started on the executor of the task that calls it. In this queue, it would keep all its other
        // callers waiting.
        if isTask {
            self.pool.add(job, of: stay, to: self)
        } else {
            globalConcurrentExecutor.enqueue(job)
        }
    }

    /// Whose turn it takes on an event loop.
    public var ownerOnLoop: Owner {
        self.isVital ? Owner(address: self.account.address, node: self.route) : self.account.owner
    }

    /// True if a new request must be refused.
    public var isFull: Bool { self.backlog.load(ordering: .relaxed) >= 16_384 }

    /// True if jobs wait for more than 10 s. Work that has not begun must then be refused.
    public var isOverdue: Bool { self.delay.load(ordering: .relaxed) > Nanoseconds.seconds(10).rawValue }

    /// - Parameter count: 0 for a further part of a response.
    public func noteRequest(bytes: Int, count: Double = 1, at now: Instant) {
        self.usage.withLock { usage in
            usage.age(to: now)
            usage.requests += count
            usage.bytes += Double(bytes)
            usage.time += count * Self.timeOfRequest + Double(bytes) * Self.timeOfByte
        }
    }

    /// - Parameter limit: nil if another node has refused.
    public func noteRefusal(by limit: Account.Limit?, at now: Instant) {
        if let limit { self.account.noteSlowed(by: limit, at: now) }
        self.usage.withLock { usage in
            usage.age(to: now)
            usage.refusals += 1
        }
    }

    func noteWork(seconds: Double, at now: Instant) {
        self.usage.withLock { usage in
            usage.age(to: now)
            usage.time += seconds
        }
    }

    public func perSecond(at now: Instant) -> Usage { self.usage.withLock { $0.perSecond(at: now) } }
}
