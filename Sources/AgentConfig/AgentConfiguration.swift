import APIModel
import Audit
import Certificates
import ClusterAPI
import HTTPAPI
import LocalAgent
import MeshPolicy
import NIOCore
import Registry
import Units

/// All settings of an agent, from flags, files and defaults. `AgentConfiguration.load` creates and validates them, so
/// `complaint` is nil for every loaded value.
///
/// Keys and flags have Consul's names if they have the same meaning. Our own include `join_token`, `join_token_file`
/// and `raft`.
public struct AgentConfiguration: Sendable, Equatable {
    /// True for a server, which takes part in consensus. False for a client agent.
    public var server = false
    /// `-dev`: a single server without access control. It listens only on loopback, and its state is deleted when the
    /// process ends.
    public var development = false
    /// The number of servers that form the new cluster together. 0 on client agents, and on servers that join an
    /// existing cluster.
    public var bootstrapExpect = 0
    /// An absolute path. Empty only with `development`: the agent then creates a temporary directory.
    public var dataDirectory = ""
    public var nodeName = ""
    public var nodeMeta: [String: String] = [:]
    /// These are added to the tagged addresses that follow from the advertised address.
    public var taggedAddresses: [String: String] = [:]
    public var datacenter = "dc1"
    /// The locality of services that specify none.
    public var locality: Locality?
    /// The domain of DNS names, without the trailing dot.
    public var domain = "consul"
    /// A second domain for DNS names. Empty when there is none.
    public var alternativeDomain = ""

    /// The IP address on which the server RPC listens.
    public var bindAddress = "0.0.0.0"
    /// The IP addresses on which HTTP, DNS and gRPC listen, unless `addresses` overrides them.
    public var clientAddresses = ["127.0.0.1"]
    public var addresses = Addresses()
    /// The IP address that other nodes use to reach this node. Never `0.0.0.0` or `::`.
    public var advertiseAddress = ""
    public var ports = Ports()

    /// The servers to join, as written by the user: `host`, `host:port` or `[v6]:port`.
    public var retryJoin: [String] = []
    public var joinToken: String?
    /// Read at the start. The content is never logged.
    public var joinTokenFile: String?
    /// The number of intervals without any server after which a starting node gives up. 0 for no limit.
    public var retryMax = 0
    public var retryInterval: Nanoseconds = .seconds(30)

    public var logLevel: LogLevel = .info
    public var logJSON = false
    public var logFile = LogFileSettings()
    public var pidFile: String?
    /// True to leave the cluster on SIGTERM, instead of only stopping. The default is true for client agents and false
    /// for servers.
    public var leaveOnTerminate = true
    /// True to only stop on SIGINT, without leaving the cluster. The default is true for servers and false for client agents.
    public var skipLeaveOnInterrupt = false

    public var raft = RaftTuning()
    /// The initial settings for a new cluster.
    public var autopilot = AutopilotSettings()
    public var performance = Performance()
    public var limits = Limits()
    public var dns = DNSSettings()
    public var http = HTTPSettings()
    /// Not nil if `ports.https` is set.
    public var https: TLSListenerSettings?
    /// Not nil if `ports.grpc_tls` is set.
    public var xdsTLS: TLSListenerSettings?
    /// Nil if the web interface is off.
    public var webUI: WebUISettings?
    /// Nil without an audit file.
    public var audit: AuditSettings?
    /// `ui_config.metrics_proxy`. Nil without a `base_url`.
    public var metricsProxy: MetricsProxy?
    public var unixSockets = UnixSocketPermissions()
    public var checks = CheckSettings()

    /// False when this node does not take part in the network coordinates.
    public var hasCoordinates = true

    public var access = AccessSettings()
    /// The tokens that this node uses itself. They are never logged.
    public var accessTokens = AccessTokens()
    /// The secret of the first management token, or "".
    public var initialManagementToken = ""
    /// True to store tokens that were set over the API.
    public var keepsTokens = false

    /// The action for connections in the mesh that match no intention.
    public var intentionFallback = Intention.Action.deny
    /// The initial settings of the mesh's CA. Later changes go through the API.
    public var meshAuthority = MeshAuthoritySettings()
    public var meshMaterial = MeshAuthorityMaterial()
    /// The first part of the trust domain. Nil to use the cluster's id.
    public var meshClusterID: String?
    /// The range from which sidecars without a port get one.
    public var sidecarPorts: ClosedRange<UInt32>? = 21_000...21_255
    /// The config entries that a server creates at its start, unless an entry with the same kind and name exists.
    public var configEntries: [ConfigEntry] = []

    /// The minimum TTL for sessions.
    public var sessionTTLMin: Nanoseconds = .seconds(10)
    public var reconnectTimeout: Nanoseconds = .seconds(72 * 3600)
    public var journalRetention: Nanoseconds = .seconds(24 * 3600)
    public var defaultQueryTime: Nanoseconds = .seconds(300)
    public var maxQueryTime: Nanoseconds = .seconds(600)

    /// The `service` and `services` definitions of all files in the order read. All have passed `validate()`, and their
    /// ids are unique.
    public var serviceDefinitions: [ServiceDefinition] = []
    /// The `check` and `checks` definitions, with the same guarantees.
    public var checkDefinitions: [CheckDefinition] = []
    public var watches: [WatchDefinition] = []

    /// Settings that were accepted but have no effect, to be logged at the start: `FILE:3:1: gossip_lan has no effect: …`.
    public var warnings: [String] = []
    /// The keys as the user wrote them, merged from files and flags.
    var written: ConfigurationValue = .object([:])

    public init() {}

    public enum LogLevel: String, Sendable, CaseIterable {
        case trace = "TRACE"
        case debug = "DEBUG"
        case info = "INFO"
        case warn = "WARN"
        case error = "ERROR"
    }

    /// Nil for a port that is turned off (`-1`).
    public struct Ports: Sendable, Equatable {
        public var http: Int? = 8500
        public var https: Int?
        public var dns: Int? = 8600
        public var grpc: Int?
        public var grpcTLS: Int?
        public var server = 8300
        public init() {}
    }

    /// The listen addresses of each protocol. Empty to use `clientAddresses`.
    public struct Addresses: Sendable, Equatable {
        public var http: [String] = []
        public var https: [String] = []
        public var dns: [String] = []
        public var grpc: [String] = []
        public var grpcTLS: [String] = []
        public init() {}
    }

    /// The timings of consensus. These keys are our own. `performance.raft_multiplier` scales those that `raft` does not set.
    public struct RaftTuning: Sendable, Equatable {
        public var heartbeatInterval: Nanoseconds = .milliseconds(100)
        public var electionTimeoutMin: Nanoseconds = .milliseconds(1000)
        public var electionTimeoutMax: Nanoseconds = .milliseconds(2000)
        /// A leader whose disk does not answer for this time steps down.
        public var storageStallMax: Nanoseconds = .milliseconds(1500)
        /// A snapshot is created when this many entries were applied since the last one.
        public var snapshotThreshold = 65_536
        /// The number of entries that are kept before a snapshot, for followers that are slightly behind.
        public var trailingLogs = 10_240
        public init() {}
    }

    public struct Performance: Sendable, Equatable {
        /// How long a stopping agent waits for active requests.
        public var leaveDrainTime: Nanoseconds = .seconds(5)
        /// The number of threads that serve connections. One processor is left for the replica and the log. With one thread
        /// more, each wake-up would handle fewer requests, which makes each write more expensive (see `docs/reference/benchmarks.md`).
        public var eventLoops = max(1, System.coreCount - 1)
        public init() {}
    }

    public struct Limits: Sendable, Equatable {
        public var rpcHandshakeTimeout: Nanoseconds = .seconds(5)
        public var kvMaxValueSize: ByteCount = .kibibytes(512)
        public var txnMaxRequestLength: ByteCount = .kibibytes(512)
        /// The maximum number of connections from one address. 0 for no limit.
        public var httpMaxConnectionsPerClient = 0
        public init() {}
    }

    public struct DNSSettings: Sendable, Equatable {
        public var allowStale = true
        public var maxStale: Nanoseconds = .seconds(87_600 * 3600)
        public var enableTruncate = false
        public var disableCompression = false
        /// `address` or `address:port`.
        public var recursors: [String] = []
        public var recursorTimeout: Nanoseconds = .seconds(2)
        /// `sequential` or `random`.
        public var recursorStrategy = "sequential"
        public var nodeTTL: Nanoseconds = .zero
        /// By service name. `*` and `prefix*` match several services; the longest match wins.
        public var serviceTTL: [String: Nanoseconds] = [:]
        public var onlyPassing = false
        public var udpAnswerLimit = 3
        /// 0 for no limit.
        public var aRecordLimit = 0
        public var nodeMetaTXT = true
        public var soa = SOA()
        public struct SOA: Sendable, Equatable {
            /// All values are in seconds.
            public var refresh = 3600
            public var retry = 600
            public var expire = 86_400
            public var minTTL = 0
            public init() {}
        }
        public init() {}
    }

    public struct MetricsProxy: Sendable, Equatable {
        /// Without a slash at the end.
        public var baseURL: String
        /// The paths below `baseURL` that the web interface may ask.
        public var paths: [String]
        public var headers: [String: String]
    }

    public struct HTTPSettings: Sendable, Equatable {
        /// Requests to these path prefixes get 403.
        public var blockEndpoints: [String] = []
        /// With the name of this machine.
        public var allowedHosts: [String] = []
        /// True to accept paths with non-printable characters.
        public var allowsUnprintablePaths = false
        public var responseHeaders: [String: String] = [:]
        /// The address ranges that may write. Empty to allow all.
        public var allowWriteFrom: [String] = []
        public init() {}
    }

    public struct CheckSettings: Sendable, Equatable {
        /// True to allow script checks that are registered over the HTTP API.
        public var enableScripts = false
        /// True to allow script checks in configuration files.
        public var enableLocalScripts = false
        /// The minimum time between two updates to the catalog if only the check's output has changed.
        public var updateInterval: Nanoseconds = .seconds(300)
        public var catalogWait: Nanoseconds = .seconds(5)
        public var outputMaxSize: ByteCount = ByteCount(4096)
        public var discardsOutput = false
        /// Not nil with `enable_agent_tls_for_checks`.
        public var tls: CheckTLSFiles?
        public init() {}
    }
}

extension AgentConfiguration {
    public var httpAddresses: [String] { self.addresses.http.isEmpty ? self.clientAddresses : self.addresses.http }
    public var httpsAddresses: [String] { self.addresses.https.isEmpty ? self.clientAddresses : self.addresses.https }
    public var dnsAddresses: [String] { self.addresses.dns.isEmpty ? self.clientAddresses : self.addresses.dns }
    public var grpcAddresses: [String] { self.addresses.grpc.isEmpty ? self.clientAddresses : self.addresses.grpc }
    public var grpcTLSAddresses: [String] {
        self.addresses.grpcTLS.isEmpty ? self.clientAddresses : self.addresses.grpcTLS
    }

    /// The key that encrypts secrets in the log and in snapshots. The agent creates it at its first start, with mode 0600.
    public var clusterKeyFile: String { self.dataDirectory + "/cluster.key" }

    /// How long a starting node looks for servers. Nil for no limit.
    package var joinTime: Nanoseconds? {
        if self.retryMax <= 0 { return nil }
        let (time, overflow) = self.retryInterval.rawValue.multipliedReportingOverflow(by: UInt64(self.retryMax))
        return overflow ? nil : Nanoseconds(time)
    }

    /// `retryJoin` as pairs of host and port. The default is the server port.
    public var joinAddresses: [(host: String, port: Int)] {
        self.retryJoin.compactMap { HostAndPort.parse($0, defaultPort: self.ports.server) }
    }
}
