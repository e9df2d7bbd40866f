import Glibc
import Synchronization
import Units

/// Limits for the time and the output of a program.
public struct RunLimits: Sendable {
    /// After this time the whole process group is killed; nil for no limit.
    public var timeout: Nanoseconds?
    /// If the task is cancelled, the group gets SIGTERM, and SIGKILL after this time. With zero it gets SIGKILL at once.
    public var grace: Duration
    /// Whether to wait until the output is closed, too. A child process that the program leaves behind can keep it open.
    public var waitsForOutput: Bool
    /// The number of bytes that are kept from the end of the output.
    public var outputMax: Int
    /// Whether more output than that ends the program like the time limit.
    public var killsBeyondOutputMax = false

    public init(
        timeout: Nanoseconds? = nil, grace: Duration = .zero, waitsForOutput: Bool = false, outputMax: Int = 4096
    ) {
        self.timeout = timeout
        self.grace = grace
        self.waitsForOutput = waitsForOutput
        self.outputMax = outputMax
    }
}

extension Program {
    public struct Outcome: Sendable {
        /// Nil if the program was killed because of a limit.
        public var ending: ChildProcess.Ending?
        public var output: OutputTail
        /// Empty without `readApart`.
        public var errors: OutputTail
    }

    /// Runs the program and blocks the thread until it has ended.
    public func runBlocking(_ limits: RunLimits = RunLimits()) throws(LaunchFailure) -> Outcome {
        try ProgramRun(self, limits).perform()
    }

    /// Runs the program and waits until it has ended. The waiting happens on a new thread, not on the cooperative pool.
    public func run(_ limits: RunLimits = RunLimits()) async throws(LaunchFailure) -> Outcome {
        let run = ProgramRun(self, limits)
        let result: Result<Outcome, LaunchFailure> = await withTaskCancellationHandler {
            await withCheckedContinuation { continuation in
                let perform = { @Sendable in
                    continuation.resume(returning: Result { () throws(LaunchFailure) in try run.perform() })
                }
                if !DetachedThread.start(perform) {
                    let name = self.words.first ?? ""
                    continuation.resume(returning: .failure(LaunchFailure("can't start a thread to run \(name)")))
                }
            }
        } onCancel: {
            run.cancel()
        }
        return try result.get()
    }
}

/// One run of a program. Any thread may cancel it.
private final class ProgramRun: Sendable {
    private struct State {
        var child: ChildProcess?
        var cancelledAt: ContinuousClock.Instant?
    }

    private let program: Program
    private let limits: RunLimits
    private let state = Mutex(State())

    /// A pipe on Linux holds 64 KiB (see `pipe(7)`).
    private static let pipeSize = 65_536

    init(_ program: Program, _ limits: RunLimits) {
        self.program = program
        self.limits = limits
    }

    func cancel() {
        let child = self.state.withLock { state in
            state.cancelledAt = .now
            return state.child
        }
        child?.send(self.limits.grace > .zero ? SIGTERM : SIGKILL)
    }

    func perform() throws(LaunchFailure) -> Program.Outcome {
        let child = try self.start()
        var output = OutputTail(limit: self.limits.outputMax)
        var errors = output
        let isInTime = self.follow(child, &output, &errors)
        if !isInTime { child.send(SIGKILL) }
        // A process that hangs in the kernel survives SIGKILL. This waits for it, so that the caller starts no second one.
        let ending = child.collect()
        self.readRest(child.output, &output)
        self.readRest(child.errors, &errors)
        return Program.Outcome(ending: isInTime ? ending : nil, output: output, errors: errors)
    }

    private func start() throws(LaunchFailure) -> ChildProcess {
        if self.state.withLock({ $0.cancelledAt != nil }) { throw LaunchFailure("it was stopped before it started") }
        let child = try self.program.start()
        let isCancelled = self.state.withLock { state in
            state.child = child
            return state.cancelledAt != nil
        }
        if isCancelled { self.cancel() }
        return child
    }

    /// Reads the output until the program has ended. Returns false if a limit comes first.
    private func follow(_ child: ChildProcess, _ output: inout OutputTail, _ errors: inout OutputTail) -> Bool {
        let deadline = self.limits.timeout.map { ContinuousClock.now + .nanoseconds(Int64(clamping: $0.rawValue)) }
        var isOpen = child.output != nil
        var pause = Duration.microseconds(500)
        while true {
            let cancelledAt = self.state.withLock { $0.cancelledAt }
            let isAwaited = isOpen && self.limits.waitsForOutput && cancelledAt == nil
            if !isAwaited, child.hasEnded { return true }
            if let deadline, .now >= deadline { return false }
            if self.limits.killsBeyondOutputMax, output.total > self.limits.outputMax { return false }
            self.readRest(child.errors, &errors)
            if let cancelledAt, .now - cancelledAt >= self.limits.grace { child.send(SIGKILL) }
            let left = deadline.map { $0 - .now } ?? .seconds(1)
            if isOpen, let file = child.output {
                // The short wait is for the end of the program, which does not wake `poll`.
                isOpen = Self.read(file, &output, within: min(left, isAwaited ? .seconds(1) : .milliseconds(50))) != nil
            } else {
                usleep(UInt32(max(.zero, min(left, pause)) / .microseconds(1)))
                pause = min(pause * 2, .milliseconds(50))
            }
        }
    }

    /// Reads at most what a pipe holds, because a child process that the program left behind can write for ever.
    private func readRest(_ file: CInt?, _ output: inout OutputTail) {
        guard let file else { return }
        var total = 0
        while total < Self.pipeSize, let count = Self.read(file, &output, within: .zero), count > 0 { total += count }
    }

    /// Returns the number of bytes, 0 if nothing came in time, or nil if the output is closed.
    private static func read(_ file: CInt, _ output: inout OutputTail, within time: Duration) -> Int? {
        var entry = pollfd(fd: file, events: Int16(POLLIN), revents: 0)
        guard poll(&entry, 1, CInt((max(time, .zero) / .milliseconds(1)).rounded(.up))) > 0 else { return 0 }
        var piece = [UInt8](repeating: 0, count: 4096)
        let count = piece.withUnsafeMutableBytes { Glibc.read(file, $0.baseAddress, $0.count) }
        if count < 0, errno == EINTR { return 0 }
        if count <= 0 { return nil }
        output.append(piece[..<count])
        return count
    }
}

/// A thread that is never joined.
private enum DetachedThread {
    private final class Body: Sendable {
        let run: @Sendable () -> Void
        init(_ run: @escaping @Sendable () -> Void) { self.run = run }
    }

    /// Returns false if the system can't create another thread.
    static func start(_ run: @escaping @Sendable () -> Void) -> Bool {
        var attributes = pthread_attr_t()
        pthread_attr_init(&attributes)
        defer { pthread_attr_destroy(&attributes) }
        pthread_attr_setdetachstate(&attributes, CInt(PTHREAD_CREATE_DETACHED))
        let body = Unmanaged.passRetained(Body(run))
        var thread = pthread_t()
        let result = pthread_create(
            &thread, &attributes,
            { argument in
                let pointer: UnsafeMutableRawPointer? = argument
                if let pointer { Unmanaged<Body>.fromOpaque(pointer).takeRetainedValue().run() }
                return nil
            }, body.toOpaque())
        if result != 0 { body.release() }
        return result == 0
    }
}
