import Logging
import Threads

/// Limits the logins that ask their provider at the same time. The caller with the fewest running ones goes next.
///
/// Each auth method has its own queue, so a slow provider delays only its own logins.
public actor LoginQueue {
    public struct Limits: Sendable {
        /// Each needs a connection.
        public var running = 100
        /// Of one caller. All callers share twice as many.
        public var waiting = 1000
        /// Client agents wait for this time and that of the provider (`LoginHandlers.time limit`).
        public var timeLimit = Duration.seconds(30)

        public init() {}
    }

    private struct Line {
        var running = 0
        var runningByOwner: [Owner?: Int] = [:]
        /// Each task sleeps until the deadline. It is removed and cancelled when its login has its turn.
        var waiting: [(task: Task<Void, Never>, owner: Owner?)] = []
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
            self.lines[method]?.runningByOwner[Owner.current, default: 0] += 1
            return
        }
        let owner: Owner? = Owner.current
        let held: Int = self.lines[method]?.waiting.count { $0.owner == owner } ?? 0
        guard Quota.allows(held: held + 1, used: self.waiting(for: method) + 1, limit: 2 * self.limits.waiting) else {
            throw self.refusal(method)
        }
        let wait = Task { [timeLimit = self.limits.timeLimit] in _ = try? await Task.sleep(for: timeLimit) }
        self.lines[method]?.waiting.append((wait, owner))
        await withTaskCancellationHandler {
            await wait.value
        } onCancel: {
            wait.cancel()
        }
        guard let place = self.lines[method]?.waiting.firstIndex(where: { $0.task == wait }) else { return }
        self.lines[method]?.waiting.remove(at: place)
        throw Task.isCancelled ? .busy : self.refusal(method)
    }

    private func leave(_ method: String) {
        guard var line: Line = self.lines.removeValue(forKey: method) else { return }
        line.runningByOwner[Owner.current] = line.runningByOwner[Owner.current].flatMap { $0 > 1 ? $0 - 1 : nil }
        let loads: [Int] = line.waiting.map { line.runningByOwner[$0.owner] ?? 0 }
        if let next: Int = loads.indices.min(by: { loads[$0] < loads[$1] }) {
            line.runningByOwner[line.waiting[next].owner, default: 0] += 1
            line.waiting.remove(at: next).task.cancel()
        } else {
            line.running -= 1
        }
        if line.running > 0 { self.lines[method] = line }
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
