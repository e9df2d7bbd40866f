import Agent
import AgentConfig
import ClusterAPI
import Foundation
import Testing
import Units
import WebClient

@Suite struct SecretsTests {
    private static func messages(_ text: String) -> String {
        do {
            let arguments = ["-server", "-bootstrap-expect", "1", "-data-dir", "/d", "-hcl", text]
            return try AgentConfiguration.load(arguments: arguments, machine: machine).warnings.joined()
        } catch {
            return "\(error)"
        }
    }

    @Test("No key of the configuration repeats a password or a provider's secret in its errors and warnings")
    func everyKey() {
        let keys = ConfigurationTable.parts.flatMap { $0.text.split(separator: "\n") }.filter {
            $0.hasPrefix("| `") && $0.contains("string")
        }.map { $0.split(separator: "`")[1].split(separator: ".") }
        #expect(keys.count > 50)
        for names in keys {
            for value in ["ftp://name:CANARY@host/?token=CANARY", "provider=aws secret_access_key=CANARY"] {
                let text =
                    names.joined(separator: " { ") + " = \"\(value)\"" + String(repeating: " }", count: names.count - 1)
                #expect(!Self.messages(text).contains("CANARY"), "\(text)")
            }
        }
    }

    @Test("A token without quotes, and a join text with any names, are not repeated")
    func misplaced() {
        let token = "abcdef12-CANARY-4c4c-8d8d-2e2e2e2e2e2e"
        for text in [
            "acl { tokens { default = \(token) } }", token, "a = [1 \(token)]", #"retry_join = ["a=CANARY {{"]"#,
        ] {
            let message = Self.messages(text)
            #expect(!message.isEmpty && !message.contains("CANARY"), "\(message)")
        }
        #expect(!complaint("-retry-join", "provider=aws", "secret_access_key=CANARY").contains("CANARY"))
        #expect(!complaint(token).contains("CANARY"))
    }

    @Test(arguments: [
        ("Get \"https://a:p@ss@b/c@d\": refused", "Get \"https://b/c@d\": refused"),
        ("HTTP GET http://a/?x=1&token=t&key=k: 200 OK", "HTTP GET http://a/?x=1&token=<hidden>&key=<hidden>: 200 OK"),
        ("'provider=azure secret_access_key=\"a b\" x=y'", "'provider=azure secret_access_key=<hidden> x=y'"),
        ("-token-file=a key=b a@b token= =", "-token-file=a key=b a@b token= ="),
    ])
    func redaction(_ text: String, _ shown: String) {
        #expect(Redaction.of(text) == shown && Redaction.of(shown) == shown)
    }

    @Test func aPasswordWithASlashIsHidden() {
        #expect(Redaction.of("GET https://user:ab/cd@host/health") == "GET https://host/health")
        #expect(Redaction.of("https://host:8443/users/a@b") == "https://host:8443/users/a@b")
    }

    @Test func anUpgradeDoesNotBringBackADefaultTokenThatWasTurnedOff() throws {
        let old = #"{"agent":"","configuredServices":"","dns":"","recovery":"","replication":"","standard":""}"#
        try withFiles(["acl-tokens.json": old]) { folder in
            chmod("\(folder)/acl-tokens.json", 0o600)
            let stored = try AccessTokenFile(in: folder).read(configured: Self.tokens([.standard: "a", .dns: "b"]))
            #expect(stored == [.standard: ""])
        }
    }

    private static func tokens(_ values: AccessTokenSlots.Chosen) -> AccessTokens {
        var tokens = AccessTokens()
        for (slot, token) in values { tokens[slot] = token }
        return tokens
    }

    @Test("A reload changes the slots of the configuration, and one from the API only if the file has changed it")
    func reload() throws {
        let slots = AccessTokenSlots(Self.tokens([.standard: "a", .dns: "b", .recovery: "c"]))
        try slots.set(.dns, to: "api")
        try slots.set(.standard, to: "api")
        let before = slots.current
        let undo = slots.configure(Self.tokens([.standard: "new", .dns: "b"]))
        #expect(slots.current == Self.tokens([.standard: "new", .dns: "api"]) && slots.overridden == [.dns])
        undo()
        #expect(slots.current == before)
    }

    @Test("A token from the API overrides nothing if the configuration has none in its slot")
    func emptySlot() throws {
        let slots = AccessTokenSlots(Self.tokens([.standard: "a"]))
        try slots.set(.dns, to: "api")
        #expect(slots.overridden.isEmpty)
    }

    @Test("Only slots that were set over the API are stored, also of a file of an earlier version")
    func stored() throws {
        let old = #"{"agent":"","configuredServices":"","dns":"api","recovery":"","replication":"","standard":"a"}"#
        try withFiles(["acl-tokens.json": old]) { folder in
            chmod("\(folder)/acl-tokens.json", 0o600)
            let file = AccessTokenFile(in: folder)
            let configured = Self.tokens([.standard: "a", .recovery: "r"])
            let slots = AccessTokenSlots(configured, stored: try file.read(configured: configured)) {
                try file.write($0)
            }
            #expect(try file.read(configured: AccessTokens()) == [.dns: "api"])
            try slots.set(.recovery, to: "")
            #expect(try file.read(configured: configured) == [.dns: "api", .recovery: ""])
            _ = slots.configure(Self.tokens([.dns: "file", .recovery: "other"]))
            #expect(slots.current == Self.tokens([.dns: "api"]))
        }
    }
}
