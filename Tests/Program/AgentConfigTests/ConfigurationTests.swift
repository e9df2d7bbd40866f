import APIModel
import AgentConfig
import Certificates
import ClusterAPI
import DNSServer
import Foundation
import HTTPAPI
import LocalAgent
import MeshPolicy
import Raft
import Registry
import Replica
import TestSupport
import Testing
import Units

@Suite("Flags")
struct FlagTests {
    @Test("A server of a new cluster needs no more than its role and a folder, and has Consul's ports")
    func aServerOfANewClusterNeedsOnlyItsRoleAndAFolder() throws {
        let made = try load("-server", "-bootstrap-expect", "1", "-data-dir", "/data")
        #expect(made.server && made.bootstrapExpect == 1 && made.dataDirectory == "/data")
        #expect(made.nodeName == "host-1" && made.datacenter == "dc1" && made.domain == "consul")
        #expect(made.ports.http == 8500 && made.ports.dns == 8600 && made.ports.server == 8300)
        #expect(made.ports.grpc == nil)
        #expect(made.bindAddress == "0.0.0.0" && made.advertiseAddress == "10.0.0.7")
        #expect(made.httpAddresses == ["127.0.0.1"])
        #expect(!made.leaveOnTerminate && made.skipLeaveOnInterrupt)
        #expect(made.warnings.isEmpty)
    }

    @Test func flagsTakeOneOrTwoDashesAndAnEqualsSign() throws {
        let made = try load(
            "--server=true", "-bootstrap-expect=3", "--data-dir", "d", "-node=n.1", "-retry-join", "a",
            "--retry-join=b:9", "-http-port=-1", "-node-meta", "rack:4", "-node-meta=row=b:c", "-log-level=info")
        #expect(made.bootstrapExpect == 3)
        #expect(made.dataDirectory == "/start/d")
        #expect(made.nodeName == "n.1")
        #expect(made.retryJoin == ["a", "b:9"])
        #expect(made.joinAddresses.map(\.port) == [8300, 9])
        #expect(made.ports.http == nil)
        #expect(made.nodeMeta == ["rack": "4", "row": "b:c"])
    }

    @Test func anAgentHasALocality() throws {
        #expect(try load("-dev").locality == nil)
        let made = try load("-dev", "-hcl", #"locality { region = "west" zone = "a" }"#)
        #expect(made.locality == Locality(region: "west", zone: "a"))
    }

    @Test func anUnknownFlagIsNamedWithItsNearestNeighbour() {
        #expect(
            complaint("-bootstrap-expct", "1") == "flag provided but not defined: -bootstrap-expct "
                + "(did you mean -bootstrap-expect?)")
        #expect(complaint("-quux") == "flag provided but not defined: -quux")
    }

    @Test func aFlagWithoutItsArgumentOrOfTheWrongKindIsRefused() {
        #expect(complaint("-data-dir") == "-data-dir: flag needs an argument")
        #expect(complaint("-bootstrap-expect", "three") == "-bootstrap-expect: must be a whole number, not three")
        #expect(complaint("-server=maybe") == "-server: must be true or false, not maybe")
        #expect(complaint("-node-meta", "rack") == "-node-meta: must be key:value, not rack")
        #expect(complaint("server") == "-server: unexpected argument; the agent accepts only flags")
    }

    @Test func everyFlagStandsInTheHelpOnALineOfItsOwn() {
        let lines = AgentFlags.help.split(separator: "\n")
        #expect(lines.count > 30)
        #expect(lines.contains { $0.hasPrefix("  -retry-join ") })
    }

    @Test("-dev is one server whose RPC port stays on loopback, and warns of an open API")
    func developmentStaysOnLoopback() throws {
        let made = try load("-dev")
        #expect(made.server && made.development && made.bootstrapExpect == 1)
        #expect(made.bindAddress == "127.0.0.1" && made.advertiseAddress == "127.0.0.1")
        #expect(made.ports.grpc == 8502 && made.logLevel == .debug && made.dataDirectory.isEmpty)
        let open = try load("-dev", "-client", "0.0.0.0")
        #expect(made.warnings.isEmpty && open.bindAddress == "127.0.0.1")
        #expect(
            open.warnings == ["-dev has no protection: everybody who reaches 0.0.0.0 can read and change everything"])
        #expect(
            complaint("-dev", "-bind", "10.0.0.7")
                == "bind_addr: -dev keeps its RPC port on loopback, not on 10.0.0.7: use -client for the API, or "
                + "-server -bootstrap-expect 1 -data-dir DIR for a server that others join")
    }
}

@Suite("Files")
struct FileTests {
    @Test(
        "Files of a folder are merged in lexical order: maps merge, lists append, the last scalar wins; flags win over all"
    )
    func filesMergeInLexicalOrder() throws {
        let files = [
            "10-base.json": """
            {"server": true, "bootstrap_expect": 3, "data_dir": "/d", "datacenter": "East", "retry_join": ["a"],
             "ports": {"http": 1000, "dns": 2000}, "node_meta": {"a": "1", "b": "1"}, "log_level": "warn",
             "service": {"name": "web", "port": 80}}
            """,
            "9-late.json": """
            {"retry_join": "b", "ports": {"dns": 3000}, "node_meta": {"b": "2"}, "log_level": "err",
             "services": [{"name": "db", "tags": ["x"]}], "check": {"name": "c", "ttl": "10s"}, "bind_addr": "10.1.1.1"}
            """,
            "ignored.txt": "{",
        ]
        let made = try withFiles(files) { try load("-config-dir", $0, "-node", "flag", "-retry-join", "c") }
        #expect(made.ports.http == 1000 && made.ports.dns == 3000)
        #expect(made.retryJoin == ["a", "b", "c"])
        #expect(made.nodeMeta == ["a": "1", "b": "2"])
        #expect(made.logLevel == .error && made.nodeName == "flag" && made.datacenter == "east")
        #expect(made.advertiseAddress == "10.1.1.1")
        #expect(made.serviceDefinitions.map(\.name) == ["web", "db"])
        #expect(made.serviceDefinitions.map(\.port) == [80, 0] && made.serviceDefinitions[1].tags == ["x"])
        #expect(made.checkDefinitions.map(\.name) == ["c"] && made.checkDefinitions[0].ttl == .seconds(10))
        #expect(made.warnings.count == 1 && made.warnings[0].contains("/ignored.txt: is ignored: "))
    }

    @Test func timingsLimitsAndFacesAreRead() throws {
        let text = """
            {"raft": {"heartbeat_interval": "50ms", "election_timeout_min": "400ms", "election_timeout_max": "1.5s",
                      "snapshot_threshold": 1000, "trailing_logs": 0},
             "performance": {"leave_drain_time": "1m30s"}, "alt_domain": "Other.",
             "session_ttl_min": "1s", "limits": {"kv_max_value_size": 1024},
             "dns_config": {"only_passing": true, "service_ttl": {"*": "5s"}, "soa": {"min_ttl": 7}},
             "check_output_max_size": 100}
            """
        let made = try withFiles(["a.json": text]) {
            try load("-server", "-bootstrap", "-data-dir", "/d", "-config-file", $0 + "/a.json")
        }
        #expect(made.bootstrapExpect == 1)
        #expect(
            made.replica.raft.heartbeatInterval == .milliseconds(50)
                && made.replica.raft.electionTimeoutMax == .milliseconds(1500))
        #expect(made.replica.snapshotThreshold == 1000 && made.replica.trailingLogs == 0)
        #expect(made.alternativeDomain == "other" && made.performance.leaveDrainTime == .seconds(90))
        #expect(made.http.sessionTTLMinimum == .seconds(1))
        #expect(made.http.kvMaximumValue == ByteCount(1024))
        #expect(made.dns.onlyPassing && made.dns.serviceTimeToLive == ["*": 5] && made.dns.authorityMinimum == 7)
        #expect(made.local.checkOutputLimit == 100)
    }

    @Test func thePolicyOfTheMeshIsRead() throws {
        let text = """
            default_intention_policy = "allow"
            config_entries {
              bootstrap {
                kind   = "proxy-defaults"
                name   = "global"
                config { protocol = "http" }
              }
              bootstrap {
                kind    = "service-intentions"
                name    = "api"
                sources = [{ name = "web", action = "allow" }]
              }
            }
            """
        let made = try withFiles(["a.hcl": text]) {
            try load("-server", "-bootstrap", "-data-dir", "/d", "-config-dir", $0)
        }
        #expect(made.http.intentionFallback == .allow)
        #expect(made.configEntries.map(\.kind) == [.proxyDefaults, .serviceIntentions])
        #expect(made.configEntries[1].intentions.map(\.source) == ["web"])
        #expect(try load("-data-dir", "/d", "-retry-join", "a").http.intentionFallback == .deny)
        #expect(
            try complaint(inFile: #"{"default_intention_policy": "maybe"}"#)
                == "FOLDER/a.json:1:2: default_intention_policy: must be allow or deny, not maybe")
        let wrong = try complaint(
            inFile: #"{"config_entries": {"bootstrap": [{"Kind": "service-defaults", "Foo": 1}]}}"#)
        #expect(wrong.contains(#"entry 1: invalid config key "Foo""#), "\(wrong)")
    }

    @Test func whatTheMeshBeginsWithIsRead() throws {
        let text = """
            ports { sidecar_min_port = 30000, sidecar_max_port = 30010 }
            connect {
              enabled     = true
              ca_provider = "consul"
              ca_config {
                leaf_cert_ttl         = "24h"
                csr_max_per_second    = 10
                private_key           = "key"
                root_cert             = "root"
              }
            }
            """
        let made = try withFiles(["a.hcl": text]) {
            try load("-data-dir", "/d", "-retry-join", "a", "-config-dir", $0)
        }
        #expect(made.local.sidecarPorts == 30_000...30_010)
        #expect(made.meshAuthority.leafLife == 86_400 && made.meshAuthority.requestsPerSecond == 10)
        #expect(made.meshMaterial.privateKey == "key" && made.meshMaterial.rootCertificate == "root")
        #expect(made.warnings.count == 1 && made.warnings[0].contains("the mesh is always on"))
        let spelt = #"LeafCertTTL = "24h", IntermediateCertTTL = "4380h", RotationPeriod = "1h""#
        let camel = try load("-dev", "-hcl", "connect { ca_config { \(spelt) } }")
        #expect(camel.meshAuthority.leafLife == 86_400 && camel.meshAuthority.intermediateLife == 4380 * 3600)
        #expect(camel.warnings.count == 1 && camel.warnings[0].contains("rotation_period has no effect"))
        for (text, answer) in [
            (
                #"{"connect": {"ca_provider": "aws-pca", "ca_config": {"ExistingARN": "x"}}}"#,
                #"connect.ca_provider: "aws-pca" is not offered, only "consul" and "vault""#
            ),
            (#"{"connect": {"ca_config": {"leaf_cert_ttl": "1m"}}}"#, "ca_config: LeafCertTTL: must be at least 1h"),
            (#"{"ports": {"sidecar_min_port": 40000}}"#, "40000 is more than sidecar_max_port, 21255"),
            (#"{"ports": {"sidecar_max_port": 70000}}"#, "ports.sidecar_max_port: must be at most 65535, not 70000"),
        ] {
            #expect(try complaint(inFile: text).contains(answer), "\(text)")
        }
    }

    @Test func checksTakeTheTLSThatConsulSpeaksRPCWith() throws {
        let text = """
            enable_agent_tls_for_checks = true
            ca_file = "outer-ca"
            tls {
              defaults { cert_file = "cert", key_file = "key", ca_path = "folder" }
              internal_rpc { key_file = "inner-key" }
            }
            """
        func read(_ text: String) throws -> AgentConfiguration {
            try withFiles(["a.hcl": text]) { try load("-data-dir", "/d", "-retry-join", "a", "-config-dir", $0) }
        }
        let made = try read(text)
        var files = CheckTLSFiles()
        files.authority = "outer-ca"
        files.authorityFolder = "folder"
        files.certificate = "cert"
        files.key = "inner-key"
        #expect(made.checkTLS == files)
        #expect(
            made.warnings.count == 1 && made.warnings[0].hasSuffix("ca_file is an old name: use tls.defaults.ca_file"))
        let off = try read(#"tls { internal_rpc { ca_file = "ca" } }"#)
        #expect(off.checkTLS == nil)
        #expect(
            off.warnings.count == 1
                && off.warnings[0].contains(
                    "/a.hcl:1:22: tls.internal_rpc.ca_file has no effect without enable_agent_tls_for_checks: "),
            "\(off.warnings)")
        let half = try read("enable_agent_tls_for_checks = true\ntls { defaults { cert_file = \"cert\" } }")
        #expect(half.warnings.count == 1 && half.warnings[0].contains("checks present no certificate"))
    }

    @Test func autopilotsFirstSettingsAreRead() throws {
        let text = """
            autopilot {
              cleanup_dead_servers = false
              last_contact_threshold = "1s"
              min_quorum = 3
              redundancy_zone_tag = "zone"
            }
            """
        let made = try withFiles(["a.hcl": text]) {
            try load("-server", "-bootstrap", "-data-dir", "/d", "-config-dir", $0)
        }
        #expect(!made.autopilot.cleanupDeadServers && made.autopilot.minQuorum == 3)
        #expect(made.autopilot.lastContactThreshold == .seconds(1) && made.autopilot.maxTrailingLogs == 250)
        #expect(made.autopilot.serverStabilizationTime == .seconds(10))
        #expect(made.warnings.count == 1)
        #expect(
            try complaint(inFile: #"{"autopilot": {"min_quorum": -1}}"#).hasSuffix("min_quorum: must not be negative"))
    }

    @Test func theRaftMultiplierStretchesOnlyWhatRaftDoesNotName() throws {
        let text = #"{"performance": {"raft_multiplier": 3}, "raft": {"election_timeout_max": "9s"}}"#
        let made = try withFiles(["a.json": text]) {
            try load("-server", "-bootstrap", "-data-dir", "/d", "-config-dir", $0)
        }
        #expect(made.replica.raft.heartbeatInterval == .milliseconds(300))
        #expect(made.replica.raft.storageStallMax == .milliseconds(4500))
        #expect(made.autopilot.lastContactThreshold == .milliseconds(600))
        #expect(
            made.replica.raft.electionTimeoutMin == .seconds(3) && made.replica.raft.electionTimeoutMax == .seconds(9))
    }

    @Test func eventLoopsLeaveOneProcessorUnlessTheyAreNamed() throws {
        let made = try withFiles(["a.json": #"{"performance": {"event_loops": 7}}"#]) {
            try load("-server", "-bootstrap", "-data-dir", "/d", "-config-dir", $0)
        }
        #expect(made.performance.eventLoops == 7)
        #expect(AgentConfiguration.Performance().eventLoops >= 1)
        #expect(
            try complaint(inFile: #"{"performance": {"event_loops": 0}}"#).hasSuffix("must be from 1 to 1024, not 0"))
    }

    @Test func theWebInterfaceIsOffUnlessItIsWanted() throws {
        func read(_ text: String, _ flags: String...) throws -> AgentConfiguration {
            try withFiles(["a.hcl": text]) { folder in
                try AgentConfiguration.load(
                    arguments: ["-server", "-bootstrap", "-data-dir", "/d", "-config-dir", folder] + flags,
                    machine: machine)
            }
        }
        #expect(try read("").webUI == nil)
        #expect(try load("-dev").webUI?.contentPath == "/ui/")
        #expect(try read("ui_config { enabled = false }", "-dev").webUI == nil)
        #expect(try read("ui = true").webUI != nil)
        #expect(try read("", "-ui", "-ui-content-path", "a/b").webUI?.contentPath == "/a/b/")
        let made = try read(
            """
            ui_config {
              enabled = true
              content_path = "/"
              metrics_provider = "prometheus"
              metrics_proxy {
                base_url = "http://10.0.0.9:9090/"
                add_headers = [{ name = "X-Team", value = "shop" }]
              }
              dashboard_url_templates { service = "https://g/{{Service.Name}}", node = "https://g/n" }
            }
            """)
        #expect(made.webUI?.contentPath == "/")
        #expect(made.webUI?.serviceDashboard == "https://g/{{Service.Name}}")
        let script = complaint("-dev", "-hcl", #"ui_config { dashboard_url_templates { service = "javascript:1" } }"#)
        #expect(script.hasSuffix("dashboard_url_templates: service must be an http or https URL, not javascript:1"))
        #expect(made.warnings.contains { $0.contains("ui_config.dashboard_url_templates.node has no effect") })
        #expect(made.metricsProxy?.baseURL == "http://10.0.0.9:9090")
        #expect(made.metricsProxy?.paths == ["/api/v1/query", "/api/v1/query_range"])
        #expect(made.metricsProxy?.headers == ["X-Team": "shop"])
        #expect(complaint("-dev", "-hcl", #"ui_config { metrics_provider = "x" }"#).hasSuffix("prometheus, not x"))
        #expect(try read("http_config { allowed_hosts = [\"a.b\"] }").http.allowedHosts == ["a.b", machine.hostName])
    }
}

@Suite("Validation")
struct ValidationTests {
    /// Users often specify these addresses on the command line.
    @Test func missingAddressesToJoinAreAWarningOfFilesAlone() throws {
        let made = try withFiles(["a.json": #"{"data_dir": "/d", "server": true}"#]) {
            AgentConfiguration.examine(paths: [$0], machine: machine)
        }
        #expect(made.problems.isEmpty && made.warnings.count == 2)
        #expect(
            made.warnings.first
                == "retry_join: a server without bootstrap_expect joins other servers: set the address of at least one (here or by the agent's flags)"
        )
        #expect(made.warnings.last?.hasPrefix("join_token_file: this node has nothing to join with") == true)
    }

    @Test(
        "What makes no sense is refused with its key",
        arguments: [
            (
                ["-server", "-bootstrap"],
                "data_dir: must be set (-data-dir DIR); only serai agent -dev, for tests, needs none"
            ),
            (["-data-dir", "/d"], "retry_join: a client agent needs at least one server to join"),
            (["-data-dir", "/d", "-bootstrap-expect", "3"], "bootstrap_expect: is only for servers: set server"),
            (
                ["-data-dir", "/d", "-server", "-bootstrap-expect", "3"],
                "retry_join: with bootstrap_expect 3, a server needs the addresses of the other servers"
            ),
            (
                ["-data-dir", "/d", "-server"],
                "retry_join: a server without bootstrap_expect joins other servers: set the address of at least one"
            ),
            (
                ["-data-dir", "/d", "-server", "-bootstrap", "-http-port", "70000"],
                "ports.http: must be a port from 1 to 65535, or -1 to turn it off, not 70000"
            ),
            (
                ["-data-dir", "/d", "-server", "-bootstrap", "-dns-port", "8500"],
                "ports.dns: is 8500, the same port as ports.http"
            ),
            (["-data-dir", "/d", "-server", "-bootstrap", "-server-port", "-1"], "ports.server: can't be turned off"),
            (
                ["-data-dir", "/d", "-server", "-bootstrap", "-bind", "host"],
                "bind_addr: \"host\" is not an IP address"
            ),
            (
                ["-data-dir", "/d", "-server", "-bootstrap", "-advertise", "0.0.0.0"],
                "advertise_addr: can't be 0.0.0.0: other nodes must be able to connect to it"
            ),
            (
                ["-data-dir", "/d", "-server", "-bootstrap", "-node", "a b"],
                "node_name: must be 1 to 128 letters, digits, ., - and _, not \"a b\""
            ),
            (
                ["-data-dir", "/d", "-server", "-bootstrap", "-datacenter", "a.b"],
                "datacenter: must be at most 63 letters, digits, - and _, not a.b"
            ),
            (
                ["-data-dir", "/d", "-retry-join", "a:b"],
                "retry_join: \"a:b\" is not a host, host:port or [address]:port"
            ),
            (
                ["-data-dir", "/d", "-server", "-bootstrap", "-bootstrap-expect", "3"],
                "bootstrap: can't be used together with bootstrap_expect"
            ),
            (
                ["-data-dir", "/d", "-retry-join", "a", "-join-token", "t", "-join-token-file", "f"],
                "join_token: and join_token_file are both set; remove one"
            ),
            (
                ["-data-dir", "/d", "-server", "-bootstrap", "-log-level", "loud"],
                "log_level: must be trace, debug, info, warn or error, not loud"
            ),
            (
                ["-dev", "-ui-content-path", "a b"],
                "ui_config.content_path: can only have letters, digits, -, _ and /, not a b"
            ),
            (["-dev", "-ui-content-path", "/v1/ui"], "ui_config.content_path: can't begin with /v1: the API is there"),
        ])
    func whatMakesNoSenseIsRefused(arguments: [String], text: String) {
        var found = "accepted"
        do {
            _ = try AgentConfiguration.load(arguments: arguments, machine: machine)
        } catch {
            found = "\(error)"
        }
        #expect(found == text)
    }

    @Test func electionsMustTakeLongerThanHeartbeats() throws {
        #expect(
            try complaint(inFile: #"{"raft": {"heartbeat_interval": "600ms"}}"#)
                == "raft.election_timeout_min: must be at least twice raft.heartbeat_interval")
        #expect(
            try complaint(inFile: #"{"raft": {"election_timeout_min": "2s", "election_timeout_max": "1s"}}"#)
                == "FOLDER/a.json:1:41: raft.election_timeout_max: must exceed raft.election_timeout_min")
    }

    @Test func severalAddressesAreForAPersonToChooseFrom() {
        let two = AgentConfiguration.Machine(
            hostName: "h", addresses: ["10.0.0.1", "10.0.0.2", "fd00::1"], workingDirectory: "/")
        var found = ""
        do {
            _ = try AgentConfiguration.load(arguments: ["-server", "-bootstrap", "-data-dir", "/d"], machine: two)
        } catch {
            found = "\(error)"
        }
        #expect(found.contains("10.0.0.1, 10.0.0.2") && !found.contains("fd00"))
    }

    @Test func joinAddressesAreHostsNamesAndIPv6() throws {
        let made = try load(
            "-data-dir", "/d", "-retry-join", "name", "-retry-join", "[fd00::1]:99", "-retry-join", "fd00::2",
            "-retry-join", "1.2.3.4:8301")
        #expect(made.joinAddresses.map(\.host) == ["name", "fd00::1", "fd00::2", "1.2.3.4"])
        #expect(made.joinAddresses.map(\.port) == [8300, 99, 8300, 8301])
        #expect(made.warnings == ["retry_join: 1.2.3.4:8301 is Consul's gossip port; Serai's servers listen on 8300"])
    }

    @Test func anEvenNumberOfServersIsRemarkedOn() throws {
        let made = try load("-server", "-bootstrap-expect", "4", "-data-dir", "/d", "-retry-join", "a")
        #expect(made.warnings == ["bootstrap_expect: 4 servers tolerate only as many failures as 3; use an odd number"])
    }
}
