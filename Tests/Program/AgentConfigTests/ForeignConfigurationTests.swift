import AgentConfig
import Foundation
import HTTPAPI
import Sockets
import TestSupport
import Testing

@Suite("Configuration as people have it")
struct ForeignConfigurationTests {
    /// The configuration that Consul's Go package `sdk/testutil` writes before it starts `consul agent -config-file`.
    private static let testServer = """
        {"node_name":"node-1","node_id":"bbdd2322-2d27-3ace-e8a1-7ce2a0693a40","performance":{"raft_multiplier":1},
        "bootstrap":true,"server":true,"data_dir":"/tmp/data","segments":null,"disable_update_check":true,
        "log_level":"debug","bind_addr":"127.0.0.1","addresses":{},"ports":{"dns":26501,"http":26502,"https":26503,
        "serf_lan":26504,"serf_wan":26505,"server":26506,"grpc":26507,"grpc_tls":26508},"acl":{"tokens":{}},
        "connect":{"ca_config":{"cluster_id":"11111111-2222-3333-4444-555555555555"},"enabled":true},
        "skip_leave_on_interrupt":true,"peering":{"enabled":true}}
        """

    @Test func consulsTestServerStarts() throws {
        let made = try withFiles(["config.json": Self.testServer]) { try load("-config-file", $0 + "/config.json") }
        #expect(made.ports.https == 26503 && made.https?.identity == nil)
        #expect(made.ports.grpcTLS == 26508 && made.xdsTLS?.identity == nil)
        #expect(!made.warnings.contains { $0.contains("grpc") })
        #expect(made.chosenID == "bbdd2322-2d27-3ace-e8a1-7ce2a0693a40")
        #expect(!made.warnings.contains { $0.contains("node_id") })
        #expect(made.meshClusterID == "11111111-2222-3333-4444-555555555555")
    }

    @Test func peeringCanBeTurnedOff() throws {
        #expect(try load("-dev").allowsPeering)
        #expect(try !load("-dev", "-hcl", "peering { enabled = false }").allowsPeering)
        #expect(complaint("-dev", "-hcl", "peering { enabled = 1 }").contains("peering.enabled"))
    }

    @Test func aClientAgentTakesTheSameKeys() throws {
        let text = """
            node_id = "bbdd2322-2d27-3ace-e8a1-7ce2a0693a40"
            enable_syslog = true
            retry_join = ["10.0.0.1"]
            data_dir = "/d"
            ports { https = 8501, grpc_tls = 8503 }
            """
        let made = try withFiles(["a.hcl": text]) { try load("-config-dir", $0) }
        #expect(!made.server && made.ports.https == 8501 && made.ports.grpcTLS == 8503)
        #expect(!made.warnings.contains { $0.contains("grpc") })
        #expect(made.usesSyslog)
        #expect(try load("-syslog", "-node-id", "x", "-data-dir", "/d", "-join", "10.0.0.1").warnings.count == 1)
    }

    @Test func looseFormsThatConsulTakesAreTaken() throws {
        let text = """
            data_dir = ["/d"]
            retry_join = ["a b", ""]
            limits { http_max_conns_per_client = -1 }
            ports { rpc = 8400 }
            acl_enforce_version_8 = false
            """
        let made = try load("-hcl", text)
        #expect(made.dataDirectory == "/d" && made.retryJoin == ["a", "b"] && made.warnings.count == 2)
        #expect(made.http.maximumConnectionsPerClient == 0)
    }

    @Test("Windows' editors write line ends and byte order marks", arguments: ["\u{FEFF}", ""])
    func windowsFilesAreRead(mark: String) throws {
        let files = [
            "a.json": #"{"node_meta": {"a": "é𝄞"}}"#, "b.json": "null",
            "c.hcl": "node_meta {\n  b = \"ü\" # x\n  c = <<E\nline\nE\n}\n",
        ]
        let made = try withFiles([:]) { folder in
            for (name, text) in files {
                let whole = mark + text.replacingOccurrences(of: "\n", with: "\r\n")
                let bytes = Data(whole.utf8)
                try bytes.write(to: URL(fileURLWithPath: "\(folder)/\(name)"))
            }
            return try load("-server", "-bootstrap", "-data-dir", "/d", "-config-dir", folder)
        }
        #expect(made.nodeMeta == ["a": "é𝄞", "b": "ü", "c": "line\n"])
    }

    @Test func aFileInUTF16IsTold() throws {
        let said = try withFiles([:]) { folder in
            try Data([0xFF, 0xFE, 0x7B, 0x00, 0x7D, 0x00]).write(to: URL(fileURLWithPath: "\(folder)/a.json"))
            return complaint("-config-file", "\(folder)/a.json").replacingOccurrences(of: folder, with: "FOLDER")
        }
        #expect(
            said == "FOLDER/a.json:1:1: the file has zero bytes, as UTF-16 and binary files do, expected text in UTF-8")
    }
}
