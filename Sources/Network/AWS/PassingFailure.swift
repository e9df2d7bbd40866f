import Units
import WebClient

/// A failure after which the same request may succeed. The statuses and codes are those that AWS's libraries repeat
/// (docs.aws.amazon.com/boto3/latest/guide/retries.html).
struct PassingFailure: Error {
    let failure: AWSError
    var attempts: Int = 5

    private static let statuses: Set<Int> = [429, 500, 502, 503, 504]
    /// These come with the status 400, or in the middle of an answer with 200.
    private static let codes: Set<String> = [
        "RequestTimeout", "InternalError", "SlowDown", "Throttling", "ThrottlingException", "RequestLimitExceeded",
    ]

    /// - Parameter code: the `Code` in the body of the answer.
    static func marking(_ failure: AWSError, status: Int, code: String?) -> any Error {
        var failure: AWSError = failure
        failure.code = code
        return self.statuses.contains(status) || self.codes.contains(code ?? "")
            ? PassingFailure(failure: failure) : failure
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

    /// Runs `body` again after each passing failure. The random pauses double, and take 1.5 to 3 s in all.
    static func repeating<Value>(_ body: () async throws -> Value) async throws -> Value {
        var attempt: Int = 1
        while true {
            do { return try await body() } catch let passing as PassingFailure {
                guard attempt < passing.attempts else { throw passing.failure }
            }
            let shortest: UInt64 = Nanoseconds.milliseconds(50).rawValue << attempt
            try await Task.sleep(nanoseconds: .random(in: shortest...2 * shortest))
            attempt += 1
        }
    }
}
