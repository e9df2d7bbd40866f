import NIOCore
import Processes
import Units

/// Runs a program. Exit code 0 means passing, 1 means warning, and any other code means critical.
public struct ScriptProbe: Probe, Equatable {
    /// The program and its arguments; not empty. The program is searched in `PATH` unless it contains a slash.
    public var arguments: [String]

    public init(arguments: [String]) { self.arguments = arguments }

    public var mayUseTLS: Bool { false }
    public var defaultTimeout: Nanoseconds { .seconds(30) }

    public func prober(plan: CheckPlan, group: any EventLoopGroup) -> any Prober {
        ScriptProber(probe: self, plan: plan)
    }
}

/// Runs a program. Its exit code determines the result.
struct ScriptProber: Prober {
    let probe: ScriptProbe
    let plan: CheckPlan

    func probe() async -> ProbeResult {
        let outcome: Program.Outcome
        do throws(LaunchFailure) {
            outcome = try await Program(self.probe.arguments).run(self.plan.runLimits)
        } catch {
            return ProbeResult(status: .critical, output: error.description)
        }
        switch outcome.ending {
        case .code(let code): return ProbeResult(status: HealthStatus(exitCode: code), output: outcome.output.noted)
        case .signal: return ProbeResult(status: .critical, output: outcome.output.noted)
        case nil:
            var text = ScriptProber.timedOut(self.plan)
            if outcome.output.total > 0 { text += "\n\n" + outcome.output.noted }
            return ProbeResult(status: .critical, output: text)
        }
    }

    static func timedOut(_ plan: CheckPlan) -> String { "Timed out (\(GoDuration.format(plan.timeout))) running check" }
}

extension CheckPlan {
    /// What a check has started must have closed its output, too: until then it may say more.
    var runLimits: RunLimits { RunLimits(timeout: self.timeout, waitsForOutput: true, outputMax: self.outputLimit) }
}

extension HealthStatus {
    /// Uses the exit codes of Nagios plugins.
    init(exitCode: Int32) {
        switch exitCode {
        case 0: self = .passing
        case 1: self = .warning
        default: self = .critical
        }
    }
}
