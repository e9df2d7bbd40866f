import EnvoyMessages
import EnvoyProtocol
import MeshPolicy
import SwiftProtobuf
import Units

extension EnvoyRouteConfiguration {
    /// Routes everything to one cluster.
    init(_ name: String, to cluster: String, timeout: Nanoseconds?, idle: Nanoseconds?) throws {
        self.init(name, try EnvoyRoute.all(to: cluster, timeout: timeout, idle: idle))
    }

    /// The same routes for all hosts.
    init(_ name: String, _ routes: [EnvoyRoute]) {
        self.init()
        self.name = name
        // Then Envoy refuses the route while the cluster is missing, instead of answering 503.
        self.validateClusters = Google_Protobuf_BoolValue(true)
        var host = EnvoyVirtualHost()
        host.name = name
        host.domains = ["*"]
        host.routes = routes
        host.requestBodyBufferLimit = Google_Protobuf_UInt64Value(ProxyDefaults.body)
        self.virtualHosts = [host]
    }
}

extension EnvoyRoute {
    /// - Parameters:
    ///   - timeout: for a whole request. Zero means none.
    ///   - idle: without any data. Zero means none. If it is nil, WebSockets and requests without a timeout may be idle
    ///     forever, and other requests at least as long as their timeout.
    static func all(to cluster: String, timeout: Nanoseconds?, idle: Nanoseconds?) throws -> [EnvoyRoute] {
        let timeout = timeout ?? ProxyDefaults.requestTimeout
        var upgrade = EnvoyHeaderMatcher()
        upgrade.name = "upgrade"
        upgrade.stringMatch = .exact("websocket", ignoringCase: true)
        var sockets = try EnvoyRoute(to: cluster, timeout: timeout, idle: idle ?? .zero)
        sockets.match.headers = [upgrade]
        let requests = try EnvoyRoute(
            to: cluster, timeout: timeout,
            idle: idle ?? (timeout == .zero ? .zero : max(timeout, ProxyDefaults.idleTimeout)))
        return [sockets, requests]
    }

    private init(to cluster: String, timeout: Nanoseconds, idle: Nanoseconds) throws {
        self.init()
        self.match.prefix = "/"
        self.responseHeadersToRemove = [RetryHint.header]
        self.route.cluster = cluster
        self.route.timeout = Google_Protobuf_Duration(timeout)
        self.route.idleTimeout = Google_Protobuf_Duration(idle)
        let isLocal: Bool = cluster == MeshName.localApp || cluster.hasPrefix("exposed_") && !cluster.contains(".")
        self.route.retryPolicy = try isLocal ? .safeRequests : .another()
    }
}

extension ServiceProtocol {
    /// gRPC streams have no time limit by default.
    func requestTimeout(_ configured: Nanoseconds?) -> Nanoseconds? { configured ?? (self == .grpc ? .zero : nil) }
}
