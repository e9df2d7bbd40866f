import EnvoyProtocol
import MeshPolicy
import SwiftProtobuf
import Testing
import Units
import Xds

/// Tests settings that override Envoy's own defaults, because those differ from what our documentation says.
struct DefaultsTests {
    private func routes(_ snapshot: ProxySnapshot, _ name: String) throws -> [EnvoyRoute] {
        try snapshot.resources().read(.route, name, as: EnvoyRouteConfiguration.self).virtualHosts.flatMap(\.routes)
    }

    /// By default, Envoy may choose the same instance again, and allows only three simultaneous retries.
    @Test func aRetryGoesToAnotherInstanceAndWaitsForNobody() throws {
        for route in try self.routes(sidecar(.http), "api") {
            let policy = route.route.retryPolicy
            #expect(policy.retryHostPredicate.map(\.name) == ["envoy.retry_host_predicates.previous_hosts"])
            #expect(policy.hostSelectionRetryMaxAttempts > 1)
            #expect(policy.numRetries.value == 20)
        }
        let cluster = try sidecar(.http).resources().read(.cluster, apiCluster, as: EnvoyCluster.self)
        #expect(cluster.circuitBreakers.thresholds.map(\.maxRetries.value) == [.max])
        #expect(cluster.circuitBreakers.thresholds.map(\.maxConnections.value) == [1024])
    }

    @Test func aProxyRetriesOnlyRefusalsThatNameItAndPassesNoneOn() throws {
        let proxy: ProxySnapshot = sidecar(.http)
        for (name, callers) in [("api", [proxy.identity.uri]), ("public_listener", [])] {
            for route in try self.routes(proxy, name) {
                #expect(route.route.retryPolicy.retriableHeaders.map(\.stringMatch.exact) == callers)
                #expect(route.responseHeadersToRemove == ["x-serai-outdated-connection"])
            }
        }
    }

    /// The limit is `MaxInboundConnections`, and not Envoy's default of 1,024.
    @Test func theServiceItselfIsReachedByAsManyAsItsListenerLetsIn() throws {
        let cluster = try sidecar(.http).resources().read(.cluster, "local_app", as: EnvoyCluster.self)
        let thresholds = try #require(cluster.circuitBreakers.thresholds.first)
        #expect(thresholds.maxConnections.value == .max && thresholds.maxPendingRequests.value == .max)
        #expect(thresholds.maxRequests.value == .max)
    }

    @Test(arguments: ["api", "public_listener"])
    func aWebSocketMayBeQuietForAsLongAsItLikes(name: String) throws {
        let routes = try self.routes(sidecar(.http), name)
        #expect(routes.map(\.match.headers.count) == [1, 0])
        #expect(routes.first?.match.headers.first?.name == "upgrade")
        #expect(routes.map(\.route.idleTimeout.seconds) == [0, 300])
        #expect(routes.allSatisfy { $0.route.hasIdleTimeout && $0.route.timeout.seconds == 15 })
    }

    @Test(arguments: ["api", "public_listener"]) func aStreamOfGRPCMayBeQuietToo(name: String) throws {
        let routes = try self.routes(sidecar(.grpc, upstream: .grpc), name)
        #expect(routes.allSatisfy { $0.route.hasIdleTimeout && $0.route.idleTimeout.seconds == 0 })
        #expect(routes.allSatisfy { $0.route.hasTimeout && $0.route.timeout.seconds == 0 })
    }

    @Test func whoeverSetsAnIdleTimeoutMeansAll() throws {
        var snapshot = sidecar(.http)
        snapshot.settings.localIdleTimeout = .seconds(7)
        #expect(try self.routes(snapshot, "public_listener").map(\.route.idleTimeout.seconds) == [7, 7])
        snapshot.upstreams[0].idleTimeout = .seconds(8)
        #expect(try self.routes(snapshot, "api").map(\.route.idleTimeout.seconds) == [8, 8])
    }

    /// Idle connections stay open, so both ends must detect when the other one is gone.
    @Test func connectionsAreKeptAliveInsteadOfCut() throws {
        let set = try sidecar(.tcp, upstream: .tcp).resources()
        for name in ["public_listener:0.0.0.0:21000", "api:127.0.0.1:9191"] {
            let filter = try #require(try set.filters(name).last)
            let proxy = try EnvoyTcpProxy(serializedBytes: filter.typedConfig.value)
            #expect(proxy.hasIdleTimeout && proxy.idleTimeout.seconds == 0)
        }
        let listener = try set.read(.listener, "public_listener:0.0.0.0:21000", as: EnvoyListener.self)
        #expect(!listener.socketOptions.isEmpty)
        let cluster = try set.read(.cluster, apiCluster, as: EnvoyCluster.self)
        #expect(cluster.upstreamConnectionOptions.hasTcpKeepalive)
    }
}
