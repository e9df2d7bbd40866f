import EnvoyProtocol
import MeshPolicy
import SwiftProtobuf
import Testing
import Xds

/// The table shows that a setting has an effect. These tests show that it is the right one, where several settings meet.
struct SettingValueTests {
    private func resources(_ scene: SettingsScene, of proxy: String) throws -> ResourceSet {
        try #require(try scene.snapshots()[proxy]).resources()
    }

    /// The limits in seconds of the first route for requests that are no WebSockets.
    private func limits(_ scene: SettingsScene, of proxy: String, _ name: String = "public_listener") throws -> [Int64]
    {
        let routes = try self.resources(scene, of: proxy).read(.route, name, as: EnvoyRouteConfiguration.self)
        let plain = routes.virtualHosts.flatMap(\.routes).filter(\.match.headers.isEmpty)
        let action = try #require(plain.first).route
        return [action.timeout.seconds, action.idleTimeout.seconds]
    }

    private static func router(_ name: String, _ destination: String) -> String {
        #"{"Kind":"service-router","Name":"\#(name)","Routes":[{"Destination":{\#(destination)}}]}"#
    }

    // MARK: - Time limits

    @Test(
        arguments: [
            ([Self.router("api", #""RequestTimeout":"60s""#)], [60, 300]),
            ([Self.router("api", #""RequestTimeout":"3s""#)], [15, 300]),
            ([Self.router("api", #""RequestTimeout":"10m""#)], [600, 600]),
            ([Self.router("api", #""RequestTimeout":"-1s""#)], [0, 0]),
            ([Self.router("api", #""IdleTimeout":"10m""#)], [15, 0]),
            ([Self.router("api", #""Service":"shop","RequestTimeout":"60s""#)], [15, 300]),
            ([Self.router("shop", #""Service":"API","RequestTimeout":"60s""#)], [60, 300]),
            ([#"{"Kind":"service-resolver","Name":"api","RequestTimeout":"60s"}"#], [60, 300]),
            (
                [
                    #"{"Kind":"service-resolver","Name":"shop","RequestTimeout":"60s","Failover":{"*":{"Service":"api"}}}"#
                ], [60, 300]
            ),
            (
                [
                    #"{"Kind":"service-splitter","Name":"shop","Splits":[{"Weight":100,"Service":"api"}]}"#,
                    #"{"Kind":"http-route","Name":"r","Rules":[{"Services":[{"Name":"shop"}],"Filters":{"TimeoutFilter":{"RequestTimeout":"60s"}}}]}"#,
                ], [60, 300]
            ),
        ] as [([String], [Int64])])
    func aSidecarWaitsAsLongAsTheRoutesToIt(entries: [String], expected: [Int64]) throws {
        var scene = SettingsScene()
        scene.entries += entries
        #expect(try self.limits(scene, of: "api") == expected)
        #expect(try scene.problems().isEmpty)
    }

    @Test func aTerminatingGatewayWaitsAsLong() throws {
        let scene = SettingsScene(Self.router("out", #""RequestTimeout":"60s""#))
        #expect(try self.limits(scene, of: "exit", "out.default.dc1.internal.\(trustDomain)") == [60, 300])
    }

    @Test func aServicesOwnLimitStaysAndIsNamed() throws {
        let scene = SettingsScene(
            #"{"Kind":"service-defaults","Name":"api","Protocol":"http","LocalRequestTimeoutMs":5000}"#,
            Self.router("api", #""RequestTimeout":"60s""#))
        #expect(try self.limits(scene, of: "api") == [5, 300])
        #expect(try scene.problems().map { $0.contains("LocalRequestTimeoutMs") } == [true])
    }

    @Test func aResolversLimitCountsBehindARouter() throws {
        let scene = SettingsScene(
            #"{"Kind":"service-resolver","Name":"api","RequestTimeout":"60s"}"#, Self.router("api", #""NumRetries":1"#))
        #expect(try self.limits(scene, of: "web", "api") == [60, 300])
    }

    // MARK: - Paths and addresses

    @Test func pathsStayAsSentIfTheMeshEntrySaysSo() throws {
        let scene = SettingsScene(
            #"{"Kind":"mesh","HTTP":{"Incoming":{"RequestNormalization":{"MergeSlashes":false,"PathWithEscapedSlashesAction":"IMPLEMENTATION_SPECIFIC_DEFAULT"}}}}"#
        )
        for (proxy, listener) in [
            ("api", "public_listener:10.0.0.1:21000"), ("gate", "http:10.0.0.1:80"), ("front", "http:10.0.0.1:80"),
        ] {
            let manager = try self.resources(scene, of: proxy).requests(listener)
            #expect(manager.normalizePath.value && !manager.mergeSlashes)
            #expect(manager.pathWithEscapedSlashesAction == .keepUnchanged)
        }
    }

    @Test(arguments: [
        (#""envoy_gateway_bind_tagged_addresses":true"#, ["10.0.0.1:21000", "10.0.0.2:21000"]),
        (#""envoy_gateway_bind_tagged_addresses":true,"envoy_gateway_no_default_bind":true"#, ["10.0.0.2:21000"]),
        (#""envoy_gateway_bind_addresses":{"a":{"Address":"0.0.0.0","Port":-1}}"#, ["0.0.0.0:21000"]),
        (#""envoy_gateway_bind_addresses":{"a":{"Address":"0.0.0.0","Port":7}}"#, ["0.0.0.0:7", "10.0.0.1:21000"]),
        (
            #""envoy_gateway_bind_addresses":{"a":{"address":"0.0.0.0"},"b":{"address":"::1"},"c":{"address":"::"}}"#,
            ["0.0.0.0:21000", ":::21000"]
        ),
    ])
    func aGatewayListensWhereItsConfigSays(config: String, expected: [String]) throws {
        var scene = SettingsScene()
        scene.blocks["exit"] = #"{"Config":{\#(config)}}"#
        #expect(try self.resources(scene, of: "exit")[.listener].keys.sorted() == expected.map { "default:" + $0 })
        #expect(try scene.problems().isEmpty)
    }

    @Test func theUsualSpellingOfAKeyCounts() throws {
        var scene = SettingsScene()
        scene.blocks["api"] = #"{"DestinationServiceName":"api","Config":{"BIND_PORT":1,"bind_port":2,"bindport":3}}"#
        #expect(try self.resources(scene, of: "api")[.listener].keys.sorted() == ["public_listener:10.0.0.1:2"])
        #expect(try scene.problems().count == 2)
    }

    @Test func anUpstreamOfAPeerDoesNotLeadToTheServiceHere() throws {
        var scene = SettingsScene()
        scene.blocks["web"] =
            #"{"DestinationServiceName":"web","Upstreams":[{"DestinationName":"api","DestinationPeer":"far","LocalBindPort":1}]}"#
        let clusters: [String] = try self.resources(scene, of: "web")[.cluster].keys.sorted()
        #expect(clusters == ["api.default.far.external.\(trustDomain)", "local_app"])
    }

    /// `gate` is an ingress gateway, `front` and `exit` are other gateways, and `web` has a sidecar.
    @Test(arguments: [
        ("gate", #""MaxInboundConnections":5"#, ["MaxInboundConnections"]),
        ("web", #""MaxInboundConnections":5"#, []),
        ("gate", #""MaxInboundConnections":9"#, []),
        (
            "exit", #""RateLimits":{"InstanceLevel":{"RequestsPerSecond":1}},"MaxInboundConnections":5"#,
            ["MaxInboundConnections", "RateLimits"]
        ),
        ("front", #""RateLimits":{"InstanceLevel":{"RequestsMaxBurst":1}}"#, []),
        ("front", #""UpstreamConfig":{"Defaults":{"Limits":{"MaxConnections":5}}}"#, []),
        ("gate", #""UpstreamConfig":{"Defaults":{"ConnectTimeoutMs":5}}"#, []),
        (
            "gate",
            #""UpstreamConfig":{"Defaults":{"Limits":{"MaxConnections":5}},"Overrides":[{"Name":"a","Limits":{"MaxConnections":6},"PassiveHealthCheck":{"MaxFailures":1}}]}"#,
            ["UpstreamConfig's Limits", "UpstreamConfig's PassiveHealthCheck"]
        ),
    ])
    func aGatewayNamesTheSettingsThatItIgnores(proxy: String, fields: String, expected: [String]) throws {
        let scene = SettingsScene(
            #"{"Kind":"proxy-defaults","Config":{"protocol":"http","max_inbound_connections":9}}"#,
            #"{"Kind":"service-defaults","Name":"\#(proxy)",\#(fields)}"#)
        #expect(try scene.problems() == expected.map { "\($0) has no effect on this gateway: it is for sidecars" })
    }

    @Test func whatKeepsAGatewayFromWorkingIsAProblem() throws {
        let scene = SettingsScene(
            #"""
            {"Kind":"api-gateway","Name":"front","Listeners":[
              {"Name":"h","Port":80,"Protocol":"http","Default":{"JWT":{"Providers":[{"Name":"gone"}]}}},
              {"Name":"t","Port":81,"Protocol":"tcp","TLS":{"Certificates":[{"Kind":"inline-certificate","Name":"gone"}]}}]}
            """#,
            #"""
            {"Kind":"ingress-gateway","Name":"gate","Listeners":[{"Port":80,"Protocol":"http","Services":[
              {"Name":"api","Hosts":["a.example:80"]},{"Name":"shop","Hosts":["a.example:81"]}]}]}
            """#)
        #expect(
            try scene.problems() == [
                #"at port 80, requests for a.example go to "api": ports in Hosts are ignored"#,
                #"port 81 needs the inline-certificate "gone": write that entry"#,
                "port 81 stays closed: it has TLS, but no certificate",
                #"there is no jwt-provider "gone": requests that need its tokens fail"#,
            ])
    }
}
