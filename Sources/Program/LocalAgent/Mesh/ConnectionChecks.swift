import ClusterAPI
import Logging
import Protocol
import Units

/// Reports for the checks of gateways that the agent can't connect to. Such a check passes while the gateway's Envoy has its
/// xDS stream to this agent. It is an ordinary TTL check with the name `ConnectionChecks.name`.
public struct ConnectionChecks: Sendable {
    public static let name = "Envoy is connected to its agent"
    /// The name of the filter with which the agent fails the `/ready` of a gateway in maintenance.
    public static let readinessFilter: String = "readiness"
    /// The TTL of such a check.
    public static let lifetime = Nanoseconds.seconds(60)

    public struct Report: Sendable, Equatable {
        public var check: String
        public var isConnected: Bool

        public init(check: String, isConnected: Bool) {
            self.check = check
            self.isConnected = isConnected
        }
    }

    /// An Envoy connects again within 2 s, for example after a restart of the agent.
    private static let grace = Nanoseconds.seconds(5)
    /// An unchanged status is reported again after a third of the TTL.
    private static let repetition = Nanoseconds.seconds(20)

    private struct Known {
        var lastConnected: Instant
        var lastReport: Instant?
    }

    /// The known checks, by their ids.
    private var known: [String: Known] = [:]

    public init() {}

    /// The reports that are due.
    /// - Parameter connected: the ids of the proxies that have a stream.
    public mutating func reports(for checks: [LogCheck], connected: Set<String>, at now: Instant) -> [Report] {
        var reports: [Report] = []
        var current: [String: Known] = [:]
        for check in checks {
            var known = self.known[check.id] ?? Known(lastConnected: now)
            defer { current[check.id] = known }
            let isConnected = connected.contains(check.serviceID)
            if isConnected { known.lastConnected = now }
            guard isConnected || now.since(known.lastConnected) >= Self.grace else { continue }
            let isFresh = known.lastReport.map { now.since($0) < Self.repetition } ?? false
            if isFresh, (check.status == "passing") == isConnected { continue }
            known.lastReport = now
            reports.append(Report(check: check.id, isConnected: isConnected))
        }
        self.known = current
        return reports
    }

    /// Runs until it is cancelled. Without such checks it wakes only when the agent's registrations change.
    /// - Parameter connected: the ids of the proxies that have a stream.
    public static func run(_ agent: some LocalAgentAPI, logger: Logger, connected: @Sendable () -> Set<String>) async {
        var all = ConnectionChecks()
        while !Task.isCancelled {
            let state = await agent.state()
            let checks = state.checks.filter { $0.type == "ttl" && $0.name == self.name && !$0.serviceID.isEmpty }
            let ids = checks.isEmpty ? [] : connected()
            for report in all.reports(for: checks, connected: ids, at: SystemClock.now()) {
                await self.send(report, to: agent, logger)
            }
            if checks.isEmpty { await agent.waitForChange(after: state.generation, timeout: .seconds(3600)) }
            do { try await Task.sleep(for: .seconds(1)) } catch { return }
        }
    }

    private static func send(_ report: Report, to agent: some LocalAgentAPI, _ logger: Logger) async {
        let output =
            report.isConnected
            ? "Envoy gets its configuration from this agent"
            : "No Envoy is connected to this agent for the gateway. Start it, or read its log"
        do throws(LocalAgentError) {
            try await agent.updateCheck(
                report.check, status: report.isConnected ? "passing" : "critical", output: output)
        } catch .unknownCheck {
            // The gateway was deregistered a moment ago.
        } catch {
            if Task.isCancelled { return }
            logger.warning(
                "the status of a gateway has not reached the catalog",
                metadata: ["check": "\(report.check)", "reason": "\(error)"])
        }
    }
}
