import AccessPolicy
import Testing
import Units

/// The rules of a text, or the error.
private func read(_ text: String) -> String {
    do throws(AccessRulesError) {
        return try AccessRules(parsing: text).text
    } catch {
        return error.text
    }
}

@Suite struct RuleTextTests {
    @Test(
        "HCL and JSON give the same rules",
        arguments: [
            ("acl = \"read\"", #"{"acl": "read"}"#, "acl = \"read\"\n"),
            (
                "service \"web\" { policy = \"write\" intentions = \"deny\" }",
                #"{"service": {"web": {"policy": "write", "intentions": "deny"}}}"#,
                "service \"web\" {\n  policy = \"write\"\n  intentions = \"deny\"\n}\n"
            ),
            (
                "key_prefix \"\" { policy = \"LIST\" }\nkey \"a\" { policy = \"Deny\" }",
                #"{"key_prefix": [{"": {"policy": "list"}}], "KEY": {"a": [{"policy": "deny"}]}}"#,
                "key_prefix \"\" {\n  policy = \"list\"\n}\nkey \"a\" {\n  policy = \"deny\"\n}\n"
            ),
            (
                "node \"n\" { policy = \"read\" }\nnode \"n\" { policy = \"write\" }",
                #"{"node": {"n": {"policy": "read"}, "n": {"policy": "write"}}}"#,
                "node \"n\" {\n  policy = \"read\"\n}\nnode \"n\" {\n  policy = \"write\"\n}\n"
            ),
            ("", "{}", ""), ("mesh = \"\"", #"{"mesh": ""}"#, ""),
            // Rules that Consul once had.
            ("identity \"a\" { policy = \"read\" }", #"{"identity_prefix": {"": {"policy": "read"}}}"#, ""),
        ])
    func bothLanguages(_ hcl: String, _ json: String, _ rules: String) {
        #expect(read(hcl) == rules)
        #expect(read(json) == rules)
    }

    @Test(
        "A mistake is refused with its place and a hint",
        arguments: [
            (
                "acl = \"read\"\nservce \"web\" { policy = \"read\" }",
                "Failed to parse ACL rules: unknown keyword \"servce\" at 2:1; did you mean \"service\"?"
            ),
            (
                "acl = \"read\"\n\nacl = \"write\"",
                "Failed to parse ACL rules: The argument \"acl\" at 3:1 was already set. Each argument can only be defined once"
            ),
            (
                "acl = \"read\" ACL = \"write\"",
                "Failed to parse ACL rules: The argument \"ACL\" at 1:14 was already set. Each argument can only be defined once"
            ),
            (
                "key \"a\" {\n  policy = \"read\"\n  policy = \"write\"\n}",
                "Failed to parse ACL rules: The argument \"policy\" at 3:3 was already set. Each argument can only be defined once"
            ),
            (
                "service \"web\" { policy = \"wirte\" }",
                "Invalid service policy: \"wirte\" at 1:26; did you mean \"write\"?"
            ),
            ("acl = \"list\"", "Invalid acl policy: \"list\" at 1:7, expected read, write or deny"),
            ("acl = true", "Invalid acl policy: true or false at 1:7, expected read, write or deny"),
            ("node_prefix \"\" {}", "Invalid node_prefix policy: the block at 1:13 does not set policy"),
            (
                "service \"web\" { policy = \"read\" intentions = \"allow\" }",
                "Invalid service intentions policy: \"allow\" at 1:46, expected read, write or deny"
            ),
            (
                "key \"a\" { policy = \"read\" intentions = \"read\" }",
                "Failed to parse ACL rules: unknown argument \"intentions\" at 1:27, expected policy"
            ),
            (
                "key { policy = \"read\" }",
                "Failed to parse ACL rules: key at 1:7 has no name, expected key \"name\" { policy = \"read\" }"
            ),
            (
                "key = \"read\"",
                "Failed to parse ACL rules: key \"name\" at 1:7 is text, expected a block { policy = \"read\" }"
            ),
            (
                "key \"a\" {",
                "Failed to parse ACL rules: 1:10: the object that begins at 1:9 does not end, expected '}'"
            ),
        ])
    func mistakes(_ text: String, _ problem: String) { #expect(read(text) == problem) }

    @Test("Long texts and too many rules are refused")
    func bounds() {
        let rule = "key \"a\" { policy = \"read\" }\n"
        #expect(read(String(repeating: rule, count: AccessRules.mostRules)).hasPrefix("key \"a\""))
        #expect(
            read(String(repeating: rule, count: AccessRules.mostRules + 1))
                == "Failed to parse ACL rules: more than 8192 rules in one policy")
        let long = String(repeating: " ", count: AccessRules.longestText + 1)
        #expect(read(long) == "Failed to parse ACL rules: 1:1: the file has 262145 bytes, expected at most 262144")
    }

    @Test("The text of generated rules is read as the same rules")
    func generatedText() throws {
        for template in AccessTemplate.allCases {
            let rules = template.rules(for: "web")
            #expect(try AccessRules(parsing: rules.text) == rules)
            #expect(template.text.contains("{{.Name}}") == template.needsName)
        }
        for level in [AccessLevel.deny, .read, .write] {
            #expect(try AccessRules(parsing: AccessRules.everything(level).text) == .everything(level))
        }
        let odd = AccessRules([.init(.key, .exactly(.init("a\"\\${x}\n\u{e9}")), .read)])
        #expect(try AccessRules(parsing: odd.text) == odd)
    }
}
