import APIClient
import KubeClient
import Logging

/// A failure of the setup that only a person can cure.
public struct SetupFailure: Error, CustomStringConvertible {
    public let description: String

    init(_ description: String) { self.description = description }
}

/// Repeats idempotent work while pods, Services and permissions come up. It gives up before Helm does, which waits 5 minutes.
func repeatSetup(_ job: String, seconds: Int = 240, logger: Logger, _ work: () async throws -> Void) async throws {
    let began: ContinuousClock.Instant = .now
    var outage = Outage(job, logger: logger)
    var refusals: Int = 0
    while true {
        do {
            return try await work()
        } catch {
            // Even a refusal may pass: the first leader needs a moment to create the management token.
            if (error as? APIClientError)?.refusal?.isFinal == true { refusals += 1 }
            let isLate: Bool = refusals > 8 || began.duration(to: .now) > .seconds(seconds)
            if error is SetupFailure || Task.isCancelled || isLate { throw error }
            await outage.pause(after: error)
        }
    }
}
