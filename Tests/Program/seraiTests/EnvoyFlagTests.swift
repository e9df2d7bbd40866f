import ArgumentParser
import Foundation
import MeshCommands
import Terminal
import Testing
import serai

struct EnvoyFlagTests {
    private static let client =
        "http-addr token token-file ca-file ca-path client-cert client-key tls-server-name namespace partition"

    /// The flags of Consul's commands. A name with `!` takes no value.
    @Test(arguments: [
        (
            "connect envoy",
            """
            proxy-id node-name mesh-gateway! gateway sidecar-for envoy-binary admin-access-log-path admin-bind bootstrap! \
            no-central-config! grpc-addr grpc-ca-file grpc-ca-path envoy-version register! address envoy-ready-bind-address \
            envoy-ready-bind-port wan-address bind-address service expose-servers! deregister-after-critical \
            omit-deprecated-tags! prometheus-backend-port prometheus-scrape-path prometheus-ca-file prometheus-ca-path \
            prometheus-cert-file prometheus-key-file ignore-envoy-compatibility! enable-config-gen-logging!
            """
        ),
        ("services register", "id name address port socket meta tag tagged-address kind datacenter stale!"),
        (
            "acl token update",
            """
            meta! accessor-id id description policy-id append-policy-id policy-name append-policy-name role-id role-name \
            append-role-id append-role-name service-identity append-service-identity node-identity append-node-identity var \
            append-templated-policy replace-templated-policy append-templated-policy-file replace-templated-policy-file \
            merge-policies! merge-roles! merge-service-identities! merge-node-identities! datacenter stale!
            """
        ),
    ])
    func everyFlagOfConsulIsKnown(command: String, flags: String) {
        for flag in "\(flags) \(Self.client)".split(separator: " ") {
            let words = flag.hasSuffix("!") ? ["-\(flag.dropLast())=true"] : ["-\(flag)", "1"]
            #expect(throws: Never.self, "-\(flag)") {
                try Serai.parseAsRoot(Arguments.normalised(command.split(separator: " ").map(String.init) + words))
            }
        }
    }

    // MARK: - Gateways

    @Test(arguments: [
        ("10.0.0.5:80", "10.0.0.5", 80), ("10.0.0.5", "10.0.0.5", 8443), ("10.0.0.5:", "10.0.0.5", 8443),
        (":80", "0.0.0.0", 80), ("[::1]:80", "::1", 80), ("::1", "::1", 8443), ("edge.example:80", "edge.example", 80),
        (#"{{ GetAllInterfaces | include "address" "^127.0.0.1$" | attr "address" }}:80"#, "127.0.0.1", 80),
    ])
    func addressesAreReadAsConsulReadsThem(text: String, host: String, port: Int) throws {
        #expect(try GatewayAddresses.parse(text, flag: "address") == .init(host: host, port: port))
    }

    private func registration(_ line: String, isLocal: Bool = true) throws -> String {
        let options = try GatewayOptions.parse(Arguments.normalised(line.split(separator: " ").map(String.init)))
        let json = try options.registration(id: nil, try options.addresses()).json { _ in isLocal }
        return String(decoding: json, as: UTF8.self)
    }

    @Test(arguments: [
        ("-gateway api -address edge.example", "-address"), ("-gateway api -wan-address 1.2.3.4:70000", "-wan-address"),
        ("-gateway api -address {{Nothing}}", "-address"), ("-gateway api -bind-address 1.2.3.4:80", "-bind-address"),
        ("-gateway api -bind-address a=edge.example:80", "-bind-address"),
        ("-gateway api -deregister-after-critical soon", "-deregister-after-critical"),
        ("-gateway ingress -mesh-gateway", "-mesh-gateway"),
        ("-gateway api -peering-address :8444", "-peering-address"),
        ("-gateway mesh -peering-address 1.2.3.4", "-peering-address"),
    ])
    func aWrongFlagIsNamed(line: String, flag: String) {
        let failure = #expect(throws: CommandFailure.self) { try self.registration(line) }
        #expect(failure?.text.contains(flag) == true)
    }

    @Test func theAddressesOfAGatewayAreRegistered() throws {
        let both = "-gateway terminating -address 10.0.0.5:80 -wan-address 1.2.3.4:81"
        let tagged =
            #""TaggedAddresses":{"lan":{"Address":"10.0.0.5","Port":80},"wan":{"Address":"1.2.3.4","Port":81}}"#
        #expect(try self.registration(both).contains(tagged))
        #expect(try self.registration(both).contains(#""envoy_gateway_bind_tagged_addresses":true"#))
        #expect(try !self.registration(both, isLocal: false).contains("Proxy"))
        let bound = try self.registration(both + " -bind-address main=0.0.0.0:90")
        #expect(bound.contains(#""envoy_gateway_bind_addresses":{"main":{"Address":"0.0.0.0","Port":90}}"#))
        #expect(bound.contains(#""envoy_gateway_no_default_bind":true"#) && bound.contains(#""TCP":"127.0.0.1:90""#))
    }

    @Test(arguments: ["-gateway mesh", "-mesh-gateway", "-gateway mesh -mesh-gateway -expose-servers"])
    func aMeshGatewayIsCheckedAtItsPort(flags: String) throws {
        let json: String = try self.registration(flags + " -address 10.0.0.5:80")
        #expect(json.contains(#""Kind":"mesh-gateway""#) && json.contains(#""TCP":"10.0.0.5:80""#))
    }

    @Test(arguments: [true, false]) func theAddressForPeersIsBoundIfItIsLocal(isLocal: Bool) throws {
        let json: String = try self.registration("-gateway mesh -peering-address 1.2.3.4:8444", isLocal: isLocal)
        #expect(json.contains(#""TaggedAddresses":{"peering":{"Address":"1.2.3.4","Port":8444}}"#))
        #expect(json.contains(#""envoy_gateway_bind_addresses":{"peering":"#) == isLocal)
        #expect(!json.contains("no_default_bind"))
    }

    @Test func anAPIGatewayNeedsNoPortForItsCheck() throws {
        let json = try self.registration("-gateway api -deregister-after-critical 30m")
        #expect(
            json.contains(#"{"DeregisterCriticalServiceAfter":"30m","Name":"Envoy is connected to its agent","TTL":"#))
    }

    // MARK: - The way to the agent

    /// The agent has 8502 without TLS and 8503 with it, or only one of them.
    @Test(arguments: [
        ("", [8502, 8503], 8502, false), ("", [8503], 8503, true), ("--grpc-ca-file=ca", [8502, 8503], 8503, true),
        ("--grpc-addr=127.0.0.1:8503", [8502, 8503], 8503, true),
        ("--grpc-addr=127.0.0.1:8502 --grpc-ca-path=ca", [8502, 8503], 8502, false),
        ("--grpc-addr=HTTPS://localhost:9000", [8502], 9000, true),
        ("--grpc-addr=http://127.0.0.1:9000 --grpc-ca-file=ca", [8503], 9000, false),
        ("--grpc-addr=unix://a.sock", [8502, 8503], 0, false), ("--grpc-addr=unix://a.sock", [8503], 0, true),
        ("--grpc-addr=unix://a.sock --grpc-ca-file=ca", [8502, 8503], 0, true),
    ])
    func envoySpeaksWhatTheAgentSpeaks(line: String, ports: [Int], port: Int, usesTLS: Bool) throws {
        let offered = try ports.map { try XdsAddress("0.0.0.0:\($0)", usesTLS: $0 == 8503) }
        let connection = try XdsOptions.parse(line.split(separator: " ").map(String.init)).connection(
            offered, CommandEnvironment([:]))
        #expect(
            connection.agent == (port == 0 ? .socket(path: "a.sock") : .address(.init(host: "127.0.0.1", port: port))))
        #expect(connection.usesTLS == usesTLS)
    }

    @Test func metricsOverTLSNeedAllTheirFiles() throws {
        let failure = #expect(throws: CommandFailure.self) {
            try PrometheusOptions.parse(["--prometheus-cert-file=a", "--prometheus-key-file=b"]).metrics()
        }
        #expect(failure?.text.contains("-prometheus-ca-file") == true)
    }
}
