import AgentConfig
import TestSupport
import Testing

@Suite("What validate reports")
struct AllProblemsTests {
    private static let alone = "data_dir = \"/d\"\nserver = true\nbootstrap_expect = 1\n"

    private func examined(_ files: [String: String]) throws -> (problems: [String], warnings: [String]) {
        try withFiles(files) { folder in
            let found = AgentConfiguration.examine(paths: [folder], machine: machine)
            func short(_ text: String) -> String { text.replacing(folder + "/", with: "") }
            return (found.problems.map { short($0.description) }, found.warnings.map(short))
        }
    }

    @Test func oneRunFindsTheProblemsOfAllFilesKeysAndDefinitions() throws {
        let keys = """
            log_levl = "info"
            log_level = "loud"
            node_meta { a = 1, b = 2 }
            ports { http = 70000, dns = 8300 }
            locality { zone = "a" }
            config_entries { bootstrap = [{ kind = "x" }, { kind = "y" }] }
            """
        let definitions = """
            service {
              name = "web"
              port = "80"
              check { http = "http://x" }
              check { tcp = "x", interval = "1s" }
              check { ttl = 5 }
            }
            service { port = 80 }
            check { ttl = "1s" }
            watches { type = "key", args = ["a"] }
            """
        let found = try self.examined(["a.hcl": Self.alone, "b.hcl": keys, "c.hcl": definitions]).problems
        let expected = [
            "b.hcl:1:1: invalid config key log_levl", "b.hcl:3:17: node_meta.a must", "b.hcl:3:24: node_meta.b must",
            "c.hcl:3:10: service.port must", "c.hcl:6:17: service.check.ttl must", "b.hcl:4:9: ports.http: must",
            "b.hcl:2:1: log_level: must", "b.hcl:6:18: config_entries.bootstrap: entry 1",
            "b.hcl:6:18: config_entries.bootstrap: entry 2", "b.hcl:5:12: locality.zone: needs",
            "ports.server: is 8300, the same port as ports.dns", "c.hcl:1:9: service web: Invalid check: Interval",
            "c.hcl:1:9: service web: Invalid check: TCP", "c.hcl:8:9: service: Missing service name",
            "c.hcl:9:7: check: Missing check name", "c.hcl:10:9: watches (type key)",
        ]
        #expect(found.count == expected.count && zip(found, expected).allSatisfy { $0.hasPrefix($1) }, "\(found)")
    }

    @Test func aWrongVersionOfTLSIsNamedWhereItStands() throws {
        let keys = "ports { https = 8501 }\ntls { defaults { tls_min_version = \"x\" } }\n"
        let found = try self.examined(["a.hcl": Self.alone, "b.hcl": keys]).problems
        #expect(found == ["b.hcl:2:18: tls.defaults.tls_min_version: must be TLSv1_2 or TLSv1_3, not x"])
    }

    @Test func aFileThatCantBeParsedHidesNoOther() throws {
        let found = try self.examined(["a.hcl": "data_dir = ", "b.json": "{", "c.hcl": "node_name = \"a b\""])
        #expect(found.problems.map { $0.prefix(5) } == ["a.hcl", "b.jso", "c.hcl"])
        #expect(found.warnings.isEmpty)
    }

    @Test(arguments: [
        #"data_dirr = "/d""#, #"data_dir = "/d" server = "yes" bootstrap_expect = 3"#,
        #"data_dir = "/d" bind_addr = "host""#, #"data_dir = "/d" service { nme = "a" }"#,
        #"data_dir = "/d" service { name = "a" check { htp = "http://a" interval = "1s" } }"#,
        #"data_dir = "/d" enable_script_checks = "yes" check { name = "a" args = ["a"] interval = "1s" }"#,
        #"data_dir = "/d" ports { https = 1 } verify_incoming = true ca_file = 1"#,
    ])
    func oneMistakeIsOneProblem(text: String) throws {
        let found = try self.examined(["a.hcl": text]).problems
        #expect(found.count == 1, "\(found)")
    }

    @Test func aNodeThatCantJoinIsWarnedOf() throws {
        func warning(_ text: String, _ more: [String: String] = [:]) throws -> String {
            try withFiles(more) { folder in
                let file = "data_dir = \"\(folder)\"\n" + text.replacing("FOLDER", with: folder)
                let found = try self.examined(["a.hcl": file])
                #expect(found.problems.isEmpty)
                return found.warnings.joined(separator: "\n")
            }
        }
        let (client, token) = ("retry_join = [\"a\"]\n", "join_token_file = \"FOLDER/token\"")
        let nothing = "join_token_file: this node has nothing to join with"
        #expect(try warning(client).hasPrefix(nothing))
        #expect(try warning(client + "server = true bootstrap_expect = 3").hasPrefix(nothing))
        #expect(try warning(client + token).contains("/token does not exist"))
        #expect(try warning(client + token, ["token": "x"]).contains("can't join with its token: malformed"))
        #expect(try warning(client, ["node.pem": ""]).isEmpty)
        #expect(try warning(client + "server = true", ["cluster.key": ""]).isEmpty)
        #expect(try warning("server = true bootstrap_expect = 1").isEmpty)
    }

    @Test func certificatesThatCantBeUsedAreWarnedOf() throws {
        let text = #"ports { https = 8501 } tls { https { cert_file = "/nowhere/a", key_file = "/nowhere/b" } }"#
        let found = try self.examined(["a.hcl": Self.alone + text])
        #expect(found.problems.isEmpty)
        #expect(found.warnings == ["ports.https can't be served: /nowhere/a: can't be read: No such file or directory"])
    }

    @Test func aNoBreakSpaceIsNamed() throws {
        let found = try self.examined([
            "a.hcl": Self.alone + "domain = \"a\"\nacl { tokens { default = \"T\u{A0}\" } }",
            "b.json": "{ \"node_name\": \"a\u{A0}b\"}",
        ])
        #expect(found.problems.count == 1 && found.problems[0].hasSuffix("not \"a<no-break space>b\""))
        #expect(found.warnings == ["a.hcl:5:26: acl.tokens.default begins or ends with a no-break space"])
    }
}
