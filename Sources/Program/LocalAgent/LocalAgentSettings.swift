import APIModel
import ClusterAPI
import HealthChecks
import Registry
import Units

/// The settings of the local agent. `LocalAgent` adjusts values that are out of range.
public struct LocalAgentSettings: Sendable {
    /// True when this agent has just taken the place of another one. The checks of the configuration then begin with their
    /// statuses in the catalog, so that healthy services stay in DNS.
    public var inheritsStatuses: Bool = false
    public var nodeName: String
    /// A UUID of 36 characters.
    public var nodeUUID: String
    public var datacenter: String
    /// The address where other machines reach this node. It is the node's address in the catalog.
    public var address: String
    public var taggedAddresses: [String: String]
    /// All of the node's metadata in the catalog, including the keys that Consul itself writes (`consul-version`,
    /// `consul-network-segment`). The agent overwrites the catalog if that differs.
    public var nodeMeta: [String: String]

    /// The locality of services without a locality of their own.
    public var locality: Locality?

    /// The time between full syncs, plus a random time of up to the same length (see Consul's documentation,
    /// "Anti-entropy enforcement").
    public var syncInterval = Nanoseconds.seconds(60)
    /// The pause after a failed full sync, plus a random time of up to the same length.
    public var failedSyncInterval = Nanoseconds.seconds(15)
    /// The first pause after a failed partial sync. It doubles up to `retryMaximum`.
    public var retryMinimum = Nanoseconds.milliseconds(250)
    public var retryMaximum = Nanoseconds.seconds(15)
    /// The pause between attempts while another node has this node's name. After `confirmationLimit`, the pause is the
    /// same as after a refusal.
    public var nameInterval = Nanoseconds.seconds(1)
    /// After a start, a write of this agent's previous process may still reach the catalog for this time. A server tries
    /// for ten seconds.
    public var lateWriteLimit = Nanoseconds.seconds(15)
    /// The maximum duration of one write to the catalog.
    public var proposeTimeout = Nanoseconds.seconds(20)
    /// A call that changes something returns when the catalog has the change. If no server answers, the call returns
    /// after this time, counted from the first failed attempt. Zero means that calls never wait for the catalog.
    public var catalogWait = Nanoseconds.seconds(5)
    /// Later calls during such an outage wait only for this time. They do wait a little, because the servers may just
    /// have returned.
    public var outageWait = Nanoseconds.milliseconds(250)
    /// The maximum wait while the servers do answer.
    public var confirmationLimit = Nanoseconds.seconds(15)
    /// If an output changed without a change of status, and the servers don't accept it otherwise, it is written into
    /// the catalog's row after this time, plus up to half of it. Zero means that each output is written at once, and
    /// none is sent separately.
    public var checkUpdateInterval = Nanoseconds.seconds(300)
    /// True to write it then even if the servers have it in memory. Only that wakes blocking queries and views.
    public var logsOutputs: Bool = false
    /// The time between reports of such outputs.
    public var outputInterval = Nanoseconds.seconds(1)
    /// The time between searches for services that have been critical for too long.
    public var reapInterval = Nanoseconds.seconds(1)
    /// Lower `DeregisterCriticalServiceAfter` values are raised to this.
    public var minimumDeregisterAfter = Nanoseconds.seconds(60)
    /// Lower check intervals are raised to this.
    public var minimumCheckInterval = Nanoseconds.seconds(1)
    /// How many bytes of a check's output are kept.
    public var checkOutputLimit = 4096
    /// True if no output is kept at all.
    public var discardsCheckOutput = false
    /// Allows checks that run a program and are registered over the API. Then everyone who can reach the API can run
    /// any program as this process's user.
    public var allowsScripts = false
    /// Allows checks that run a program and are defined in configuration files.
    public var allowsLocalScripts = false
    /// The roots that TLS checks trust, and the certificate that they present. Nil means the machine's roots and no
    /// certificate.
    public var probeCredentials: ProbeCredentials?
    /// The Docker engine for container checks: `unix:///path` or `tcp://host:port`.
    public var dockerEngine = DockerProbe.defaultEngine
    /// The minimum time between two catalog queries for an alias of another node.
    public var aliasPause = Nanoseconds.milliseconds(200)
    /// The ports for sidecars that don't specify one, lowest first. Nil means that each sidecar must specify one.
    public var sidecarPorts: ClosedRange<UInt32>? = 21_000...21_255
    /// The ports at which sidecars expose checks.
    public var exposedPorts: Range<Int> = ExposedChecks.usualPorts

    public var maximumServices = 4096
    public var maximumChecks = 8192
    /// The maximum number of registrations and reports that wait for the disk. Further ones are refused.
    public var maximumPendingWrites = 1024
    /// The maximum number of simultaneous callers of `waitForChange`. Further callers get an answer after one second,
    /// even without a change.
    public var maximumWaiters = 4096
    /// The maximum number of commands in one write to the catalog.
    public var maximumSyncBatch = 64
    /// The maximum size of one write to the catalog, unless a single command is larger.
    public var maximumSyncBytes = ByteCount.mebibytes(1)

    /// The seed for the random delays of checks and syncs.
    public var seed: UInt64
    /// Nanoseconds since 1970. After a restart, only the wall clock can tell whether a TTL has expired.
    public var wallClock: @Sendable () -> UInt64

    /// The agent's tokens, for services without one.
    public var slots = AccessTokenSlots()

    public init(
        nodeName: String, nodeUUID: String, datacenter: String, address: String,
        taggedAddresses: [String: String] = [:],
        nodeMeta: [String: String] = [:], seed: UInt64, wallClock: @escaping @Sendable () -> UInt64
    ) {
        self.nodeName = nodeName
        self.nodeUUID = nodeUUID
        self.datacenter = datacenter
        self.address = address
        self.taggedAddresses = taggedAddresses
        self.nodeMeta = nodeMeta
        self.seed = seed
        self.wallClock = wallClock
    }

    func inRange() -> LocalAgentSettings {
        var settings = self
        settings.retryMinimum = max(settings.retryMinimum, .milliseconds(1))
        settings.retryMaximum = max(settings.retryMaximum, settings.retryMinimum)
        settings.reapInterval = max(settings.reapInterval, .milliseconds(10))
        settings.syncInterval = max(settings.syncInterval, .milliseconds(10))
        settings.outputInterval = max(settings.outputInterval, .milliseconds(5))
        settings.failedSyncInterval = max(settings.failedSyncInterval, .milliseconds(10))
        settings.minimumCheckInterval = max(settings.minimumCheckInterval, .milliseconds(1))
        settings.confirmationLimit = max(settings.confirmationLimit, settings.catalogWait)
        settings.checkOutputLimit = max(0, min(settings.checkOutputLimit, 65_536))
        settings.maximumSyncBatch = max(1, min(settings.maximumSyncBatch, 256))
        settings.maximumServices = max(1, settings.maximumServices)
        settings.maximumChecks = max(1, settings.maximumChecks)
        settings.maximumPendingWrites = max(1, settings.maximumPendingWrites)
        return settings
    }
}
