import Logging
import Threads
import Units

/// Warns of each reason for which a repeated job fails, and spaces its attempts.
public struct Outage: Sendable {
    private let job: String
    private let logger: Logger
    private var warnings: LogThrottle = .init()
    private var failures: Int = 0

    private static let backoff: Backoff = .init(from: .milliseconds(100), to: .milliseconds(1600), jitter: 1)

    /// - Parameter job: such as `watching pods`.
    public init(_ job: String, logger: Logger) {
        self.job = job
        self.logger = logger
    }

    public mutating func note(_ error: any Error) {
        guard !Task.isCancelled else { return }
        self.failures += 1
        guard self.warnings.isNew("\(error)") else { return }
        self.logger.warning("\(self.job) fails, and is tried again", metadata: ["reason": "\(error)"])
    }

    /// Notes the error, and waits from 0.1 to 3.2 s, or as long as the API server has asked.
    public mutating func pause(after error: any Error) async {
        self.note(error)
        let asked: Duration = (error as? KubeError)?.pause ?? .zero
        try? await Task.sleep(for: asked + Self.backoff.pause(after: self.failures).asDuration)
    }

    /// The job has succeeded.
    public mutating func end() {
        guard self.failures > 0 else { return }
        self.logger.info("\(self.job) works again")
        (self.failures, self.warnings) = (0, LogThrottle())
    }
}
