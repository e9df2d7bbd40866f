import NIOCore
import Synchronization

/// Allows a warning at most once a minute.
public final class Rarely: Sendable {
    private let next: Mutex<NIODeadline> = Mutex(.distantPast)

    public init() {}

    public func isDue() -> Bool {
        self.next.withLock { next in
            let now: NIODeadline = .now()
            if now < next { return false }
            next = now + .minutes(1)
            return true
        }
    }
}
