import ClusterAPI
import Protocol
import Units

/// The errors of the local agent. The HTTP API converts them to a status and a text.
public enum LocalAgentError: Error, Sendable, Equatable {
    /// 400 with this text.
    case invalid(String)
    /// 403. The writer lacks the right for a row that the request would change.
    case denied(String)
    /// 404 `Unknown service ID "x". Ensure that the service ID is passed, not the service name.`
    case unknownService(String)
    /// 404 `Unknown check ID "x". Ensure that the check ID is passed, not the check name.`
    case unknownCheck(String)
    /// 500 `CheckID "x" does not have associated TTL`
    case notTTL(String)
    /// 404 `ServiceID "x" does not exist`. The request registered a check for this service.
    case serviceOfCheckMissing(String)
    /// 500 `agent: No node found with name 'x'`
    case unknownMember(String)
    /// 429. A limit was reached: of registrations, or of pending updates.
    case overloaded(String)
    /// 500 with this text.
    case failed(String)
}

/// A node as `/v1/agent/members` shows it.
public struct Member: Sendable, Equatable {
    public enum Status: UInt8, Sendable { case none = 0, alive = 1, leaving = 2, left = 3, failed = 4 }
    public var name: String
    public var address: String
    public var port: Int
    /// The tags, in display order.
    public var tags: [(name: String, value: String)]
    public var status: Status

    public init(name: String, address: String, port: Int, tags: [(name: String, value: String)], status: Status) {
        self.name = name
        self.address = address
        self.port = port
        self.tags = tags
        self.status = status
    }

    public static func == (left: Member, right: Member) -> Bool {
        left.name == right.name && left.address == right.address && left.port == right.port
            && left.status == right.status
            && left.tags.elementsEqual(right.tags) { $0.name == $1.name && $0.value == $1.value }
    }
}

/// The contents of `/v1/agent/self`, except for the node's identity.
public struct AgentDescription: Sendable {
    /// Looks like a Consul release (`1.22.1`), because Nomad and others compare it.
    public var version: String
    public var revision: String
    /// RFC 3339.
    public var buildDate: String
    /// Shown as `Config.SessionTTLMin`. Nil if the agent has no minimum of its own.
    public var sessionTTLMinimum: Nanoseconds?
    public var grpcPort: Int
    public var grpcTLSPort: Int
    /// Where proxies reach the agent: `host:port` or `unix://path`.
    public var xdsListeners: [(address: String, usesTLS: Bool)] = []
    public var connectEnabled: Bool
    public var bindAddress: String = ""
    /// The usable `node_id` of the configuration.
    public var chosenID: String?
    /// In upper case.
    public var logLevel: String = ""
    /// Section → name → value. `Stats` shows all of them as text, in this order.
    public var stats: [(section: String, values: [(name: String, value: String)])]
    public var nodeMeta: [String: String]

    public init(
        version: String, revision: String, buildDate: String, sessionTTLMinimum: Nanoseconds? = nil, grpcPort: Int = -1,
        grpcTLSPort: Int = -1, connectEnabled: Bool = false,
        stats: [(section: String, values: [(name: String, value: String)])] = [], nodeMeta: [String: String] = [:]
    ) {
        self.version = version
        self.revision = revision
        self.buildDate = buildDate
        self.sessionTTLMinimum = sessionTTLMinimum
        self.grpcPort = grpcPort
        self.grpcTLSPort = grpcTLSPort
        self.connectEnabled = connectEnabled
        self.stats = stats
        self.nodeMeta = nodeMeta
    }
}

/// One metric of `/v1/agent/metrics`.
public struct Metric: Sendable, Equatable {
    public enum Kind: Sendable { case gauge, counter, sample }
    public var kind: Kind
    public var name: String
    /// For a sample, the number of measurements.
    public var value: Double
    public var times = TimeSamples.Summary()
    /// The labels that distinguish metrics of the same name.
    public var labels: [Label] = []

    public struct Label: Sendable, Equatable {
        public var name: String
        public var value: String

        public init(_ name: String, _ value: String) {
            self.name = name
            self.value = value
        }
    }

    public init(kind: Kind, name: String, value: Double) {
        self.kind = kind
        self.name = name
        self.value = value
    }

    public static func gauge(_ name: String, _ value: some BinaryInteger) -> Metric {
        Metric(kind: .gauge, name: name, value: Double(value))
    }

    public static func counter(_ name: String, _ value: some BinaryInteger) -> Metric {
        Metric(kind: .counter, name: name, value: Double(value))
    }

    public init(name: String, _ times: TimeSamples.Summary, labels: [Label] = []) {
        self.init(kind: .sample, name: name, value: Double(times.count))
        self.times = times
        self.labels = labels
    }
}

/// What the HTTP API's `/v1/agent/*` routes need from this machine's agent. No call is forwarded, and all of them work without
/// a leader. Writes return once they are durable in the agent's local state. The agent then updates the catalog.
public protocol LocalAgentAPI: Sendable {
    func state() async -> LocalState
    /// Nil if checks never go through sidecars.
    var exposedChecks: ExposedChecks? { get }
    /// Returns once the generation differs from `generation`, or when the time is over. Returns at once if it already
    /// differs. Cancelling the task ends the wait.
    func waitForChange(after generation: UInt64, timeout: Nanoseconds) async

    /// Definitions must have passed `validate()`.
    /// - Parameter writer: must have the right for every row that changes. Nil if nobody asks for rights.
    func request(_ request: AgentRequest, by writer: LocalWriter?) async throws(LocalAgentError)
    /// A report for a TTL check. `status` is `passing`, `warning` or `critical`. Restarts the TTL.
    func updateCheck(_ id: String, status: String, output: String) async throws(LocalAgentError)

    /// `wide`: members of the WAN pool (`?wan`), which are this datacenter's servers.
    func members(wide: Bool) async -> [Member]
    /// How this machine's services get into the catalog.
    func registrations() async -> [LocalRegistration]
    func description() async -> AgentDescription
    func metrics() async -> [Metric]

    func join(_ address: String) async throws(LocalAgentError)
    /// Starts a graceful leave. Returns once it has begun.
    func leave() async throws(LocalAgentError)
    func forceLeave(_ name: String, prune: Bool) async throws(LocalAgentError)
    func reload() async throws(LocalAgentError) -> ReloadOutcome
}

/// What a successful reload has not applied.
public struct ReloadOutcome: Sendable {
    /// The changed keys that need a restart.
    public var needsRestart: [String]
    /// The warnings that the configuration before it did not have.
    public var warnings: [String]

    public init(needsRestart: [String] = [], warnings: [String] = []) {
        (self.needsRestart, self.warnings) = (needsRestart, warnings)
    }
}
