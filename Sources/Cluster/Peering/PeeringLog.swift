import Logging
import Threads
import Transport

/// Warns of each concern of a peering once in ten minutes.
struct PeeringLog: Sendable {
    enum Concern: String { case facts, sibling, end, enabling, record, authority }

    let logger: Logger
    private let throttle = LogThrottle()

    init(_ logger: Logger) { self.logger = logger }

    func warn(_ concern: Concern, of peer: String, _ reason: String) {
        guard !Task.isCancelled, self.throttle.isNew(concern.rawValue, of: peer) else { return }
        self.logger.warning("a peering has a problem", metadata: ["peer": "\(peer)", "reason": "\(reason)"])
    }
}
