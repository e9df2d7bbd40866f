import EnvoyMessages
import EnvoyProtocol
import MeshPolicy
import SwiftProtobuf
import Units

/// Values that Envoy would choose by default. All defaults that we rely on are set in the configuration. The
/// documentation promises them, and another version of Envoy may have other defaults.
enum ProxyDefaults {
    /// The timeout of a whole request: from its last byte to the last byte of the response.
    static let requestTimeout = Nanoseconds.seconds(15)
    /// The timeout of a caller's TLS handshake.
    static let handshakeTimeout = Nanoseconds.seconds(10)
    /// The timeout without data in either direction, for requests that have a time limit.
    static let idleTimeout = Nanoseconds.seconds(300)
    /// How long a pooled connection through a mesh gateway gets new requests. The caller can't see that the instance or the second
    /// gateway behind it has become unhealthy.
    static let relayedAge: Nanoseconds = .seconds(10)
    /// A request fails if it crosses the server's closing of an idle HTTP/1 connection, so the proxy closes first. Gunicorn waits
    /// 2 s, and Node, Apache and Uvicorn wait 5 s. A new connection to another machine costs more than a local one.
    static let localIdleTime: Nanoseconds = .seconds(1)
    static let externalIdleTime: Nanoseconds = .seconds(4)
    /// The limits for an upstream: connections, requests that wait for a connection, and active requests.
    static let limit = 1024
    /// Envoy retries only three requests at a time by default, and lets the others fail.
    static let unlimited = UInt32.max
    /// How often a request is repeated that no program has seen. The only running instance may still be ejected from its last
    /// restart, and gets calls again once the stopped ones are ejected too. That takes five failures each: 15 for three of them. The
    /// remaining attempts outlast the moment in which Envoy applies that.
    static let retries: UInt32 = 20
    /// The same for a route that repeats processed requests too, and names no number.
    static let retriesOfResponses: UInt32 = 2
    /// The same for a terminating gateway whose callers repeat the request too. Their attempts multiply. A caller that only
    /// passes bytes repeats nothing, and still reaches the last of nine instances, or the fourth zone.
    static let innerRetries: UInt32 = 8
    /// How often Envoy picks again if a retry gets an instance that was already tried. By default it picks only once,
    /// and because of the weights it may get the same instance many times in a row.
    static let draws: Int64 = 32
    /// How many bytes of an upload are kept until an instance has accepted it. Larger uploads can't be retried. While
    /// Envoy looks for an instance, the data from the client fits into this buffer only if Envoy reads it in small
    /// pieces. With Envoy's default buffer of 1 MiB, an upload of 5 MB failed whenever its first instance was dead.
    static let body: UInt64 = 1024 * 1024
    static let buffer: UInt32 = 32 * 1024
    /// TCP connections can't avoid instances that were already tried. If half of all instances are dead, one connection
    /// in a million gets only dead ones.
    static let connectAttempts: UInt32 = 20
    /// The instances of a failover target get requests only if the targets before them have no healthy instance. By
    /// default (140), they would get some as soon as less than 72% of the instances before them are healthy.
    static let overprovisioning: UInt32 = 100_000
    /// After this many attempts at one target, a retry goes to the next one. So a request succeeds even if all instances
    /// have died, but the catalog does not know it yet. Without this, all retries would stay with the first target.
    static let attemptsPerTarget: Int32 = 2
    /// All failing instances are ejected. With a lower share, a failing one would stay in use while another one has recovered, but is
    /// still ejected. Once all are ejected, all get calls again: see `panicPercent`.
    static let ejectedPercent: UInt32 = 100
    /// A first ejection is short, because the instance may have recovered when the others fail. Envoy multiplies the time by
    /// the number of ejections in a row.
    static let ejectionTime: Nanoseconds = .seconds(10)
    static let shortEjectionTime: Nanoseconds = .seconds(1)
    /// So many failed connections in a row eject an instance of a TCP service. So the attempts of one connection can eject
    /// eight.
    static let failedConnections: UInt32 = 2
    /// Envoy refuses endpoints with more priorities.
    static let priorities: Int = 128
    /// The first share of a cluster with failover targets. See `ejectedPercent(among:after:)`.
    static let ejectedPercentWithFailover: UInt32 = 10
    /// Envoy ignores ejections while less than this share of the instances is left. It uses whole percents.
    static let panicPercent: Double = 1
    /// Before a request is repeated because of its response. Each further pause is longer.
    static let pause = (first: Nanoseconds.milliseconds(25), longest: Nanoseconds.milliseconds(250))

    /// Envoy's share includes the failover targets. With half of all, errors that every instance returns would lead to failover.
    /// This share ejects from one to half of the instances that get the traffic: 34% for two of three. The last share stays while
    /// it does so, because a changed cluster forgets its ejections. If no other target has an instance, nothing can fail over.
    static func ejectedPercent(among targets: [[MeshInstance]], after last: UInt32?) -> UInt32? {
        guard targets.count > 1 else { return nil }
        guard let active = targets.first(where: { !$0.isEmpty }) else { return last }
        if targets.count(where: { !$0.isEmpty }) == 1 { return self.ejectedPercent }
        let half: Int = Set(active.map(\.endpoint)).count / 2
        let all: Int = Set(targets.joined().map(\.endpoint)).count
        let ejected: Int = all * Int(last ?? self.ejectedPercentWithFailover) / 100
        return (min(1, half)...half).contains(ejected) ? last : UInt32((100 * half + all - 1) / all)
    }
}

extension EnvoyCircuitBreakers {
    init(_ limits: ConnectionLimits) {
        self.init()
        var thresholds = Thresholds()
        thresholds.maxConnections = .init(clamping: limits.maxConnections ?? ProxyDefaults.limit)
        thresholds.maxPendingRequests = .init(clamping: limits.maxPendingRequests ?? ProxyDefaults.limit)
        thresholds.maxRequests = .init(clamping: limits.maxConcurrentRequests ?? ProxyDefaults.limit)
        thresholds.maxRetries = Google_Protobuf_UInt32Value(ProxyDefaults.unlimited)
        self.thresholds = [thresholds]
    }

    /// The limits for the service itself. Only its listener limits connections (`MaxInboundConnections`).
    static var unlimited: EnvoyCircuitBreakers {
        var thresholds = Thresholds()
        thresholds.maxConnections = Google_Protobuf_UInt32Value(ProxyDefaults.unlimited)
        thresholds.maxPendingRequests = Google_Protobuf_UInt32Value(ProxyDefaults.unlimited)
        thresholds.maxRequests = Google_Protobuf_UInt32Value(ProxyDefaults.unlimited)
        thresholds.maxRetries = Google_Protobuf_UInt32Value(ProxyDefaults.unlimited)
        var breakers = EnvoyCircuitBreakers()
        breakers.thresholds = [thresholds]
        return breakers
    }
}

extension EnvoyRetryPolicy {
    /// Repeats a request once if the service closes its connection without a response. Nobody knows whether the service has
    /// processed it, so the method must be safe (RFC 9110 §9.2.1).
    static var safeRequests: EnvoyRetryPolicy {
        var policy: EnvoyRetryPolicy = .init()
        policy.retryOn = "reset"
        policy.numRetries = Google_Protobuf_UInt32Value(1)
        policy.retriableRequestHeaders = ["GET", "HEAD", "OPTIONS"].map { (method: String) in
            var matcher: EnvoyHeaderMatcher = .init()
            matcher.name = ":method"
            matcher.stringMatch = .exact(method)
            return matcher
        }
        policy.retryBackOff.baseInterval = Google_Protobuf_Duration(.milliseconds(1))
        return policy
    }

    /// Retries requests at another instance if no instance has processed them.
    static func another() throws -> EnvoyRetryPolicy {
        var policy = EnvoyRetryPolicy()
        policy.retryOn = "connect-failure,refused-stream,reset-before-request"
        policy.numRetries = Google_Protobuf_UInt32Value(ProxyDefaults.retries)
        var predicate = RetryHostPredicate()
        predicate.name = "envoy.retry_host_predicates.previous_hosts"
        predicate.typedConfig = try Google_Protobuf_Any(encoding: EnvoyPreviousHostsPredicate())
        policy.retryHostPredicate = [predicate]
        policy.hostSelectionRetryMaxAttempts = ProxyDefaults.draws
        // The first retries go to other instances, so there is no reason to wait. Each pause may be twice as long as the last.
        policy.retryBackOff.baseInterval = Google_Protobuf_Duration(.milliseconds(1))
        policy.retryBackOff.maxInterval = Google_Protobuf_Duration(.milliseconds(25))
        return policy
    }

    mutating func add(_ retries: RouteAction.Retries) {
        // The default retries stay: no instance has seen those requests, and deployments rely on them.
        if retries.count == 0 { return }
        if let count = retries.count { self.numRetries = .init(clamping: count) }
        // `connect-failure` is always on.
        let conditions = retries.conditions + (retries.statusCodes.isEmpty ? [] : ["retriable-status-codes"])
        if conditions.isEmpty { return }
        if retries.count == nil { self.numRetries = .init(ProxyDefaults.retriesOfResponses) }
        let known = Set(self.retryOn.split(separator: ",").map(String.init))
        self.retryOn = ([self.retryOn] + conditions.filter { !known.contains($0) }).joined(separator: ",")
        self.retriableStatusCodes = retries.statusCodes.map { UInt32(clamping: $0) }
        self.retryBackOff.baseInterval = Google_Protobuf_Duration(ProxyDefaults.pause.first)
        self.retryBackOff.maxInterval = Google_Protobuf_Duration(ProxyDefaults.pause.longest)
    }

    /// Lets retries reach the failover targets.
    mutating func leaveTarget() throws {
        var settings = EnvoyPreviousPrioritiesConfig()
        settings.updateFrequency = ProxyDefaults.attemptsPerTarget
        self.retryPriority.name = "envoy.retry_priorities.previous_priorities"
        self.retryPriority.typedConfig = try Google_Protobuf_Any(encoding: settings)
    }
}

// MARK: - Dead peers

/// Streams may be idle forever, so keepalive must detect when the other machine is gone. It does so after 4 minutes.
/// That is shorter than the 350 s after which load balancers and NAT forget idle connections.
private enum Keepalive {
    static let time: UInt32 = 120
    static let interval: UInt32 = 30
    static let probes: UInt32 = 4
}

extension EnvoyCluster {
    mutating func keepAlive() {
        self.upstreamConnectionOptions.tcpKeepalive.keepaliveTime = Google_Protobuf_UInt32Value(Keepalive.time)
        self.upstreamConnectionOptions.tcpKeepalive.keepaliveInterval = Google_Protobuf_UInt32Value(Keepalive.interval)
        self.upstreamConnectionOptions.tcpKeepalive.keepaliveProbes = Google_Protobuf_UInt32Value(Keepalive.probes)
    }
}

extension EnvoyListener {
    /// Connections inherit the options of the listening socket. The numbers are those of Linux (`socket(7)`, `tcp(7)`),
    /// because Envoy has a field for this only since version 1.37.
    mutating func keepAlive() {
        for (level, name, value) in [
            (1, 9, 1), (6, 4, Keepalive.time), (6, 5, Keepalive.interval), (6, 6, Keepalive.probes),
        ] as [(Int64, Int64, UInt32)] {
            var option = EnvoySocketOption()
            option.level = level
            option.name = name
            option.intValue = Int64(value)
            self.socketOptions.append(option)
        }
    }
}
