import ClusterAPI
import FoundationEssentials
import Logging
import Protocol
import Synchronization
import Units

/// Warns once of something that keeps failing, and again only after it has worked. Elections and restarts end sooner.
public final class LastingFailure: Sendable {
    private struct Episode {
        var began: UInt64
        var isTold: Bool = false
    }

    /// In seconds.
    private static let patience: UInt64 = 30

    private let message: Logger.Message
    private let logger: Logger
    private let now: @Sendable () -> UInt64
    private let episode: Mutex<Episode?> = Mutex(nil)

    /// - Parameter now: a steady clock, in seconds.
    public init(
        _ message: Logger.Message, logger: Logger,
        now: @escaping @Sendable () -> UInt64 = { SystemClock.now().rawValue / 1_000_000_000 }
    ) {
        (self.message, self.logger, self.now) = (message, logger, now)
    }

    /// - Parameter isCertain: true if no passing outage explains it. The warning does not wait then.
    public func note(_ reason: String, isCertain: Bool = false) {
        let now: UInt64 = self.now()
        let isDue: Bool = self.episode.withLock { episode in
            var present: Episode = episode ?? Episode(began: now)
            let isDue: Bool = !present.isTold && (isCertain || now >= present.began + Self.patience)
            present.isTold = present.isTold || isDue
            episode = present
            return isDue
        }
        self.logger.log(level: isDue ? .warning : .debug, self.message, metadata: ["reason": "\(reason)"])
    }

    public func end() { self.episode.withLock { $0 = nil } }

    /// Notes a server's refusal. An outage is none, and neither is the 404 of a server that is not upgraded yet.
    public func note(_ answer: PeerHTTPResponse) {
        guard (400..<429).contains(answer.status), answer.status != 404 else { return self.end() }
        self.note("status \(answer.status): \(String(decoding: answer.body.prefix(200), as: UTF8.self))")
    }
}
