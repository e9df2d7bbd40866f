import Units

/// The status of a check, ordered from best to worst.
public enum HealthStatus: String, Sendable, Hashable, CaseIterable, Comparable {
    case passing
    case warning
    case critical

    private var severity: Int {
        switch self {
        case .passing: 0
        case .warning: 1
        case .critical: 2
        }
    }

    public static func < (left: HealthStatus, right: HealthStatus) -> Bool { left.severity < right.severity }

    /// The worst status; passing when there is none.
    public static func aggregate(_ statuses: some Sequence<HealthStatus>) -> HealthStatus {
        statuses.max() ?? .passing
    }
}

/// The definition of one check, ready to run.
public struct CheckPlan: Sendable {
    public enum Kind: Sendable {
        case probe(any Probe)
        /// Becomes critical if the application does not report within `remaining`. The report then includes `lastOutput`.
        case ttl(remaining: Nanoseconds, lastOutput: String)

        public var mayUseTLS: Bool { if case .probe(let probe) = self { probe.mayUseTLS } else { false } }

        var defaultTimeout: Nanoseconds {
            if case .probe(let probe) = self { probe.defaultTimeout } else { CheckPlan.defaultTimeout }
        }
    }

    public var id: String
    public var kind: Kind
    /// The time between the end of a probe and the start of the next one; not used for TTL checks.
    public var interval: Nanoseconds
    /// The time limit for one probe.
    public var timeout: Nanoseconds
    /// How many bytes of a response's body or a program's output are kept: the last ones.
    public var outputLimit: Int
    public var successBeforePassing: UInt32
    public var failuresBeforeWarning: UInt32
    public var failuresBeforeCritical: UInt32

    public static let defaultOutputLimit = 4096
    static let defaultTimeout = Nanoseconds.seconds(10)

    /// - Parameter timeout: zero selects the default for this kind of check.
    public init(
        id: String, kind: Kind, interval: Nanoseconds = .seconds(10), timeout: Nanoseconds = .zero,
        outputLimit: Int = CheckPlan.defaultOutputLimit, successBeforePassing: UInt32 = 0,
        failuresBeforeWarning: UInt32 = 0, failuresBeforeCritical: UInt32 = 0
    ) {
        self.id = id
        self.kind = kind
        self.interval = interval
        self.timeout = timeout > .zero ? timeout : kind.defaultTimeout
        self.outputLimit = max(0, outputLimit)
        self.successBeforePassing = successBeforePassing
        self.failuresBeforeWarning = failuresBeforeWarning
        self.failuresBeforeCritical = failuresBeforeCritical
    }
}

/// A result of a check. `run` is the number that the owner gave the runner. It lets the owner recognise late reports of
/// earlier runners.
public struct CheckReport: Sendable, Equatable {
    public var id: String
    public var run: UInt64
    public var status: HealthStatus
    public var output: String

    public init(id: String, run: UInt64, status: HealthStatus, output: String) {
        self.id = id
        self.run = run
        self.status = status
        self.output = output
    }
}
