import Threads
import Units
import WebClient

/// A failure after which the same request may succeed. The statuses and codes are those that AWS's libraries repeat
/// (docs.aws.amazon.com/boto3/latest/guide/retries.html).
struct PassingFailure: Error {
    let failure: AWSError
    var attempts: Int = 5
    /// The pause that the response has asked for, in seconds.
    var retryAfter: UInt64 = 0

    private static let statuses: Set<Int> = [408, 429, 500, 502, 503, 504]
    /// These come with the status 400, or in the middle of an answer with 200.
    private static let codes: Set<String> = ["RequestTimeout", "InternalError"]
    private static let throttlingCodes: Set<String> = [
        "SlowDown", "Throttling", "ThrottlingException", "RequestLimitExceeded",
    ]
    /// The most seconds of all pauses together.
    private static let longestWait: UInt64 = 120
    private static let backoff: Backoff = .init(from: .milliseconds(100), to: .seconds(30), jitter: 1)

    /// - Parameter code: the `Code` in the body of the answer.
    static func marking(_ failure: AWSError, status: Int, code: String?, retryAfter: String? = nil) -> any Error {
        var failure: AWSError = failure
        failure.code = code
        let isThrottled: Bool = status == 429 || self.throttlingCodes.contains(code ?? "")
        guard isThrottled || self.statuses.contains(status) || self.codes.contains(code ?? "") else { return failure }
        guard isThrottled || retryAfter != nil else { return PassingFailure(failure: failure) }
        return PassingFailure(
            failure: failure, attempts: 9, retryAfter: min(UInt64(retryAfter ?? "") ?? 0, self.longestWait))
    }

    /// A timeout is repeated only once, because it has taken long already.
    static func marking(_ failure: AWSError, after error: WebError) -> any Error {
        if case .timedOut = error { return PassingFailure(failure: failure, attempts: 2) }
        return self.isPassing(error) ? PassingFailure(failure: failure) : failure
    }

    static func isPassing(_ error: WebError) -> Bool {
        switch error {
        case .unreachable, .broken, .unanswered, .cutOff, .timedOut: true
        case .unsendable, .insecure, .malformed, .redirected, .tooLong, .proxy: false
        }
    }

    /// Runs `body` again after each passing failure. The random pauses double. They take 1.5 to 3 s for five attempts,
    /// and 26 to 51 s for nine.
    static func repeating<Value>(_ body: () async throws -> Value) async throws -> Value {
        var attempt: Int = 1
        var left: UInt64 = Nanoseconds.seconds(self.longestWait).rawValue
        while true {
            do { return try await body() } catch let passing as PassingFailure {
                let own: UInt64 = self.backoff.pause(after: attempt).rawValue
                let pause: UInt64 = max(own, Nanoseconds.seconds(passing.retryAfter).rawValue)
                guard attempt < passing.attempts, pause <= left else { throw passing.failure }
                left -= pause
                try await Task.sleep(nanoseconds: pause)
            }
            attempt += 1
        }
    }
}
