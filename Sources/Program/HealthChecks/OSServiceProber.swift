import Glibc
import NIOCore
import Processes
import Units

/// Asks systemd about a unit.
public struct OSServiceProbe: Probe, Equatable {
    public var unit: String
    /// The command that prints a unit's state. The unit's name is appended.
    public var query = ["systemctl", "is-active", "--"]
    /// This path exists when systemd has started the machine (sd_booted(3)).
    public var marker = "/run/systemd/system"

    public init(unit: String) { self.unit = unit }

    public var mayUseTLS: Bool { false }
    public var defaultTimeout: Nanoseconds { .seconds(30) }

    public func prober(plan: CheckPlan, group: any EventLoopGroup) -> any Prober {
        OSServiceProber(probe: self, plan: plan)
    }
}

/// Asks systemd whether a unit is active. Consul's agent supports this check only on Windows, but its documentation
/// also promises systemd.
struct OSServiceProber: Prober {
    let probe: OSServiceProbe
    let plan: CheckPlan

    func probe() async -> ProbeResult {
        let unit = self.probe.unit
        guard access(self.probe.marker, F_OK) == 0 else {
            let reason = "this machine does not use systemd: \(self.probe.marker) is missing"
            return ProbeResult(status: .critical, output: "OS service \"\(unit)\" can't be checked: \(reason)")
        }
        let outcome: Program.Outcome
        do throws(LaunchFailure) {
            outcome = try await Program(self.probe.query + [unit]).run(self.plan.runLimits)
        } catch {
            return ProbeResult(status: .warning, output: "asking systemd about \"\(unit)\" failed: \(error)")
        }
        // The output is `active`, `inactive`, `failed`, `activating` and so on.
        let state = outcome.output.text.filter { !$0.isNewline }
        switch outcome.ending {
        case .code(0): return ProbeResult(status: .passing, output: "Service \"\(unit)\" is healthy")
        // systemctl(1): exit code 3 means that the unit is not active, 4 that it does not exist.
        case .code(3), .code(4):
            let shown = state.isEmpty ? "not active" : state
            return ProbeResult(status: .critical, output: "OS Service unhealthy: \"\(unit)\" is \(shown)")
        case .code(let code):
            return ProbeResult(
                status: .warning, output: "asking systemd about \"\(unit)\" failed with code \(code): \(state)")
        case .signal(let signal):
            return ProbeResult(status: .warning, output: "asking systemd about \"\(unit)\" ended by signal \(signal)")
        case nil: return ProbeResult(status: .critical, output: ScriptProber.timedOut(self.plan))
        }
    }
}
