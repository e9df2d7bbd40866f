import KubeClient
import Logging

/// Tells when a replica can reach the catalog, and when it has lost it. It warns of each reason of a failure.
public struct CatalogContact: Sendable {
    private let interval: Duration
    private let patience: Duration
    private let logger: Logger
    private let probe: @Sendable () async throws -> Void

    /// - Parameter patience: a shorter outage, such as an election, is no loss.
    public init(
        interval: Duration = .seconds(1), patience: Duration = .seconds(5), logger: Logger,
        probe: @escaping @Sendable () async throws -> Void
    ) {
        self.interval = interval
        self.patience = patience
        self.logger = logger
        self.probe = probe
    }

    /// Also returns if the task is cancelled.
    public func wait(untilReachable wanted: Bool) async {
        var outage = Outage("reaching the catalog", logger: self.logger)
        var failingSince: ContinuousClock.Instant?
        while !Task.isCancelled {
            let since: ContinuousClock.Instant = failingSince ?? ContinuousClock.now
            do {
                try await self.probe()
                outage.end()
                if wanted { return }
                failingSince = nil
            } catch {
                outage.note(error)
                if !wanted, since.duration(to: ContinuousClock.now) >= self.patience { return }
                failingSince = since
            }
            try? await Task.sleep(for: self.interval)
        }
    }
}
