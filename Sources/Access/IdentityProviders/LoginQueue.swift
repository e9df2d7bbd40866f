import Logging

/// Limits the logins that ask their provider at the same time. The others wait in the order of their arrival.
///
/// Each auth method has its own queue, so a slow provider delays only its own logins.
public actor LoginQueue {
    public struct Limits: Sendable {
        /// Each needs a connection.
        public var running = 100
        public var waiting = 1000
        /// Client agents wait for this time and that of the provider (`LoginHandlers.time limit`).
        public var timeLimit = Duration.seconds(30)

        public init() {}
    }

    private struct Line {
        var running = 0
        /// Each task sleeps until the deadline. It is removed and cancelled when its login has its turn.
        var waiting: [Task<Void, Never>] = []
        var hasWarned = false
    }

    private let limits: Limits
    private let logger: Logger
    /// Only the lines with a running login are kept.
    private var lines: [String: Line] = [:]

    public init(_ limits: Limits, logger: Logger) {
        self.limits = limits
        self.logger = logger
    }

    /// - Throws: `.busy` when the queue is full, the wait is too long, or the task is cancelled while it waits.
    public func run<Value: Sendable>(
        for method: String, _ body: @Sendable () async throws(IdentityError) -> Value
    ) async throws(IdentityError) -> Value {
        try await self.enter(method)
        defer { self.leave(method) }
        return try await body()
    }

    public func waiting(for method: String) -> Int { self.lines[method]?.waiting.count ?? 0 }

    private func enter(_ method: String) async throws(IdentityError) {
        if self.lines[method, default: Line()].running < self.limits.running {
            self.lines[method, default: Line()].running += 1
            return
        }
        if self.waiting(for: method) >= self.limits.waiting { throw self.refusal(method) }
        let wait = Task { [timeLimit = self.limits.timeLimit] in _ = try? await Task.sleep(for: timeLimit) }
        self.lines[method]?.waiting.append(wait)
        await withTaskCancellationHandler {
            await wait.value
        } onCancel: {
            wait.cancel()
        }
        guard let place = self.lines[method]?.waiting.firstIndex(of: wait) else { return }
        self.lines[method]?.waiting.remove(at: place)
        throw Task.isCancelled ? .busy : self.refusal(method)
    }

    private func leave(_ method: String) {
        if self.waiting(for: method) > 0 {
            self.lines[method]?.waiting.removeFirst().cancel()
        } else {
            self.lines[method]?.running -= 1
            if self.lines[method]?.running == 0 { self.lines[method] = nil }
        }
    }

    /// Warns once until the method has no more logins.
    private func refusal(_ method: String) -> IdentityError {
        if self.lines[method]?.hasWarned == false {
            self.lines[method]?.hasWarned = true
            self.logger.warning(
                "logins are refused, because too many wait for the identity provider", metadata: ["method": "\(method)"]
            )
        }
        return .busy
    }
}
