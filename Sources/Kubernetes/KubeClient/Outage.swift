import Logging

/// Warns once of each reason for which a repeated job fails, and spaces its attempts.
public struct Outage: Sendable {
    private let job: String
    private let logger: Logger
    private var reasons: Set<String> = []
    private var failures: Int = 0

    /// - Parameter job: such as `watching pods`.
    public init(_ job: String, logger: Logger) {
        self.job = job
        self.logger = logger
    }

    public mutating func note(_ error: any Error) {
        guard !Task.isCancelled else { return }
        self.failures += 1
        guard self.reasons.count < 8, self.reasons.insert("\(error)").inserted else { return }
        self.logger.warning("\(self.job) fails, and is tried again", metadata: ["reason": "\(error)"])
    }

    /// Notes the error, and waits from 0.1 to 3.2 s, or as long as the API server has asked.
    public mutating func pause(after error: any Error) async {
        self.note(error)
        let most: Int = 100 << min(self.failures, 5)
        let asked: Duration = (error as? KubeError)?.pause ?? .zero
        try? await Task.sleep(for: asked + .milliseconds(Int.random(in: most / 2...most)))
    }

    /// The job has succeeded.
    public mutating func end() {
        if self.failures > 0 { self.logger.info("\(self.job) works again") }
        self.failures = 0
        self.reasons = []
    }
}
