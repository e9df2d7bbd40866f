/// Derives a check's status from its individual results (see the thresholds in Consul's health check definitions).
///
/// Passing and warning count as successes, critical as a failure. Each success resets the failure counter, and each
/// failure resets the success counter. The status changes after `successBeforePassing` successes in a row, or to
/// critical after `failuresBeforeCritical` failures in a row. `failuresBeforeWarning` failures give a warning. Both
/// counters start at their thresholds, so the first result counts immediately.
public struct CheckStatusMachine: Sendable, Equatable {
    private let successBeforePassing: UInt32
    private let failuresBeforeWarning: UInt32
    private let failuresBeforeCritical: UInt32
    private var successes: UInt32
    private var failures: UInt32

    /// A `failuresBeforeWarning` of 0 means the same value as `failuresBeforeCritical`.
    public init(successBeforePassing: UInt32, failuresBeforeWarning: UInt32, failuresBeforeCritical: UInt32) {
        self.successBeforePassing = successBeforePassing
        self.failuresBeforeWarning = failuresBeforeWarning == 0 ? failuresBeforeCritical : failuresBeforeWarning
        self.failuresBeforeCritical = failuresBeforeCritical
        self.successes = successBeforePassing
        self.failures = failuresBeforeCritical
    }

    /// The new status after `result`; nil when the previous status and its output stay.
    public mutating func record(_ result: HealthStatus) -> HealthStatus? {
        switch result {
        case .passing, .warning:
            self.failures = 0
            self.successes = CheckStatusMachine.next(self.successes)
            return self.successes >= self.successBeforePassing ? result : nil
        case .critical:
            self.successes = 0
            self.failures = CheckStatusMachine.next(self.failures)
            if self.failures >= self.failuresBeforeCritical { return .critical }
            if self.failures >= self.failuresBeforeWarning { return .warning }
            return nil
        }
    }

    private static func next(_ count: UInt32) -> UInt32 { count == .max ? .max : count + 1 }
}
