import ClusterAPI
import Logging
import Protocol
import Registry
import Synchronization
import Units

/// Records since when checks have been critical, for services with a time limit for that. A new leader starts again
/// from zero, so a service may be removed late, but never early.
public struct OverdueServices {
    private var since: [String: Instant] = [:]
    private var lookedAt = Instant.start
    /// This is called once a second. After a longer pause, the process was suspended and may have missed that a check passed.
    private static let longestPause = Nanoseconds.seconds(5)

    private let minimum: Nanoseconds

    /// - Parameter minimum: a shorter limit is raised to this.
    public init(minimum: Nanoseconds) { self.minimum = minimum }

    /// - Returns: the checks whose time limit is over.
    public mutating func look(_ registry: Registry, at now: Instant) -> [HealthCheck] {
        if now.since(self.lookedAt) > Self.longestPause { self.forget() }
        self.lookedAt = now
        var seen: [String: Instant] = [:]
        var overdue: [HealthCheck] = []
        for (check, limit) in registry.checksWithALimit() {
            let key = "\(check.node)\u{0}\(check.id)"
            let since = self.since[key] ?? now
            seen[key] = since
            if now.since(since) >= max(limit, self.minimum) { overdue.append(check) }
        }
        self.since = seen
        return overdue
    }

    mutating func forget() { self.since = [:] }
}

extension Server {
    /// Removes services that have been critical for too long and that no agent manages. Runs until cancelled.
    func removeOverdueServices() async {
        var watch = OverdueServices(minimum: self.settings.minimumDeregisterAfter)
        while !Task.isCancelled {
            do { try await EverySecond.shared.next() } catch { return }
            guard self.isLeader else {
                watch.forget()
                continue
            }
            let registry = self.loop.published.withLock { $0.registry }
            for check in watch.look(registry, at: SystemClock.now()) { await self.removeService(of: check) }
        }
    }

    /// Does nothing if the check has changed since.
    private func removeService(of check: HealthCheck) async {
        var unchanged = LogTxnOp()
        unchanged.check.verb = .rowDeleteCas
        unchanged.check.check = check.message
        unchanged.check.index = check.modifyIndex
        var removal = LogTxnOp()
        removal.service.verb = .rowDelete
        removal.service.node = check.node
        removal.service.service.id = check.serviceID
        var command = LogCommand()
        command.txn.ops = [unchanged, removal]
        let result = try? await self.propose(command, identity: self.identity.nodeName, timeout: .seconds(5))
        // Failed removals are repeated after one second.
        guard case .txn(let done)? = result?.kind, done.errors.isEmpty else { return }
        self.logger.info(
            "deregistered a service that was critical for too long",
            metadata: ["node": "\(check.node)", "service": "\(check.serviceID)", "check": "\(check.id)"])
    }
}
