import Logging
import NIOCore
import NIOPosix
import Synchronization
import Units

/// Runs one check in its own task until it is stopped: probe, report, wait for the interval, repeat. A probe never
/// takes longer than its timeout, and two probes of one check never overlap.
///
/// Reports go to `sink` one after another. The runner waits for each call, so a slow sink delays the check and nothing
/// piles up. Results that the thresholds hold back are not reported.
public final class CheckRunner: Sendable {
    public let plan: CheckPlan
    public let run: UInt64
    private let firstDelay: Nanoseconds
    private let group: any EventLoopGroup
    private let logger: Logger
    private let sink: @Sendable (CheckReport) async -> Void
    private let state = Mutex(State.new)
    private let pauses: ProbePauses = ProbePauses()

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
        plan: CheckPlan, run: UInt64, firstDelay: Nanoseconds,
        group: any EventLoopGroup = MultiThreadedEventLoopGroup.singleton,
        logger: Logger, sink: @escaping @Sendable (CheckReport) async -> Void
    ) {
        self.plan = plan
        self.run = run
        self.firstDelay = firstDelay
        self.group = group
        self.logger = logger
        self.sink = sink
    }

    deinit {
        self.stop()
    }

    /// Starts the task. Further calls have no effect.
    public func start() {
        self.state.withLock { state in
            guard case .new = state else { return }
            let plan = self.plan
            let run = self.run
            let delay = self.firstDelay
            let group = self.group
            let logger = self.logger
            let sink = self.sink
            let pauses: ProbePauses = self.pauses
            state = .running(
                Task {
                    switch plan.kind {
                    case .ttl(let remaining, let lastOutput):
                        await CheckRunner.expire(
                            plan: plan, run: run, remaining: remaining, lastOutput: lastOutput, sink: sink)
                    case .probe(let probe):
                        let prober = probe.prober(plan: plan, group: group)
                        await CheckRunner.poll(
                            plan: plan, run: run, delay: delay, pauses: pauses, logger: logger, sink: sink, prober)
                        await prober.close()
                    }
                })
        }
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

    private static func expire(
        plan: CheckPlan, run: UInt64, remaining: Nanoseconds, lastOutput: String,
        sink: @Sendable (CheckReport) async -> Void
    ) async {
        guard await CheckRunner.sleep(remaining) else { return }
        let output =
            lastOutput.isEmpty
            ? "TTL expired" : "TTL expired (last output before timeout follows): \(lastOutput)"
        await sink(CheckReport(id: plan.id, run: run, status: .critical, output: output))
    }

    private static func poll(
        plan: CheckPlan, run: UInt64, delay: Nanoseconds, pauses: ProbePauses, logger: Logger,
        sink: @Sendable (CheckReport) async -> Void, _ prober: any Prober
    ) async {
        var machine = CheckStatusMachine(
            successBeforePassing: plan.successBeforePassing, failuresBeforeWarning: plan.failuresBeforeWarning,
            failuresBeforeCritical: plan.failuresBeforeCritical)
        guard await pauses.wait(delay) else { return }
        while !Task.isCancelled {
            let result = await prober.probe()
            if Task.isCancelled { return }
            if result.status != .critical { pauses.calmDown() }
            if let status = machine.record(result.status) {
                await sink(CheckReport(id: plan.id, run: run, status: status, output: result.output))
            } else {
                logger.debug(
                    "the check's status does not change yet, because too few results in a row are equal",
                    metadata: ["check": "\(plan.id)", "result": "\(result.status.rawValue)"])
            }
            guard await pauses.wait(plan.interval) else { return }
        }
    }

    /// Returns false when the task was cancelled meanwhile.
    static func sleep(_ duration: Nanoseconds) async -> Bool {
        do {
            try await Task.sleep(nanoseconds: min(duration.rawValue, UInt64(Int64.max)))
            return true
        } catch {
            return false
        }
    }
}

/// A probe has exceeded its time limit.
struct ProbeTimedOut: Error {}

/// Runs `operation` for at most `timeout`. After that, it is cancelled, and its result is ignored.
func withProbeDeadline<Value: Sendable>(
    _ timeout: Nanoseconds, _ operation: @escaping @Sendable () async throws -> Value
) async throws -> Value {
    try await withThrowingTaskGroup(of: Value.self) { group in
        group.addTask { try await operation() }
        group.addTask {
            try await Task.sleep(nanoseconds: min(timeout.rawValue, UInt64(Int64.max)))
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
