import APIModel
import Audit
import AutoConfig
import Backups
import Certificates
import ClusterAPI
import DNSServer
import HTTPAPI
import LocalAgent
import MeshPolicy
import NIOCore
import Registry
import Replica
import ServerDiscovery
import Sockets
import Statsd
import Units
import VaultCA

/// All settings of an agent, from flags, files and defaults. `AgentConfiguration.load` creates and validates them, so
/// `problems` is empty for every loaded value.
///
/// Keys and flags have Consul's names if they have the same meaning. Our own include `join_token`, `join_token_file`
/// and `raft`.
public struct AgentConfiguration: Sendable {
    /// True for a server, which takes part in consensus. False for a client agent.
    public var server = false
    /// `-dev`: a single server without access control. Its RPC port is on loopback, and its state is deleted when the
    /// process ends.
    public var development = false
    /// The number of servers that form the new cluster together. 0 on client agents, and on servers that join an
    /// existing cluster.
    public var bootstrapExpect = 0
    /// An absolute path. Empty only with `development`: the agent then creates a temporary directory.
    public var dataDirectory = ""
    public var nodeName = ""
    /// `node_id` as it is written.
    public var nodeID: String = ""
    /// Nil if `node_id` is empty or unusable.
    public var chosenID: String? {
        NodeID.isForeign(uuid: self.nodeID.asciiLowercased) ? self.nodeID.asciiLowercased : nil
    }
    public var nodeMeta: [String: String] = [:]
    /// These are added to the tagged addresses that follow from the advertised address.
    public var taggedAddresses: [String: String] = [:]
    /// `advertise_addr_wan` and its relatives, by their tags.
    public var wanAddresses: [String: String] = [:]
    public var datacenter = "dc1"
    public var isDrill: Bool = false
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

    /// The servers to join, as written by the user: `host`, `host:port`, `[v6]:port`, or a `JoinItem`, which can contain secrets.
    public var retryJoin: [String] = []
    public var joinToken: Secret?
    /// Read at the start. The content is never logged.
    public var joinTokenFile: String?
    /// The files of a client agent that joins with a JWT. Nil for other agents.
    public var introduction: JoinJWTFiles?
    /// The rules of a server that admits agents with a JWT. Nil for other agents.
    public var admission: AdmissionRules?
    /// More names for the node's certificate.
    public var extraNames = ServedNames.none
    /// `auto_encrypt.allow_tls`
    public var signsListeners: Bool = false
    /// `auto_encrypt.use_mesh_ca`
    public var usesMeshCA: Bool = false
    /// The number of intervals without any server after which a starting node gives up. 0 for no limit.
    public var retryMax = 0
    public var retryInterval: Nanoseconds = .seconds(30)
    /// How long this client agent may be silent before the servers remove its node. Zero leaves that to them.
    public var advertisedReconnectTimeout: Nanoseconds = .zero
    public var kubernetes: Kubernetes = .init()

    public var logLevel: LogLevel = .info
    public var logJSON = false
    public var logFile = LogFileSettings()
    public var usesSyslog: Bool = false
    public var syslogFacility: SyslogFacility = .local0
    public var telemetry: StatsdSettings = .init()
    public var pidFile: String?
    /// True to leave the cluster on SIGTERM, instead of only stopping. The default is true for client agents and false
    /// for servers.
    public var leaveOnTerminate = true
    /// True to only stop on SIGINT, without leaving the cluster. The default is true for servers and false for client agents.
    public var skipLeaveOnInterrupt = false

    // The settings of the agent's parts. Keys are stored straight into them. When the agent starts a part, it adds what
    // several parts share, such as the node's name and the datacenter.
    public var replica = ReplicaSettings()
    public var http = HTTPAPISettings()
    public var dns = DNSSettings()
    public var dnsListener = DNSListenerSettings()
    public var local = LocalAgentSettings(
        nodeName: "", nodeUUID: "", datacenter: "", address: "", seed: 0, wallClock: { 0 })

    /// The initial settings for a new cluster.
    public var autopilot = AutopilotSettings()
    public var performance = Performance()
    public var rpcHandshakeTimeout: Nanoseconds = .seconds(5)
    /// The address ranges that may write over HTTP. Empty to allow all.
    public var allowWriteFrom: [String] = []
    /// The TLS settings of HTTPS. Nil unless `ports.https` is set.
    public var https: TLSListenerSettings?
    /// The TLS settings of xDS. Nil unless `ports.grpc_tls` is set.
    public var xdsTLS: TLSListenerSettings?
    /// Nil if the web interface is off.
    public var webUI: WebUISettings?
    /// Nil without an audit file.
    public var audit: AuditSettings?
    /// Nil if this node makes no backups.
    public var backups: BackupSchedule?
    /// Where the files say that backups are, also if this node makes none.
    public var backupPlace: BackupPlace?
    /// `ui_config.metrics_proxy`. Nil without a `base_url`.
    public var metricsProxy: MetricsProxy?
    public var unixSockets = UnixSocketPermissions()
    /// The TLS files of checks. Nil without `enable_agent_tls_for_checks`.
    public var checkTLS: CheckTLSFiles?

    /// False when this node does not take part in the network coordinates.
    public var hasCoordinates = true
    /// `peering.enabled`
    public var allowsPeering: Bool = true

    public var access = AccessSettings()
    /// The tokens that this node uses itself. They are never logged.
    public var accessTokens = AccessTokens()
    /// The secret of the first management token, or "".
    public var initialManagementToken: Secret = ""
    /// True to store tokens that were set over the API.
    public var keepsTokens = false

    /// The initial settings of the mesh's CA. Later changes go through the API.
    public var meshAuthority = MeshAuthoritySettings()
    public var meshMaterial = MeshAuthorityMaterial()
    /// The settings for Vault. They are only set on a server whose `ca_provider` is `vault`.
    public var meshVault: VaultAuthority.Wish?
    /// The first part of the trust domain. Nil to use the cluster's id.
    public var meshClusterID: String?
    /// The config entries that a server creates at its start, unless an entry with the same kind and name exists.
    public var configEntries: [ConfigEntry] = []

    public var journalRetention: Nanoseconds = .seconds(24 * 3600)
    public var journalBudget: ByteCount = .mebibytes(64)

    /// The `service` and `services` definitions of all files in the order read. All have passed `validate()`, and their
    /// ids are unique.
    public var serviceDefinitions: [ServiceDefinition] = []
    /// The file and line of each of them, by id.
    public var servicePlaces: [ByteKey: String] = [:]
    /// The same for the checks outside of services.
    public var checkPlaces: [ByteKey: String] = [:]
    /// The `check` and `checks` definitions, with the same guarantees.
    public var checkDefinitions: [CheckDefinition] = []
    public var watches: [WatchDefinition] = []

    /// Settings that were accepted but have no effect, to be logged at the start: `FILE:3:1: gossip_lan has no effect: …`.
    public var warnings: [String] = []
    /// Everything that is wrong, in the order in which it was found. Only `examine` returns a configuration with
    /// problems.
    public internal(set) var problems: [AgentConfigurationError] = []
    /// The files as they were before they were read. Nil without `auto_reload_config`.
    public var watchedFiles: WatchedFiles?
    /// The keys as the user wrote them, merged from files and flags.
    var written: ConfigurationValue = .object([:])
    /// The paths of Consul's keys that are set, and have no effect.
    public var ignoredKeys: Set<String> = []

    public init() {}

    public enum LogLevel: String, Sendable, CaseIterable {
        case trace = "TRACE"
        case debug = "DEBUG"
        case info = "INFO"
        case warn = "WARN"
        case error = "ERROR"

        /// Accepts any case, and Consul's `err`.
        init?(named name: String) { self.init(rawValue: name.uppercased() == "ERR" ? "ERROR" : name.uppercased()) }
    }

    /// Nil for a port that is turned off (`-1`).
    public struct Ports: Sendable, Equatable {
        public var http: Int? = 8500
        public var https: Int?
        public var dns: Int? = 8600
        public var grpc: Int?
        public var grpcTLS: Int?
        public var server = 8300
        /// Nothing listens there. In `retryJoin` it stands for `server`.
        public var gossip = JoinPorts.usualGossip
        /// The first and the last port at which sidecars expose checks.
        public var exposeMin: Int = 21_500
        public var exposeMax: Int = 21_755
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

    public struct Performance: Sendable, Equatable {
        /// How long a stopping agent waits for active requests.
        public var leaveDrainTime: Nanoseconds = .seconds(5)
        /// The number of threads that serve connections. One processor is left for the replica and the log. With one thread
        /// more, each wake-up would handle fewer requests, which makes each write more expensive (see `docs/reference/benchmarks.md`).
        public var eventLoops = min(max(1, System.coreCount - 1), 1024)
        public init() {}
    }

    public struct MetricsProxy: Sendable, Equatable {
        /// The URL, without a slash at the end.
        public var baseURL: String
        /// The paths below `baseURL` that the web interface may ask.
        public var paths: [String]
        public var headers: [String: String]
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

    /// How long a starting node looks for servers. Nil for no limit.
    public var joinTime: Nanoseconds? {
        if self.retryMax <= 0 { return nil }
        let (time, overflow) = self.retryInterval.rawValue.multipliedReportingOverflow(by: UInt64(self.retryMax))
        return overflow ? nil : Nanoseconds(time)
    }
}
