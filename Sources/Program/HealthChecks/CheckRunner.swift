import Logging
import NIOCore
import NIOPosix
import Synchronization
import Threads
import Units

/// Runs one check in its own task until it is stopped: probe, report, wait for the interval, repeat. A probe never
/// takes longer than its timeout, and two probes of one check never overlap.
///
/// The timers, the sockets and the task of a check share one event loop. `sink` is called there, too, and an idle actor
/// runs on the loop of its caller. So a result that changes nothing wakes no other thread.
///
/// Reports go to `sink` one after another. The runner waits for each call, so a slow sink delays the check and nothing
/// piles up. Results that the thresholds hold back are not reported.
public final class CheckRunner: Sendable {
    /// No client's socket is on these loops, so a flood of requests does not delay the probes.
    private static let loops: any EventLoopGroup = MultiThreadedEventLoopGroup(
        numberOfThreads: NIOSingletons.groupLoopCountSuggestion)

    /// A probe holds one to three files.
    private static let slots = ProbeSlots(limit: FileReserve.limit / 4)
    private static let delayWarnings = LogThrottle()

    private let plan: CheckPlan
    private let run: UInt64
    private let firstDelay: Nanoseconds
    private let logger: Logger
    private let sink: @Sendable (CheckReport) async -> Void
    private let state = Mutex(State.new)
    private let pauses: ProbePauses = .init()
    /// Nil unless this is a TTL check.
    private let deadline: TTLDeadline?

    private enum State {
        case new
        case running(Task<Void, Never>)
        case stopped
    }

    /// - Parameters:
    ///   - run: returned in each report.
    ///   - firstDelay: the time before the first probe. Owners choose a random value in 0 ..< interval, so that the
    ///     checks of a starting agent are spread out.
    public init(
        plan: CheckPlan, run: UInt64, firstDelay: Nanoseconds, logger: Logger,
        sink: @escaping @Sendable (CheckReport) async -> Void
    ) {
        self.plan = plan
        self.run = run
        self.firstDelay = firstDelay
        self.logger = logger
        self.sink = sink
        self.deadline =
            switch plan.kind {
            case .ttl(let remaining, let output): TTLDeadline(remaining: remaining, run: run, lastOutput: output)
            case .probe: nil
            }
    }

    deinit {
        self.stop()
    }

    /// Starts the task. Further calls have no effect.
    public func start() {
        self.state.withLock { state in
            guard case .new = state else { return }
            let loop: any EventLoop = Self.loops.next()
            let task: Task<Void, Never> = Task {
                [plan, run, firstDelay, logger, sink, pauses, deadline] in
                guard case .probe(let probe) = plan.kind else {
                    return await withTaskExecutorPreference(EventLoopExecutor(loop)) {
                        if let report = await deadline?.wait(for: plan.id, on: loop) { await sink(report) }
                    }
                }
                let prober: any Prober = probe.prober(plan: plan, group: loop)
                await withTaskExecutorPreference(EventLoopExecutor(loop)) {
                    guard await pauses.wait(firstDelay, on: loop) else { return }
                    await CheckRunner.poll(
                        plan: plan, run: run, pauses: pauses, on: loop, logger: logger, sink: sink, prober)
                }
                await prober.close()
            }
            state = .running(task)
        }
    }

    /// Lets a TTL check go on with the time and the output of `plan`.
    /// - Returns: false if this runner can't do that. The plan then needs a new one.
    public func renew(as plan: CheckPlan, run: UInt64) -> Bool {
        guard case .ttl(let remaining, let output) = plan.kind else { return false }
        return self.deadline?.extend(remaining: remaining, run: run, lastOutput: output) ?? false
    }

    /// Probes now, and for some seconds more often than the interval says, until a probe succeeds. The thresholds still apply.
    public func hurry() { self.pauses.hurry() }

    /// Ends the task soon. A report that is under way may still reach the sink; its `run` identifies it.
    public func stop() {
        let task = self.state.withLock { state -> Task<Void, Never>? in
            defer { state = .stopped }
            guard case .running(let task) = state else { return nil }
            return task
        }
        task?.cancel()
    }

    private static func poll(
        plan: CheckPlan, run: UInt64, pauses: ProbePauses, on loop: any EventLoop, logger: Logger,
        sink: @Sendable (CheckReport) async -> Void, _ prober: any Prober
    ) async {
        var machine = CheckStatusMachine(
            successBeforePassing: plan.successBeforePassing, failuresBeforeWarning: plan.failuresBeforeWarning,
            failuresBeforeCritical: plan.failuresBeforeCritical)
        var pace: ProbeSlots.Pace = .unknown
        while await Self.takeSlot(pace, on: loop, logger: logger) {
            let began: NIODeadline = .now()
            let result = await prober.probe()
            Self.slots.leave()
            pace = .now() - began < min(plan.timeout, .seconds(1)).timeAmount ? .quick : .slow
            if Task.isCancelled { return }
            if result.status != .critical { pauses.calmDown() }
            if let status = machine.record(result.status) {
                await sink(CheckReport(id: plan.id, run: run, status: status, output: result.output))
            } else {
                logger.debug(
                    "the check's status does not change yet, because too few results in a row are equal",
                    metadata: ["check": "\(plan.id)", "result": "\(result.status.rawValue)"])
            }
            guard await pauses.wait(plan.interval, on: loop) else { return }
        }
    }

    /// Waits until a probe may open its files.
    /// - Returns: false if the task was cancelled.
    private static func takeSlot(_ pace: ProbeSlots.Pace, on loop: any EventLoop, logger: Logger) async -> Bool {
        func warn() {
            guard Self.delayWarnings.isDue() else { return }
            logger.warning(
                "checks run late, because they may not open more files. Raise the limit (LimitNOFILE, ulimit -n)",
                metadata: ["limit": "\(FileReserve.limit)"])
        }
        if !Self.slots.enterAtOnce(pace) {
            warn()
            guard await Self.slots.enter(pace) else { return false }
        }
        while !Task.isCancelled, FileReserve.checks.isReached {
            warn()
            try? await loop.scheduleTask(in: .milliseconds(.random(in: 50...250))) {}.wait()
        }
        guard Task.isCancelled else { return true }
        Self.slots.leave()
        return false
    }
}

/// A probe has exceeded its time limit.
struct ProbeTimedOut: Error {}

/// Runs `operation` for at most `timeout`. After that, it is cancelled, and its result is ignored.
func withProbeDeadline<Value: Sendable>(
    _ timeout: Nanoseconds, on loops: any EventLoopGroup, _ operation: @escaping @Sendable () async throws -> Value
) async throws -> Value {
    try await withThrowingTaskGroup(of: Value.self) { group in
        group.addTask { try await operation() }
        group.addTask {
            try await loops.any().scheduleTask(in: timeout.timeAmount) {}.wait()
            throw ProbeTimedOut()
        }
        defer { group.cancelAll() }
        guard let first = try await group.next() else { throw ProbeTimedOut() }
        return first
    }
}

extension Nanoseconds {
    var timeAmount: TimeAmount { .nanoseconds(Int64(clamping: self.rawValue)) }
}
