import Fairness
import MeshPolicy
import NIOCore
import Threads
import Units

/// The limits and defaults of the HTTP API. They are validated when the API is created.
public struct HTTPAPISettings: Sendable {
    /// The default of `?wait`.
    public var defaultWait = Nanoseconds.seconds(300)
    /// Longer waits are reduced to this.
    public var maximumWait = Nanoseconds.seconds(600)
    /// The maximum size of one KV value in bytes.
    public var kvMaximumValue = ByteCount(524_288)
    /// The maximum size of a transaction's body in bytes.
    public var txnMaximumBody = ByteCount(524_288)
    public var txnMaximumOperations = 128
    /// The maximum size of all other bodies in bytes, except snapshots.
    public var maximumBody = ByteCount.mebibytes(2)
    /// The maximum size of a body that an agent forwards. A larger answer comes in parts. It must be below the transport's
    /// frame limit of 16 MiB.
    public var maximumForwardedBody = ByteCount.mebibytes(15)
    public var sessionTTLMinimum = Nanoseconds.seconds(10)
    public var sessionTTLMaximum = Nanoseconds.seconds(86_400)
    /// The time after which the outcome of an unanswered write is reported as unknown. It must be longer than the 7 s
    /// for which a write waits for a leader.
    public var writeTimeout = Nanoseconds.seconds(15)
    /// The maximum wait for a state that satisfies the read's consistency.
    public var readTimeout = Nanoseconds.seconds(10)
    /// The maximum number of open connections and streams of HTTP/2. Further ones get 429. The waiting requests of
    /// one caller may take half of them.
    public var maximumConnections = 32_768
    /// The maximum number of connections from one address, over all listeners. Further ones get 429. 0 for no limit.
    public var maximumConnectionsPerClient = 0
    /// The maximum number of requests that wait for a change, including forwarded ones. One caller may have half of them.
    public var maximumWaiting = 65_536
    /// The work of one `?filter`, see `WorkMeter`. A plain pattern takes about four steps for each byte.
    public var maximumFilterSteps: Int = 500_000_000
    public var requestBytes: Quota = .requests
    public var responseBytes: Quota = .responses
    public var rates = RequestRates()
    /// The size of the cache for the bodies of unchanged lists, in bytes. 0 for no cache.
    public var answerCacheSize = ByteCount.mebibytes(32)
    /// True to answer 400 for paths with non-printable characters, whatever their route is
    /// (`disable_http_unprintable_char_filter` sets this to false).
    public var refusesUnprintablePaths = true
    /// Requests to paths with one of these prefixes get 403, except those that agents forward (`http_config.block_endpoints`).
    public var blockedPaths: [String] = []
    /// Names under which browsers may use this agent, in lower case. Addresses, `localhost`, the node's name and names in
    /// `domain` need not be here (`http_config.allowed_hosts`).
    public var allowedHosts: Set<String> = []
    /// These headers are added to every answer that does not have them already (`http_config.response_headers`).
    public var responseHeaders: [(name: String, value: String)] = []
    /// True to indent all JSON, which is useful for manual tests.
    public var isPretty = false
    /// Returns true if clients with this address may write (`http_config.allow_write_http_from`). The address is "" for
    /// a Unix socket. Nil to allow everyone.
    public var mayWrite: (@Sendable (String) -> Bool)?
    /// False to answer 401 for `/v1/coordinate/…` (`disable_coordinates`).
    public var hasCoordinates = true
    /// `translate_wan_addrs`
    public var translatesAddresses: Bool = false
    /// The action for callers that match no intention (`default_intention_policy`).
    public var intentionFallback = Intention.Action.deny
    /// The domain of DNS names, without the trailing dot.
    public var domain = "consul"
    /// The value of `X-Consul-Default-Acl-Policy`: `allow` or `deny`.
    public var defaultPolicy = "allow"
    /// Nil to offer no web interface.
    public var webUI: WebUISettings?
    /// Nil if the web interface has no metrics (`ui_config.metrics_proxy`).
    public var metrics: MetricsSource?

    /// True if lists of keys need the right `list` for their prefix (`acl.enable_key_list_policy`).
    public var listsKeysByRight = false
    /// True to refuse tokens that arrive over plain HTTP from other machines (`acl.require_https_for_tokens`).
    public var refusesExposedTokens = false
    /// What agents do with tokens while no server can be reached (`acl.down_policy`). Only for display.
    public var downPolicy = "extend-cache"
    /// Nil to allow only one bootstrap of the access lists.
    public var bootstrapReset: BootstrapReset?

    /// The maximum number of rows in one stream. For more, clients must follow a part of the list.
    public var maximumStreamRows = 200_000
    public var connectionLimits = ConnectionLimits()
    /// False to answer every request on the general path. Tests compare the answers of both paths.
    public var takesFastPaths = true
    /// Nil except in tests.
    public var fastPathCounts: FastPathCounts?

    public init() {}

    public enum Invalid: Error, Sendable, Equatable {
        /// The setting's name and its requirement.
        case setting(String, String)
    }

    /// Throws the first invalid setting.
    public func validate() throws(Invalid) {
        if self.defaultWait > self.maximumWait { throw .setting("defaultWait", "at most maximumWait") }
        if self.kvMaximumValue < ByteCount(1) { throw .setting("kvMaximumValue", "at least 1 byte") }
        if self.txnMaximumOperations < 1 { throw .setting("txnMaximumOperations", "at least 1") }
        if self.maximumBody < ByteCount(1024) { throw .setting("maximumBody", "at least 1024 bytes") }
        if self.maximumConnections < 1 { throw .setting("maximumConnections", "at least 1") }
        if self.maximumWaiting < 1 { throw .setting("maximumWaiting", "at least 1") }
        if self.sessionTTLMaximum < self.sessionTTLMinimum {
            throw .setting("sessionTTLMaximum", "at least sessionTTLMinimum")
        }
        if self.defaultPolicy != "allow" && self.defaultPolicy != "deny" {
            throw .setting("defaultPolicy", "allow or deny")
        }
    }
}

/// The number with which an operator allows another bootstrap of the access lists. Only who may write into a server's data
/// directory can put it there.
public struct BootstrapReset: Sendable {
    /// Nil if there is none.
    public var read: @Sendable () async -> UInt64?
    public var remove: @Sendable () async -> Void

    public init(read: @escaping @Sendable () async -> UInt64?, remove: @escaping @Sendable () async -> Void) {
        self.read = read
        self.remove = remove
    }
}
