import EnvoyMessages
import EnvoyProtocol
import JSON
import MeshPolicy
import SwiftProtobuf
import Units

extension ProxySnapshot {
    /// A cluster for services elsewhere in the mesh.
    func message(_ settings: MeshCluster) throws -> EnvoyCluster {
        var cluster = try self.plainMessage(settings)
        cluster.transportSocket = try EnvoyTransportSocket(
            EnvoyUpstreamTlsContext(to: settings, self.settings.mesh.outgoingTLS))
        cluster.transportSocketMatches = try self.peerSockets(of: settings)
        for (number, name) in settings.otherNames.enumerated() {
            var context = EnvoyUpstreamTlsContext(to: settings, self.settings.mesh.outgoingTLS)
            context.sni = name
            var socket = EnvoyCluster.TransportSocketMatch()
            (socket.name, socket.match) = ("failover_\(number)", .socket(named: name))
            socket.transportSocket = try EnvoyTransportSocket(context)
            cluster.transportSocketMatches.append(socket)
        }
        if !settings.endpoints.isEmpty {
            cluster.type = .static
            cluster.clearEdsClusterConfig()
            cluster.loadAssignment = EnvoyClusterLoadAssignment(cluster.name, settings.endpoints)
        }
        if let selection = settings.targets.first?.selection { try self.apply(selection, to: &cluster) }
        return cluster
    }

    /// A cluster without TLS. Its instances are sent as endpoints.
    func plainMessage(_ settings: MeshCluster) throws -> EnvoyCluster {
        var cluster = EnvoyCluster()
        cluster.name = settings.name
        cluster.altStatName = settings.name
        cluster.type = .eds
        cluster.edsClusterConfig.edsConfig = .stream
        cluster.connectTimeout = Google_Protobuf_Duration(max(settings.settings.connectTimeout, .milliseconds(1)))
        cluster.circuitBreakers = EnvoyCircuitBreakers(settings.settings.limits)
        cluster.balance(settings.loadBalancer)
        cluster.detectOutliers(settings)
        cluster.keepAlive()
        if self.registration.kind != .sidecar {
            cluster.perConnectionBufferLimitBytes = Google_Protobuf_UInt32Value(ProxyDefaults.buffer)
        }
        try cluster.speak(settings.protocol, maxAge: settings.usesMeshGateways ? ProxyDefaults.relayedAge : nil)
        return cluster
    }

    /// The cluster for the service itself, on this machine.
    func localCluster(_ name: String, port: Int, protocol: ServiceProtocol) throws -> EnvoyCluster {
        var cluster = EnvoyCluster()
        cluster.name = name
        cluster.type = .static
        cluster.connectTimeout = Google_Protobuf_Duration(max(self.localConnectTimeout, .milliseconds(1)))
        cluster.circuitBreakers = .unlimited
        var endpoint = EnvoyLbEndpoint()
        endpoint.endpoint.address =
            self.registration.localSocketPath.isEmpty || name != MeshName.localApp
            ? EnvoyAddress(self.registration.localAddress, port)
            : EnvoyAddress(socketPath: self.registration.localSocketPath)
        var locality = EnvoyLocalityLbEndpoints()
        locality.lbEndpoints = [endpoint]
        cluster.loadAssignment.clusterName = name
        cluster.loadAssignment.endpoints = [locality]
        // An error response on an exposed path would count, too.
        if !`protocol`.isHTTP, !self.exposedPaths.contains(where: { self.cluster(of: $0).name == name }) {
            cluster.refuseWhileDead()
        }
        try cluster.speak(`protocol`, maxIdle: ProxyDefaults.localIdleTime)
        return cluster
    }

    private var localConnectTimeout: Nanoseconds {
        // As in Consul, zero means the default.
        self.registration.milliseconds("local_connect_timeout_ms").flatMap { $0 > .zero ? $0 : nil }
            ?? self.settings.localConnectTimeout
    }
}

extension EnvoyCluster {
    /// While the service is ejected, its sidecar closes connections before the handshake, and so callers try another instance.
    /// `awaitService` alone lost 110 of 1,000 connections between Envoys on one busy machine. With this, it lost 4.
    fileprivate mutating func refuseWhileDead() {
        let pause = Google_Protobuf_Duration(.milliseconds(250))
        self.outlierDetection.consecutive5Xx = 1
        self.outlierDetection.maxEjectionPercent = 100
        self.outlierDetection.interval = pause
        self.outlierDetection.baseEjectionTime = pause
        self.outlierDetection.maxEjectionTime = pause
        self.commonLbConfig.healthyPanicThreshold.value = 0
        self.ejectAtOnce()
    }

    /// By default, Envoy applies ejections and their ends only once a second.
    private mutating func ejectAtOnce() { self.commonLbConfig.updateMergeWindow = Google_Protobuf_Duration() }

    fileprivate mutating func detectOutliers(_ settings: MeshCluster) {
        self.outlierDetection = EnvoyOutlierDetection(settings.settings.passiveHealthCheck)
        // Only ejected instances may be left after the others have gone. Envoy's panic mode then uses them again. Envoy never
        // gets instances that fail their health checks. A written limit of 100% asks for failing fast instead.
        self.commonLbConfig.healthyPanicThreshold.value =
            self.outlierDetection.maxEjectionPercent.value < 100 ? ProxyDefaults.panicPercent : 0
        self.ejectAtOnce()
        // Only responses can fail at every instance alike. If all refuse connections, a failover target should get them.
        let isLimited: Bool = settings.hasFailover && settings.protocol.isHTTP
        if !self.outlierDetection.hasMaxEjectionPercent {
            self.outlierDetection.maxEjectionPercent.value =
                isLimited
                ? settings.ejectedPercent ?? ProxyDefaults.ejectedPercentWithFailover : ProxyDefaults.ejectedPercent
        }
        guard settings.settings.passiveHealthCheck == nil else { return }
        self.outlierDetection.useDefaults(for: settings.protocol)
        // Panic mode does not bring these connections back to an instance that has recovered.
        if !settings.protocol.isHTTP, settings.hasFailover || [.ringHash, .maglev].contains(self.lbPolicy) {
            let time = Google_Protobuf_Duration(ProxyDefaults.shortEjectionTime)
            (self.outlierDetection.interval, self.outlierDetection.baseEjectionTime) = (time, time)
        }
    }

    /// Envoy refuses rings of more than 8 million places, and comparing fewer than two instances.
    fileprivate mutating func balance(_ settings: LoadBalancer?) {
        switch settings?.policy {
        case nil: break
        case .random: self.lbPolicy = .random
        case .roundRobin: self.lbPolicy = .roundRobin
        case .leastRequest(let choices):
            self.lbPolicy = .leastRequest
            if let choices { self.leastRequestLbConfig.choiceCount = .init(clamping: max(choices, 2)) }
        case .ringHash(let minimum, let maximum):
            self.lbPolicy = .ringHash
            let limit = 8 * 1024 * 1024
            // Envoy's default minimum is 1024, and it refuses a lower maximum.
            if let minimum = minimum ?? maximum.map({ min($0, 1024) }) {
                self.ringHashLbConfig.minimumRingSize = .init(UInt64(max(0, min(minimum, limit))))
            }
            if let maximum { self.ringHashLbConfig.maximumRingSize = .init(UInt64(max(0, min(maximum, limit)))) }
        case .maglev: self.lbPolicy = .maglev
        }
    }

    /// - Parameters:
    ///   - maxAge: an older connection gets no new requests.
    ///   - maxIdle: only for HTTP/1. HTTP/2 announces the end of a connection.
    mutating func speak(_ protocol: ServiceProtocol, maxAge: Nanoseconds? = nil, maxIdle: Nanoseconds? = nil) throws {
        var options = EnvoyUpstreamHttpProtocolOptions()
        switch `protocol` {
        case .tcp: return
        case .http:
            if maxAge == nil, maxIdle == nil { return }
            if let maxIdle { options.commonHTTPProtocolOptions.idleTimeout = Google_Protobuf_Duration(maxIdle) }
            options.explicitHTTPConfig.httpProtocolOptions = EnvoyHttp1ProtocolOptions()
        case .http2, .grpc: options.explicitHTTPConfig.http2ProtocolOptions = EnvoyHttp2ProtocolOptions()
        }
        if let maxAge { options.commonHTTPProtocolOptions.maxConnectionDuration = Google_Protobuf_Duration(maxAge) }
        self.typedExtensionProtocolOptions[EnvoyUpstreamHttpProtocolOptions.protoMessageName] =
            try Google_Protobuf_Any(encoding: options)
    }
}

extension EnvoyOutlierDetection {
    /// Failed connections and timeouts count apart from responses: in a row, and by their share in an interval. Envoy counts a timeout
    /// as one success and one failure, so a hung instance has 50%.
    fileprivate mutating func useDefaults(for protocol: ServiceProtocol) {
        self.baseEjectionTime = Google_Protobuf_Duration(ProxyDefaults.ejectionTime)
        self.splitExternalLocalOriginErrors = true
        if !`protocol`.isHTTP { self.consecutiveLocalOriginFailure = .init(ProxyDefaults.failedConnections) }
        // Under a limit, the ejection of a sidecar that restarts would prevent that of the next one.
        if self.maxEjectionPercent.value < 100 { self.enforcingConsecutiveLocalOriginFailure = 0 }
        self.enforcingFailurePercentageLocalOrigin = 100
        self.failurePercentageThreshold = 40
        self.failurePercentageMinimumHosts = 1
        self.failurePercentageRequestVolume = 5
    }

    /// The message is empty without a check, which means Envoy's defaults.
    fileprivate init(_ check: PassiveHealthCheck?) {
        self.init()
        guard let check else { return }
        if let time = check.interval, time > .zero { self.interval = Google_Protobuf_Duration(time) }
        if let time = check.baseEjectionTime {
            // Envoy refuses zero.
            self.baseEjectionTime = Google_Protobuf_Duration(max(time, .milliseconds(1)))
        }
        if let count = check.maxFailures { self.consecutive5Xx = .init(clamping: count) }
        if let count = check.maxGatewayFailures { self.consecutiveGatewayFailure = .init(clamping: count) }
        // With Envoy's default of 0, the count would have no effect.
        if let percent = check.enforcingGatewayFailures ?? check.maxGatewayFailures.map({ _ in 100 }) {
            self.enforcingConsecutiveGatewayFailure = .init(clamping: min(percent, 100))
        }
        if let percent = check.maxEjectionPercent { self.maxEjectionPercent = .init(clamping: min(percent, 100)) }
        if let percent = check.enforcingConsecutive5xx {
            self.enforcingConsecutive5Xx = .init(clamping: min(percent, 100))
        }
    }
}

extension ProxyRegistration {
    func milliseconds(_ key: String) -> Nanoseconds? { self.config[key]?.milliseconds }
}

extension JSONValue {
    var milliseconds: Nanoseconds? { self.count.map { .milliseconds(UInt64(min($0, 1_000_000_000))) } }
}
