import AccessPolicy
import Testing

/// The rules of a text in one line, or the error.
private func read(_ text: String) -> String {
    do throws(AccessRulesError) {
        return try AccessRules(parsing: text).text.split(whereSeparator: \.isWhitespace).joined(separator: " ")
    } catch {
        return error.text
    }
}

private func keys(_ prefix: String, _ level: String) -> String { #"key_prefix "\#(prefix)" { policy = "\#(level)" }"# }

@Suite struct RuleScopeTests {
    private static let rules =
        #"acl = "write" operator = "read" service "web" { policy = "write" intentions = "deny" } "# + keys("a/", "list")

    @Test(
        "Rules count in blocks that include default",
        arguments: [
            #"namespace "default" { … }"#, #"namespace_prefix "" { … }"#, #"NAMESPACE_PREFIX "Def" { … }"#,
            #"partition "default" { … }"#, #"partition_prefix "" { … }"#,
            #"partition "default" { namespace "default" { … } }"#,
            #"partition_prefix "" { policy = "read" namespace_prefix "" { policy = "deny" … } }"#,
        ])
    func included(_ blocks: String) { #expect(read(blocks.replacing("…", with: Self.rules)) == Self.rules) }

    @Test(
        "Rules for other namespaces and partitions have no effect, and their block is named",
        arguments: [
            (#"namespace "team" { … }"#, #"namespace "team""#), (#"namespace "" { … }"#, #"namespace """#),
            (#"namespace "def" { … }"#, #"namespace "def""#), (#"namespace "*" { … }"#, #"namespace "*""#),
            (#"namespace_prefix "default-" { … }"#, #"namespace_prefix "default-""#),
            (#"partition "eu" { … namespace "default" { … } }"#, #"partition "eu""#),
            (#"partition_prefix "eu" { namespace_prefix "" { … } }"#, #"partition_prefix "eu""#),
            (#"partition "default" { namespace "team" { … } }"#, #"namespace "team""#),
        ])
    func elsewhere(_ blocks: String, _ name: String) throws {
        let text = blocks.replacing("…", with: Self.rules) + " " + keys("after/", "read")
        #expect(read(text) == keys("after/", "read"))
        #expect(try WrittenRules(text).blocksElsewhere == [name])
    }

    @Test("A namespace's own policy grants nothing in it")
    func ownPolicy() { #expect(read(#"namespace_prefix "" { policy = "write" }"#) == "") }

    @Test("JSON has the blocks as objects or as lists")
    func json() {
        let objects = #"{"partition":{"default":{"namespace_prefix":{"":{"key_prefix":{"a":{"policy":"read"}}}}}}}"#
        let lists =
            #"{"partition":[{"default":[{"namespace":[{"default":[{"key_prefix":[{"a":[{"policy":"read"}]}]}]},"#
            + #"{"team":[{"acl":"write"}]}]}]}]}"#
        #expect(read(objects) == keys("a", "read"))
        #expect(read(lists) == keys("a", "read"))
    }

    @Test(
        "A rule gives way to a closer block that covers its name",
        arguments: [
            (keys("", "write"), keys("", "deny"), keys("", "write")),
            (keys("", "read"), keys("", "write"), keys("", "read")),
            (keys("", "deny"), keys("a/", "write"), keys("", "deny")),
            (keys("", "read"), keys("a/", "write"), keys("", "read")),
            (
                #"service_prefix "" { policy = "read" intentions = "deny" }"#,
                #"service "web" { policy = "write" intentions = "write" }"#,
                #"service_prefix "" { policy = "read" intentions = "deny" }"#
            ),
            (keys("", "read"), keys("a/", "deny"), keys("", "read") + " " + keys("a/", "deny")),
            (keys("", "deny"), keys("a/", "deny"), keys("", "deny") + " " + keys("a/", "deny")),
            (keys("a/", "deny"), keys("", "write"), keys("a/", "deny") + " " + keys("", "write")),
            (#"acl = "read""#, #"acl = "write" mesh = "read""#, #"acl = "read" mesh = "read""#),
            (
                #"service "Web" { policy = "read" }"#, #"service "web" { policy = "write" intentions = "write" }"#,
                #"service "Web" { policy = "read" }"#
            ),
        ])
    func precedence(_ closer: String, _ wider: String, _ rules: String) {
        #expect(read(#"namespace "default" { \#(closer) } namespace_prefix "" { \#(wider) }"#) == rules)
        #expect(read(#"namespace_prefix "d" { \#(closer) } namespace_prefix "" { \#(wider) }"#) == rules)
        let partitions =
            #"partition "default" { namespace_prefix "" { \#(closer) } } partition_prefix "" { \#(wider) }"#
        #expect(read(partitions) == rules)
    }

    @Test("Rules outside of all blocks count beside the others")
    func plainRules() throws {
        let text = #"acl = "read" \#(keys("a", "write")) namespace_prefix "" { acl = "write" \#(keys("a", "deny")) }"#
        let rights = try AccessRights(texts: [text])
        #expect(rights.permits(.write(.acl)))
        #expect(!rights.permits(.read(.key, "a")))
    }

    @Test(
        "Mistakes are refused in every block",
        arguments: [
            (#"namespace "team" { servce "a" { policy = "read" } }"#, #"unknown keyword "servce" at 1:20"#),
            (#"namespace "default" { namespace "default" {} }"#, #"unknown keyword "namespace" at 1:23"#),
            (#"namespace "default" { partition "default" {} }"#, #"unknown keyword "partition" at 1:23"#),
            (#"namespce "default" {}"#, #"did you mean "namespace"?"#),
            (#"namespace "default" { policy = "all" }"#, #"Invalid namespace policy: "all" at 1:32"#),
            (#"namespace "default" { acl = "read" ACL = "write" }"#, "was already set"),
            (#"namespace { acl = "read" }"#, "has no name"), (#"policy = "write""#, #"unknown keyword "policy""#),
        ])
    func mistakes(_ text: String, _ problem: String) { #expect(read(text).contains(problem)) }

    @Test("A policy is stored with rules that earlier versions can read")
    func stored() throws {
        var policy = StoredAccessPolicy()
        policy.name = "p"
        policy.rules = #"acl = "deny" namespace "default" { \#(Self.rules) } namespace "team" { mesh = "write" }"#
        let stored = try #require(StoredAccessPolicy(try policy.prepared(replacing: nil).document))
        #expect(stored.writtenRules == policy.rules)
        #expect(try !WrittenRules(stored.rules).hasBlocks)
        #expect(try stored.parsedRules == AccessRules(parsing: policy.rules))
        #expect(stored.warnings == [#"the rules in namespace "team" have no effect: only "default" exists"#])

        policy.rules = Self.rules
        #expect(try policy.prepared(replacing: nil) == policy)
        // Each of these characters takes six in the stored text.
        policy.rules = #"namespace "default" { \#(keys(String(repeating: "$", count: 50_000), "read")) }"#
        let error = #expect(throws: AccessRecordError.self) { try policy.prepared(replacing: nil) }
        #expect(error?.text.hasSuffix("divide them among several policies") == true)
    }
}
