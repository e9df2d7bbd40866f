import AccessPolicy
import ConsulImport
import ConsulRecords
import JSON
import MeshPolicy
import MessagePack
import Registry
import RestorePreview
import TestSupport
import Testing
import Units

/// The records are written after the descriptions of Consul's source. test_consul_backups.py has those of a real Consul 1.8.7.
struct ImportTests {
    private static func packed(_ json: JSONValue) -> PackedValue {
        switch json {
        case .null: .null
        case .bool(let flag): .bool(flag)
        case .number(let text): UInt64(text).map { .unsigned($0) } ?? .float(Double(text) ?? 0)
        case .string(let text): PackedValue(text)
        case .array(let elements): .array(elements.map(self.packed))
        case .object(let fields): .map(fields.map { .init(PackedValue($0.name), self.packed($0.value)) })
        }
    }

    private func bytes(_ records: [(UInt8, String)]) throws -> [UInt8] {
        try PackedValue(["LastIndex": .unsigned(50)]).encoded
            + records.flatMap { type, text -> [UInt8] in
                let value = Self.packed(try JSONValue.parse(Array(text.utf8)))
                let entry = PackedValue.raw(value["Kind"].encoded + PackedValue(["Entry": value]).encoded)
                return [type] + (type == 22 ? entry : value).encoded
            }
    }

    private func translation(_ bytes: [UInt8], piece: Int = 7) throws(DamagedState) -> Translation {
        var (state, reader) = (ConsulState(), RecordReader())
        for start in stride(from: 0, to: bytes.count, by: piece) {
            for record in try reader.feed(bytes[start...].prefix(piece)) { try state.add(record) }
        }
        for record in try reader.finish() { try state.add(record) }
        return Translation(state, for: Translation.Target(now: 1_800_000_000_000_000_000))
    }

    private func restored(_ records: [(UInt8, String)]) throws -> (Registry, leftOut: String) {
        var translation = try self.translation(try self.bytes(records))
        return (translation.restorable(), translation.report.leftOut.map { "\($0.text) \($0.names.first)" }.joined())
    }

    private static let catalog: [(UInt8, String)] = [
        (
            0,
            #"{"Node": "a", "Address": "10.0.0.1", "PeerName": "", "Locality": null, "CreateIndex": 1, "ModifyIndex": 1}"#
        ),
        (
            0,
            """
            {"Node": "a", "Service": {"ID": "w", "Service": "web", "Port": 80, "PeerName": "", "Ports": null, "SocketPath": "",
             "Locality": {"Region": "r", "Zone": "z"}, "Connect": {"Native": false, "PeerMeta": null},
             "Proxy": {"Mode": "", "EnvoyExtensions": null, "AccessLogs": {"Enabled": false}, "MutualTLSMode": ""}}}
            """
        ),
        (0, #"{"Node": "a", "Check": {"CheckID": "serfHealth", "Name": "Serf", "Status": "passing"}}"#),
        (0, #"{"Node": "dead", "Check": {"CheckID": "serfHealth", "Name": "Serf", "Status": "critical"}}"#),
        (0, #"{"Node": "far", "PeerName": "other"}"#),
        (0, #"{"Node": "a", "PeerName": "other", "Service": {"ID": "x", "Service": "foreign"}}"#),
        (3, #"{"ID": "s1", "Node": "a", "TTL": "15s", "NodeChecks": ["serfHealth"]}"#),
        (3, #"{"ID": "s2", "Node": "dead"}"#),
        (2, #"{"Key": "held", "Session": "s1", "LockIndex": 4, "CreateIndex": 5, "ModifyIndex": 9}"#),
        (2, #"{"Key": "lost", "Session": "s2", "LockIndex": 1, "CreateIndex": 5, "ModifyIndex": 9}"#),
    ]

    private static let mesh: [(UInt8, String)] = [
        (31, #"{"Key": "intention-format", "Value": "config-entry"}"#),
        (12, #"{"ID": "old", "SourceName": "evil", "DestinationName": "db", "Action": "allow"}"#),
        (
            22,
            """
            {"Kind": "service-intentions", "Name": "db", "Hash": 7, "Sources": [{"Name": "web", "Action": "allow", "Peer": "",
             "SamenessGroup": "", "Precedence": 9, "Type": "consul", "LegacyID": "", "LegacyCreateTime": null, "Permissions": null}]}
            """
        ),
        (
            22,
            #"{"Kind": "service-intentions", "Name": "odd", "Sources": [{"Name": "web", "Action": "allow", "Later": 1}]}"#
        ),
        (
            22,
            #"{"Kind": "service-defaults", "Name": "web", "Protocol": "http", "EnvoyExtensions": [{"Name": "builtin/lua"}]}"#
        ),
        (
            22,
            #"{"Kind": "service-resolver", "Name": "web", "RequestTimeout": 3000000000, "PrioritizeByLocality": null}"#
        ),
        (22, #"{"Kind": "sameness-group", "Name": "group"}"#),
        (32, #"{"Service": {"ServiceName": {"Name": "web"}, "Peer": ""}, "IP": "\u0000\u0000\u0000\u0003"}"#),
    ]

    private static let access: [(UInt8, String)] = [
        (17, #"{"SecretID": "old-secret", "Type": "client", "Rules": "key \"app/\" { policy = \"write\" }"}"#),
        (
            17,
            """
            {"AccessorID": "AAAAAAAA-0000-4000-8000-000000000001", "SecretID": "new-secret", "Type": "management",
             "TemplatedPolicies": [{"TemplateID": "x", "TemplateName": "builtin/service", "TemplateVariables": {"Name": "web"}}]}
            """
        ),
        (19, #"{"ID": "bbbbbbbb-0000-4000-8000-000000000001", "Name": "later", "Rules": "unknown {{"}"#),
        (
            25,
            #"{"ID": "cccccccc-0000-4000-8000-000000000001", "AuthMethod": "missing", "BindType": "role", "BindName": "r"}"#
        ),
    ]

    @Test func nodesOutliveTheirGossipCheckAndLocksTheirRestore() throws {
        let (registry, leftOut) = try self.restored(Self.catalog)
        #expect(registry.allNodes().value.map(\.name) == ["a"] && registry.checks(onNode: "a").value.isEmpty)
        #expect(registry.services(onNode: "a").map(\.name) == ["web"])
        #expect(registry.instance("w", onNode: "a")?.localityJSON.isEmpty == false)
        #expect(registry.allSessions().value.map(\.nodeChecks) == [["serfHealth"]])
        let keys = registry.kvEntries(prefix: ByteKey([])).value
        #expect(
            keys.map(\.session) == ["s1", ""] && keys.map(\.lockIndex) == [4, 1] && keys.map(\.modifyIndex) == [9, 9])
        #expect(leftOut.contains("far") && leftOut.contains("dead"))
    }

    @Test func anEntryOfALaterVersionKeepsWhatSeraiCanObeyAndAllowsNoMore() throws {
        let (registry, leftOut) = try self.restored(Self.mesh)
        let rules = Dictionary(
            uniqueKeysWithValues: registry.intentions().value.map { ("\($0.source)>\($0.destination)", $0.rule) })
        #expect(rules == ["web>db": .action(.allow), "*>odd": .action(.deny)])
        let body = { (kind: String) in String(decoding: registry.document(kind, "web").value?.body ?? [], as: UTF8.self)
        }
        #expect(body("service-defaults").contains("http") && body("service-resolver").contains(#""3s""#))
        #expect(registry.document(VirtualAddress.kind, "240.0.0.3").value?.name == "web")
        #expect(["EnvoyExtensions", "odd", "sameness-group"].allSatisfy(leftOut.contains))
    }

    @Test func goWritesFieldsThatTheUserHasNotSet() throws {
        let defaults = """
            {"Kind": "service-defaults", "Name": "web", "Protocol": "http", "Mode": "", "MutualTLSMode": "", "ExternalSNI": "",
             "TransparentProxy": {"OutboundListenerPort": 0, "DialedDirectly": false}, "MeshGateway": {"Mode": ""},
             "Expose": {"Checks": false, "Paths": null}, "UpstreamConfig": null, "Destination": null, "RateLimits": null}
            """
        let (registry, leftOut) = try self.restored([(22, defaults)])
        let body = String(
            decoding: try #require(registry.document("service-defaults", "web").value).body, as: UTF8.self)
        #expect(leftOut.isEmpty && !body.contains("DialedDirectly"))
    }

    @Test(
        arguments: [
            ("service-defaults", #""MutualTLSMode":"permissive""#),
            ("service-defaults", #""ExternalSNI":"web.example""#),
            ("service-defaults", #""MaxRequestHeadersKB":96"#),
            ("service-resolver", #""PrioritizeByLocality":{"Mode":"failover"}"#),
            ("ingress-gateway", #""TLS":{"Enabled":true,"SDS":{"ClusterName":"a","CertResource":"b"}}"#),
        ] + Self.extensions)
    func aSettingOfTheMeshComesAlong(kind: String, field: String) throws {
        let (registry, leftOut) = try self.restored([(22, #"{"Kind":"\#(kind)","Name":"web",\#(field)}"#)])
        let stored = try JSONValue.parse(try #require(registry.document(kind, "web").value).body)
        let (name, value) = try #require(try JSONValue.parse(Array("{\(field)}".utf8)).fields.first)
        #expect(leftOut.isEmpty && stored.fields[name] == value)
    }

    private static let extensions: [(String, String)] = [
        ("lua", #""Listener":"inbound","Script":"a = 1""#),
        ("ext-authz", #""Config":{"GrpcService":{"Target":{"URI":"localhost:1"}}}"#),
        ("otel-access-logging", #""Config":{"GrpcService":{"Target":{"Service":{"Name":"a"}}}}"#),
        (
            "wasm",
            #""ListenerType":"inbound","PluginConfig":{"VmConfig":{"Code":{"Local":{"Filename":"/a"}}}},"Protocol":"http""#
        ),
        (
            "property-override",
            #""Patches":[{"Op":"add","Path":"/respect_dns_ttl","ResourceFilter":{"ResourceType":"cluster","TrafficDirection":"outbound"},"Value":false}]"#
        ),
    ].map { ("service-defaults", #""EnvoyExtensions":[{"Name":"builtin/\#($0)","Arguments":{\#($1)}}]"#) }

    @Test func aPeeringIsLeftOutAndItsEntriesComeAlong() throws {
        let entry = """
            {"Kind": "service-intentions", "Name": "db",
             "Sources": [{"Name": "web", "Action": "allow"}, {"Name": "far", "Peer": "other", "Action": "allow"}]}
            """
        let exports: String = """
            {"Kind": "exported-services", "Name": "default",
             "Services": [{"Name": "db", "Namespace": "", "Consumers": [{"Peer": "other", "Partition": "", "SamenessGroup": ""}]}]}
            """
        let (registry, leftOut) = try self.restored([(22, entry), (22, exports), (35, #"{"Name": "other"}"#)])
        #expect(registry.intentions().value.map(\.source) == ["web"])
        #expect(registry.allIntentions().value.count == 2)
        #expect(registry.exportedServices.exports("db", to: "other"))
        #expect(leftOut.hasPrefix("Peerings. Establish them anew") && leftOut.contains("other"))
    }

    @Test func metadataWithTheNameIPStaysText() throws {
        let (registry, _) = try self.restored([
            (0, #"{"Node": "a", "Address": "10.0.0.1", "NodeMeta": {"IP": "auto"}}"#)
        ])
        #expect(registry.node(named: "a").value?.meta.dictionary == ["IP": "auto"])
    }

    @Test func tokensGetNoRightsButTheirOwn() throws {
        let (registry, leftOut) = try self.restored(Self.access)
        let new = try #require(registry.accessToken("aaaaaaaa-0000-4000-8000-000000000001").value)
        #expect(new.grants.policies.isEmpty && new.grants != AccessGrants())
        let policies = registry.documents(StoredAccessPolicy.kind).value.map {
            String(decoding: $0.body, as: UTF8.self)
        }
        #expect(policies.count == 2 && policies.contains { $0.contains("key_prefix") })
        #expect(leftOut.contains("deny everything") && leftOut.contains("auth method missing"))
        let tokens = registry.documents(AccessToken.kind).value
        #expect(tokens.count == 2 && !tokens.contains { String(decoding: $0.body, as: UTF8.self).contains("-secret") })
    }

    @Test func changedBytesAreRefusedOrGiveRowsThatARestoreTakes() throws {
        let whole = try self.bytes(Self.catalog + Self.mesh + Self.access)
        var (random, taken) = (SeededGenerator(seed: 3), 0)
        for _ in 0..<scaled(3000) {
            var bytes = whole
            for _ in 0...random.below(3) {
                let place = random.below(bytes.count)
                bytes[place] = random.chance(50) ? bytes[place] ^ 1 << random.below(8) : UInt8(random.below(256))
            }
            guard var translation = try? self.translation(bytes, piece: 1 + random.below(4000)) else { continue }
            let registry = translation.restorable()
            #expect(try Registry(encodedRows: registry.encodedRows(.restorable)).kvCount == registry.kvCount)
            taken += 1
        }
        #expect((scaled(500)..<scaled(2900)).contains(taken))
    }
}
