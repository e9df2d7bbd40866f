import EnvoyProtocol
import MeshPolicy
import SwiftProtobuf
import Testing
import Xds

/// test_mesh_extensions.py shows what a real Envoy does with them.
struct ExtensionTests {
    private static let inbound: String = "public_listener:10.0.0.1:21000"

    private static func lua(_ script: String = "a = 1", proxy: String = "") -> String {
        #"{"Name":"builtin/lua","Required":true,"Arguments":{"proxy_type":"\#(proxy)","listener":"inbound","Script":"\#(script)"}}"#
    }

    private static func authz(_ target: String) -> String {
        #"{"Name":"builtin/ext-authz","Arguments":{"InsertOptions":{"Location":"First"},"Config":[{"HttpService":{"Target":\#(target)}}]}}"#
    }

    private static func patch(_ path: String, _ value: String) -> String {
        #"""
        {"Name":"builtin/property-override","Arguments":{"Patches":[{"Op":"\#(value == "null" ? "remove" : "add")",
          "Path":"\#(path)","Value":\#(value),
          "ResourceFilter":{"ResourceType":"cluster","TrafficDirection":"outbound","Services":[{"Name":"api"}]}}]}}
        """#
    }

    private func snapshot(_ extensions: String..., of name: String = "web", speaking: String = "http") throws
        -> ProxySnapshot
    {
        let list: String = extensions.joined(separator: ",")
        let entry: String =
            #"{"Kind":"service-defaults","Name":"\#(name)","Protocol":"\#(speaking)","EnvoyExtensions":[\#(list)]}"#
        return try #require(try SettingsScene(entry).snapshots()[name])
    }

    @Test func aWrongArgumentIsRefusedWithItsPath() throws {
        let cases: [(String, String)] = [
            (#"{"Name":"builtin/aws/lambda"}"#, "Name"),
            (#"{"Name":"builtin/lua","Arguments":{"Skript":"a"}}"#, "Arguments.Skript"),
            (Self.lua(""), "Arguments.Script"), (Self.lua(proxy: "mesh-gateway"), "Arguments.ProxyType"),
            (Self.authz(#"{"URI":"authz.example:80"}"#), "Arguments.Config.HttpService.Target.URI"),
            (Self.patch("/transport_socket", "null"), "Arguments.Patches[0].Path"),
            (Self.patch("/outlier_detection/max_ejection_percent", "101"), "Arguments.Patches[0].Value"),
        ]
        for (text, path) in cases {
            let error: ConfigEntryError? = #expect(throws: ConfigEntryError.self) { try self.snapshot(text) }
            #expect(error?.text.hasPrefix("EnvoyExtensions[0].\(path): ") == true)
        }
    }

    @Test func filtersStandBetweenTwoChecksOfTheIntentions() throws {
        let set: ResourceSet = try self.snapshot(Self.lua(), Self.authz(#"{"Service":{"Name":"api"}}"#)).resources()
        let names: [String] = try set.requests(Self.inbound).httpFilters.map(\.name)
        let order: [String] = names.compactMap { name in
            ["http.rbac", "guard:lua", "guard:ext"].first { name.contains($0) }
        }
        #expect(order == ["http.rbac", "guard:ext", "guard:lua", "http.rbac"])
    }

    @Test func anotherScriptChangesNoListener() throws {
        for (name, proxy) in ["web": "connect-proxy", "front": "api-gateway"] {
            let old: ResourceSet = try self.snapshot(Self.lua(proxy: proxy), of: name).resources()
            let new: ResourceSet = try self.snapshot(Self.lua("a = 2", proxy: proxy), of: name).resources()
            #expect(old[.listener].mapValues(\.version) == new[.listener].mapValues(\.version))
            #expect(old[.filter].mapValues(\.version) != new[.filter].mapValues(\.version))
        }
    }

    @Test func aRequiredScriptClosesAServiceWithoutRequests() throws {
        let snapshot: ProxySnapshot = try self.snapshot(Self.lua(), of: "cron", speaking: "tcp")
        let set: ResourceSet = try snapshot.resources()
        let access: EnvoyNetworkRBAC = try set.connectionRules(try set.filters(Self.inbound)[2])
        #expect(access.hasRules && access.rules.policies.isEmpty)
        #expect(snapshot.problems.contains { $0.reason.contains("needs HTTP, so it denies") })
    }

    @Test func anOverrideChangesOnlyItsFieldAndHasAPlainerForm() throws {
        let snapshot: ProxySnapshot = try self.snapshot(
            Self.patch("/outlier_detection/max_ejection_percent", "0"), Self.patch("/connect_timeout", #""1.5s""#),
            Self.patch("/upstream_connection_options", "null"))
        let name: String = try #require(snapshot.clusters.first).name
        let (plain, set): (ResourceSet, ResourceSet) = (try self.snapshot().resources(), try snapshot.resources())
        var wanted: EnvoyCluster = try plain.read(.cluster, name, as: EnvoyCluster.self)
        wanted.outlierDetection.maxEjectionPercent = 0
        wanted.connectTimeout = Google_Protobuf_Duration(seconds: 1, nanos: 500_000_000)
        wanted.clearUpstreamConnectionOptions()
        #expect(try set.read(.cluster, name, as: EnvoyCluster.self) == wanted)
        #expect(set[.cluster][name]?.plainer.last?.version == plain[.cluster][name]?.version)
    }
}
