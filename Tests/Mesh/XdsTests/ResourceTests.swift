import EnvoyProtocol
import JSON
import LocalAgent
import MeshPolicy
import SwiftProtobuf
import Testing
import Units
import Xds

struct ResourceTests {
    private let publicListener = "public_listener:0.0.0.0:21000"

    @Test func everythingHasTheNameThatDashboardsKnow() throws {
        let set = try sidecar(.http).resources()
        #expect(set[.cluster].keys.sorted() == [apiCluster, "local_app"])
        #expect(set[.listener].keys.sorted() == ["api:127.0.0.1:9191", self.publicListener])
        #expect(set[.route].keys.sorted() == ["api", "public_listener"])
        #expect(try set.requests(self.publicListener).statPrefix == "public_listener")
        #expect(try set.requests("api:127.0.0.1:9191").statPrefix == "upstream.api.default.default.dc1")
    }

    /// Without a validation context, Envoy accepts any certificate. Without a name in it, Envoy accepts any service of
    /// the mesh. By default, it uses TLS 1.2 at most.
    @Test func nobodyButTheServiceItselfMayAnswer() throws {
        let cluster = try sidecar(.http).resources().read(.cluster, apiCluster, as: EnvoyCluster.self)
        let context = try EnvoyUpstreamTlsContext(serializedBytes: cluster.transportSocket.typedConfig.value)
        #expect(context.sni == apiCluster)
        let common = context.commonTlsContext
        #expect(common.tlsParams.tlsMaximumProtocolVersion == .tlsv13)
        #expect(common.tlsCertificateSdsSecretConfigs.map(\.name) == ["connect-leaf"])
        let validation = common.combinedValidationContext
        #expect(validation.validationContextSdsSecretConfig.name == "connect-root")
        let names = validation.defaultValidationContext.matchTypedSubjectAltNames
        #expect(names.map(\.sanType) == [.uri])
        #expect(names.map(\.matcher.exact) == ["spiffe://\(trustDomain)/ns/default/dc/dc1/svc/api"])
    }

    /// By default, Envoy would send requests to all instances again if half of them were unhealthy.
    @Test func unhealthyInstancesAreNeverABetterChoiceThanNone() throws {
        let cluster = try sidecar(.http).resources().read(.cluster, apiCluster, as: EnvoyCluster.self)
        #expect(cluster.commonLbConfig.hasHealthyPanicThreshold)
        #expect(cluster.commonLbConfig.healthyPanicThreshold.value == 1)
    }

    @Test(arguments: ServiceProtocol.allCases)
    func whoeverComesFromTheMeshShowsACertificate(spoken: ServiceProtocol) throws {
        let listener = try sidecar(spoken).resources().read(.listener, self.publicListener, as: EnvoyListener.self)
        let chain = try #require(listener.filterChains.first)
        let context = try EnvoyDownstreamTlsContext(serializedBytes: chain.transportSocket.typedConfig.value)
        #expect(context.requireClientCertificate.value)
        #expect(
            context.commonTlsContext.validationContextSdsSecretConfig.name
                == (spoken.isHTTP ? "connect-root" : "callers:web"))
        #expect(context.commonTlsContext.tlsCertificateSdsSecretConfigs.map(\.name) == ["connect-leaf"])
    }

    /// `/v1/../secret` would pass a rule for `/v1/`.
    @Test func pathsAreNormalisedBeforeRulesLookAtThem() throws {
        let manager = try sidecar(.http).resources().requests(self.publicListener)
        #expect(manager.normalizePath.value && !manager.mergeSlashes)
        #expect(manager.pathWithEscapedSlashesAction == .keepUnchanged)
        #expect(
            manager.httpFilters.map(\.name) == ["revocation:requests:public_listener", "tokens:public_listener"]
                + ["rbac", "local_ratelimit", "router"].map { "envoy.filters.http.\($0)" })
        #expect(manager.rds.routeConfigName == "public_listener")
    }

    @Test func equalSnapshotsAreEqualBytes() throws {
        let many = DestinationRules(
            intentions: (0..<40).map { number in
                Intention(
                    source: "s\(number)", destination: "web",
                    rule: .permissions([Permission(action: .allow, http: HTTPMatch(path: .exact("/\(number)")))]))
            }, fallback: .deny)
        #expect(try sidecar(.http, many).resources().differences(try sidecar(.http, many).resources()).isEmpty)
    }

    @Test func whatARegistrationSaysGoesBeforeTheEntries() throws {
        var snapshot = sidecar(.tcp)
        snapshot.registration.config = [
            "protocol": .string("grpc"), "bind_address": .string("10.0.0.7"), "bind_port": .number("7000"),
            "max_inbound_connections": .string("9"), "local_connect_timeout_ms": .number("250"),
        ]
        let set = try snapshot.resources()
        let filters = try set.filters("public_listener:10.0.0.7:7000")
        #expect(filters.map(\.name).first == "envoy.filters.network.connection_limit")
        let local = try set.read(.cluster, "local_app", as: EnvoyCluster.self)
        #expect(local.connectTimeout.nanos == 250_000_000)
        #expect(!local.typedExtensionProtocolOptions.isEmpty)
        let route = try set.read(.route, "public_listener", as: EnvoyRouteConfiguration.self)
        // gRPC streams have no time limit.
        #expect(route.virtualHosts.first?.routes.first?.route.timeout.seconds == 0)
        #expect(route.virtualHosts.first?.routes.first?.route.hasTimeout == true)
    }

    @Test func exposedPathsAreReachedWithoutACertificateAndNothingElseIs() throws {
        var snapshot = sidecar(.http)
        snapshot.registration.exposedPaths = [
            .init(path: "/health/live", localPort: 9000, listenerPort: 21_500),
            .init(path: "", localPort: 1, listenerPort: 2),
        ]
        let set = try snapshot.resources()
        #expect(
            set[.listener].keys.filter { $0.hasPrefix("exposed") } == ["exposed_path_healthlive21500:0.0.0.0:21500"])
        let route = try set.read(.route, "exposed_path_healthlive21500", as: EnvoyRouteConfiguration.self)
        #expect(route.virtualHosts.flatMap(\.routes).map(\.match.pathSpecifier) == [.path("/health/live")])
        #expect(set[.cluster]["exposed_cluster_9000"] != nil)
        // Another spelling of a path does not bypass the restriction.
        #expect(try set.requests("exposed_path_healthlive21500:0.0.0.0:21500").normalizePath.value)
    }

    // MARK: - Endpoints

    @Test func aServiceWithoutInstancesHasAnEmptyList() throws {
        let resource = try EncodedResource.endpoints(of: "c", [])
        let assignment = try EnvoyClusterLoadAssignment(serializedBytes: resource.message.resource.value)
        #expect(assignment.clusterName == "c" && assignment.endpoints.isEmpty)
    }

    @Test func anInstanceStandsInTheListOnce() throws {
        let instance = MeshInstance(address: "10.0.0.1", port: 21_000, weight: 3)
        let resource = try EncodedResource.endpoints(of: "c", [instance, instance])
        let assignment = try EnvoyClusterLoadAssignment(serializedBytes: resource.message.resource.value)
        #expect(assignment.endpoints.flatMap(\.lbEndpoints).map(\.loadBalancingWeight.value) == [3])
    }
}

extension ResourceSet {
    /// The names of the resources that differ.
    func differences(_ other: ResourceSet) -> [String] {
        ResourceType.allCases.flatMap { type in
            Set(self[type].keys).union(other[type].keys).filter { self[type][$0]?.version != other[type][$0]?.version }
        }.sorted()
    }
}
