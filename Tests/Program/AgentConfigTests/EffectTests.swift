import AgentConfig
import Testing

/// Each key and each flag changes the configuration, or an error or a warning names it.
@Suite struct EffectTests {
    private static let samples: [String: [String]] = [
        "boolean": ["true", "false"], "any": ["true", "false"], "number": ["0", "3", "30000"],
        "duration": [#""0s""#, #""7s""#, #""9s""#], "string": [#""a""#, #""b""#],
        "list of strings": [#"["a"]"#, #"["b"]"#], "map of strings": [#"{ a = "1s" }"#, #"{ a = "2s" }"#],
    ]

    private func rows(_ part: String) -> [[String]] {
        let text = ConfigurationTable.parts.first { $0.name == part }?.text ?? ""
        return text.split(separator: "\n").filter { $0.hasPrefix("| `") }.map {
            $0.dropFirst(2).filter { $0 != "`" }.split(separator: " | ", omittingEmptySubsequences: false).map {
                String($0)
            }
        }
    }

    private func line(_ key: String, _ value: String) -> [String] {
        let names = key.split(separator: ".")
        return [
            "-hcl", names.joined(separator: " { ") + " = \(value)" + String(repeating: " }", count: names.count - 1),
        ]
    }

    /// What turns on the feature of a block.
    private static let contexts = [
        "tls": "ports { https = 8501 grpc_tls = 8503 }",
        "ui_config": #"ui_config { enabled = true metrics_proxy { base_url = "http://a" } }"#,
        "snapshot_agent.snapshot": #"snapshot_agent { local_storage { path = "/b" } }"#,
        "bootstrap": "bootstrap_expect = 3",
    ]

    /// Nil if the arguments are refused, or if a warning names the key or its block.
    private func effect(of arguments: [String], key: String) -> Set<String>? {
        let names = key.split(separator: ".").map { String($0) }
        let context =
            Self.contexts.first { key.hasPrefix($0.key) && key != "bootstrap_expect" }?.value ?? "server = true"
        let base = ["-hcl", #"server = true bootstrap_expect = 1 data_dir = "/d""#, "-hcl", context]
        guard let made = try? AgentConfiguration.load(arguments: base + arguments, machine: machine),
            !made.warnings.contains(where: { $0.contains(names[0]) })
        else { return nil }
        return values(in: made).filter { !$0.hasPrefix(".written") }
    }

    @Test(arguments: [
        ("tls.https.verify_incoming", "true"), ("tls.grpc.cert_file", #""a""#), ("ui_config.content_path", #""/a/""#),
        ("audit.sink.file.path", #""/a""#), ("auto_config.authorization.static.bound_issuer", #""a""#),
    ])
    func aSettingOfAFeatureThatIsOffIsNamed(key: String, value: String) throws {
        let made = try load("-server", "-bootstrap", "-data-dir=/d", "-hcl", self.line(key, value)[1])
        #expect(made.warnings.contains { $0.contains("has no effect without") })
    }

    @Test func differentValuesOfAKeyHaveDifferentEffects() {
        var compared = 0
        var idle: [String] = []
        // A secret hides its value from `values`.
        for row in self.rows("used") where !row[0].hasPrefix("acl.tokens.") {
            let effects = (Self.samples[row[1]] ?? []).compactMap {
                self.effect(of: self.line(row[0], $0), key: row[0])
            }
            if Set(effects).count < effects.count { idle.append(row[0]) }
            if effects.count > 1 { compared += 1 }
        }
        #expect(idle == [])
        #expect(compared > 100)
    }

    @Test func differentValuesOfAFlagHaveDifferentEffects() {
        let flags = self.rows("flags").filter { !$0[1].isEmpty }
        #expect(flags.count > 40)
        for row in flags {
            let effects = ["true", "false", "3", "5", "7s", "9s", "a:b", "a:c", "10.0.0.8", "10.0.0.9"].compactMap {
                self.effect(of: ["\(row[0])=\($0)"], key: row[1])
            }
            let differ = Set(effects).count == effects.count
            #expect(differ, "\(row[0])")
        }
    }

    @Test(arguments: [
        ("connect.ca_config.disable_cross_signing", "true"), ("telemetry.certificate", "{ enabled = true }"),
        ("bind_addr", #""0.0.0.0""#),
    ])
    func whatConsulAcceptsIsAWarning(key: String, value: String) throws {
        let made = try AgentConfiguration.load(arguments: ["-dev"] + self.line(key, value), machine: machine)
        #expect(made.warnings.contains { $0.contains(key) } && made.bindAddress == "127.0.0.1")
    }

    @Test func numbersThatConsulAcceptsApply() throws {
        let made = try load("-dev", "-dns-port=-2", "-hcl", "connect { ca_config { csr_max_per_second = 0.5 } }")
        #expect(made.ports.dns == nil && values(in: made).contains(".meshAuthority.requestsPerSecond = 0.5"))
    }
}
