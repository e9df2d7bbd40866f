import AccessPolicy
import AgentConfig
import AutoConfig
import Certificates
import Foundation
import ServerDiscovery
import TestSupport
import Testing
import Units

@Suite struct AutoConfigKeysTests {
    private static let client = """
        tls { defaults { ca_file = "/ca.pem" } }
        auto_config { enabled = true, intro_token_file = "/jwt", server_addresses = ["10.0.0.1"] }
        """

    private static func server(_ keys: String) -> String {
        """
        server = true
        bootstrap_expect = 1
        auto_config { authorization { enabled = true, static { \(keys) } } }
        """
    }

    private func configuration(_ text: String, _ more: String = "") throws -> AgentConfiguration {
        try load("-data-dir", "/d", "-hcl", text, "-hcl", more)
    }

    @Test func aClientAgentNeedsNoOtherKeyAndGetsNoWarning() throws {
        let made = try self.configuration(Self.client, #"tls { internal_rpc { ca_file = "/own.pem" } }"#)
        #expect(made.retryJoin == ["10.0.0.1"])
        #expect(made.introduction?.tokenFile == "/jwt" && made.introduction?.authority == "/own.pem")
        #expect(made.warnings == [])
    }

    @Test func serverAddressesHasTheItemsOfRetryJoin() throws {
        let more = """
            retry_join = ["a"]
            auto_config { server_addresses = ["b:8301", "provider=aws tag_key=k tag_value=v", "exec=list {{ x }}"] }
            """
        let made = try self.configuration(Self.client, more)
        #expect(made.joinAddresses.map(\.host) == ["a", "10.0.0.1", "b"])
        #expect(made.joinItems.map(\.name) == ["provider=aws (tag k: v)", "exec=list"])
    }

    @Test func validateNamesEachFaultOnceAndShowsNoSecret() throws {
        let text = #"auto_config { enabled = true, server_addresses = ["provider=gce credentials=CANARY"] }"#
        let made = try withFiles(["a.hcl": "data_dir = \"/d\"\nbind_addr = \"127.0.0.1\"\n\(text)"]) {
            AgentConfiguration.examine(paths: ["\($0)/a.hcl"])
        }
        let problems = made.problems.map { "\($0)" }
        try #require(problems.count == 2)
        #expect(problems[0].contains("auto_config.enabled: needs tls.internal_rpc.ca_file"))
        #expect(problems[1].contains("auto_config.server_addresses: Serai can't ask the provider gce"))
        #expect(!problems.joined().contains("CANARY") && made.warnings == [])
    }

    @Test func aServerTakesTheSettingsOfAnAuthMethod() throws {
        let keys = #"""
            jwks_url = "https://a.example/keys", jwt_supported_algs = ["ES256"], bound_issuer = "a"
            bound_audiences = ["b"], claim_mappings = { "/A/b" = "name" }, list_claim_mappings = { g = "groups" }
            expiration_leeway = "1m", not_before_leeway = "1500ms", clock_skew_leeway = "-1s"
            claim_assertions = ["value.name == \"${node}\""]
            """#
        let made = try self.configuration(Self.server(keys))
        let method = try #require(made.admission).method
        #expect(made.admission?.assertions == [#"value.name == "${node}""#])
        #expect(method.keysURL == "https://a.example/keys" && method.algorithms == ["ES256"])
        #expect(method.issuer == "a" && method.audiences == ["b"])
        #expect(method.claims == ["/A/b": "name"] && method.listClaims == ["g": "groups"])
        #expect(method.expirationLeeway == 60 && method.notBeforeLeeway == 2 && method.clockSkewLeeway == -1)
        #expect(made.warnings == [])
    }

    @Test(arguments: [
        (Self.client + "\nserver = true", "auto_config.enabled: is only for client agents"),
        ("auto_config { enabled = true }", "auto_config.enabled: needs tls.internal_rpc.ca_file"),
        ("auto_config { authorization { enabled = true } }", "auto_config.authorization.enabled: is only for servers"),
        (Self.client.replacingOccurrences(of: "10.0.0.1", with: "a:b"), "auto_config.server_addresses: "),
        ("ca_file = \"/a\"\nauto_config { enabled = true }", "auto_config.server_addresses: a client agent needs"),
        (Self.server(""), "auto_config.authorization.static: exactly one of"),
        (Self.server(#"jwks_ca_cert = "x""#), "auto_config.authorization.static.jwks_ca_cert: needs jwks_url"),
        (Self.server(#"clock_skew_leeway = "5""#), "auto_config.authorization.static.clock_skew_leeway: \"5\" is not"),
        ("auto_encrypt { ip_san = \((1...17).map { "10.1.0.\($0)" }) }", "auto_encrypt.ip_san: may have 16"),
        ("auto_encrypt { dns_san = \((1...33).map { "a\($0)" }) }", "auto_encrypt.dns_san: may have 32"),
    ])
    func aWrongKeyIsRefusedByName(text: String, expected: String) {
        #expect(complaint("-data-dir", "/d", "-hcl", text).contains(expected))
    }

    @Test(arguments: [
        (#"auto_config { intro_token = "secret" }"#, "auto_config.intro_token: has no effect without"),
        (#"auto_config { authorization { static { bound_issuer = "a" } } }"#, "static: has no effect without"),
        ("auto_config { authorization { static { allow_reuse = false } } }", "allow_reuse has no effect"),
        ("auto_encrypt { tls = true }", "auto_encrypt.tls has no effect"),
        (#"auto_encrypt { dns_san = ["server.dc1.consul"] }"#, "\"server.dc1.consul\" is left out"),
        (#"auto_encrypt { ip_san = ["host"] }"#, "\"host\" is left out"),
        ("tls { grpc { use_auto_cert = false } }", "use_auto_cert: false has no effect"),
    ])
    func aKeyWithoutEffectIsWarnedOf(text: String, expected: String) throws {
        let made = try self.configuration(#"retry_join = ["10.0.0.1"]"#, text)
        #expect(made.warnings.contains { $0.contains(expected) })
        #expect(!made.warnings.joined().contains("secret"))
        #expect(made.introduction == nil && made.admission == nil && made.extraNames == ServedNames.none)
    }

    @Test func theNamesOfBothBlocksAreAdded() throws {
        let more = """
            auto_encrypt { dns_san = ["A.example."], ip_san = ["10.1.0.1"] }
            auto_config { dns_sans = ["a.example", "b.example"], ip_sans = ["fd00::1"] }
            """
        let names = try self.configuration(Self.client, more).extraNames
        #expect(names.dns == ["a.example", "b.example"])
        #expect(names.addresses == [IPAddress("10.1.0.1"), IPAddress("fd00::1")].compactMap(\.self))
    }

    @Test func theFilesAreReadOrTheirFaultIsNamed() throws {
        func authority() throws -> String {
            let cluster = try CertificateAuthority(.generate())
            let node = try NodeIdentity(clusterID: cluster.clusterID, role: .server, name: "s", nodeID: NodeID(1))
            return try cluster.issue(node, key: .generate()).authorityPEM
        }
        func result(jwt: String, ca: String) throws -> String {
            try withFiles(["jwt": jwt, "ca": ca]) { folder in
                var files = try #require(try self.configuration(Self.client).introduction)
                (files.tokenFile, files.authority) = ("\(folder)/jwt", "\(folder)/ca")
                do { return JoinJWT(try files.proof(datacenter: "dc1").text)?.jwt.exposed ?? "" } catch {
                    return "\(error)"
                }
            }
        }
        let own = try authority()
        #expect(try result(jwt: "\u{FEFF}a.b.c\r\n", ca: own + own) == "a.b.c")
        #expect(try result(jwt: "", ca: own).contains("does not contain a JWT"))
        #expect(try result(jwt: "hvs.secret", ca: own).hasSuffix("three parts with dots between them"))
        #expect(try result(jwt: "a.b." + String(repeating: "c", count: 32_768), ca: own).contains("longer than 32768"))
        #expect(try result(jwt: "a.b.c", ca: own + authority()).contains("the CAs of 2 clusters"))
        #expect(try result(jwt: "a.b.c", ca: "text").contains("can't read the cluster's CA"))
    }
}
