import ClusterAPI
import LocalAgent
import NIOPosix
import Synchronization
import Units

/// Gauges that the kernel must count, such as 20,000 open files. Callers share a reading for a twentieth of a second.
final class SystemGauges: Sendable {
    private let read: @Sendable () -> [Metric]
    private let last: Mutex<(began: Instant, gauges: [Metric])?> = Mutex(nil)

    /// - Parameter read: may block.
    init(_ read: @escaping @Sendable () -> [Metric]) { self.read = read }

    func current() async -> [Metric] {
        let now: Instant = SystemClock.now()
        if let last = self.last.withLock({ $0 }), now < last.began + .milliseconds(50) { return last.gauges }
        // This pool never stops, so only a cancelled caller gets nothing. Others must not share that.
        guard let gauges = try? await NIOThreadPool.singleton.runIfActive(self.read) else { return [] }
        self.last.withLock { $0 = (now, gauges) }
        return gauges
    }
}
