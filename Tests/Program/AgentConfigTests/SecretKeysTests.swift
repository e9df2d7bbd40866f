import AgentConfig
import Testing

@Suite struct SecretKeysTests {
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
}
