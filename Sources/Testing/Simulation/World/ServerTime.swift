import ClusterAPI
import Dispatch
import NIOCore
import Units

/// The future work of one server process in virtual time: its timers, and its tasks that are ready to continue. As with
/// real threads, a ready task continues a little later, and other events may happen first.
///
/// This ends with the process. Everything that still waits then continues at once, notices that the process is over, and ends.
/// Unchecked: a world and everything in it use only one thread.
final class ServerTime: @unchecked Sendable {
    private unowned let world: World
    private let node: (slot: Int, epoch: Int)
    private let clock: () -> Instant
    /// How many seconds its clock advances per second of the world's time.
    private let rate: Double
    private var random: SimulationRandom
    private var due: [Int: () -> Void] = [:]
    private var last = 0
    private var jobs: [UnownedJob] = []
    private var jobsAreDue = false
    private(set) var isOver = false

    init(world: World, slot: Int, epoch: Int, rate: Double, seed: UInt64, clock: @escaping () -> Instant) {
        self.world = world
        self.node = (slot, epoch)
        self.rate = rate
        self.clock = clock
        self.random = SimulationRandom(seed: seed)
    }

    var now: Instant { self.clock() }

    func draw(_ max: UInt64) -> UInt64 { self.random.within(0...max) }

    /// How long a ready task waits for a thread.
    var hop: UInt64 { self.random.within(0...self.world.hop) }

    /// Runs `body` after this much of the server's own time.
    /// - Returns: the number for cancelling it.
    @discardableResult
    func later(_ time: Nanoseconds, _ body: @escaping () -> Void) -> Int {
        self.at(UInt64(Double(min(time.rawValue, 3_600 * SwarmOptions.second)) / self.rate) + 1, body)
    }

    /// Runs `body` as soon as a thread is free.
    func soon(_ body: @escaping () -> Void) { self.at(self.hop, body) }

    @discardableResult
    private func at(_ time: UInt64, _ body: @escaping () -> Void) -> Int {
        self.last += 1
        self.due[self.last] = body
        self.world.schedule(
            .later(slot: self.node.slot, epoch: self.node.epoch, work: self.last), at: self.world.now + time)
        return self.last
    }

    func cancel(_ number: Int) { self.due[number] = nil }

    /// Runs the work with this number, whose time has come.
    func run(_ number: Int) { self.due.removeValue(forKey: number)?() }

    func enqueue(_ job: UnownedJob) {
        self.jobs.append(job)
        if self.isOver || self.jobsAreDue { return }
        self.jobsAreDue = true
        self.soon { self.runJobs() }
    }

    /// Runs all tasks that are ready, in order.
    private func runJobs() {
        self.jobsAreDue = false
        let ready = self.jobs
        self.jobs = []
        for job in ready { job.runSynchronously(on: self.executor) }
    }

    /// From here on, no requests are accepted and no answers are sent.
    func stop() { self.isOver = true }

    func end() {
        while let number = self.due.keys.min() { self.run(number) }
        while !self.jobs.isEmpty {
            self.jobs.removeFirst().runSynchronously(on: self.executor)
            while let number = self.due.keys.min() { self.run(number) }
        }
    }

    // MARK: - The interface for the product's code

    private(set) lazy var tasks = ServerExecutor(time: self)
    private var executor: UnownedTaskExecutor { self.tasks.asUnownedTaskExecutor() }
    private(set) lazy var loop = ServerLoop(time: self)

    var surroundings: ClusterSurroundings {
        ClusterSurroundings(
            now: { self.now }, pause: { try await self.pause($0) }, random: { self.draw($0) }, executor: self.tasks)
    }

    private func pause(_ time: Nanoseconds) async throws {
        if self.isOver || Task.isCancelled { throw CancellationError() }
        await withCheckedContinuation { continuation in _ = self.later(time) { continuation.resume() } }
        if self.isOver || Task.isCancelled { throw CancellationError() }
    }
}

/// The threads that run the process's tasks.
final class ServerExecutor: TaskExecutor {
    private unowned let time: ServerTime
    init(time: ServerTime) { self.time = time }
    func enqueue(_ job: consuming ExecutorJob) { self.time.enqueue(UnownedJob(job)) }
}

/// The event loop of the process. The world's single thread always counts as being on it.
final class ServerLoop: EventLoop {
    private unowned let time: ServerTime
    init(time: ServerTime) { self.time = time }

    var inEventLoop: Bool { true }
    var now: NIODeadline { .uptimeNanoseconds(self.time.now.rawValue) }
    func execute(_ task: @escaping @Sendable () -> Void) { self.time.soon(task) }

    func scheduleTask<T>(deadline: NIODeadline, _ task: @escaping @Sendable () throws -> T) -> Scheduled<T> {
        self.scheduleTask(in: deadline - self.now, task)
    }

    func scheduleTask<T>(in amount: TimeAmount, _ task: @escaping @Sendable () throws -> T) -> Scheduled<T> {
        let promise = self.makePromise(of: T.self)
        let number = self.time.later(Nanoseconds(UInt64(max(0, amount.nanoseconds)))) {
            do { promise.assumeIsolated().succeed(try task()) } catch { promise.fail(error) }
        }
        return Scheduled(promise: promise, cancellationTask: { [time = self.time] in time.cancel(number) })
    }

    func shutdownGracefully(queue: DispatchQueue, _ callback: @escaping @Sendable ((any Error)?) -> Void) {
        callback(nil)
    }
}
