import AccessPolicy
import Testing
import Units

@Suite struct DecisionTests {
    @Test(
        "The exact name decides before the longest prefix, and that before the default policy",
        arguments: [
            // exact against prefix, both ways
            (["key_prefix \"a\" { policy = \"deny\" } key \"ab\" { policy = \"write\" }"], "ab", true),
            (["key_prefix \"a\" { policy = \"write\" } key \"ab\" { policy = \"deny\" }"], "ab", false),
            // in different policies as well
            (["key_prefix \"a\" { policy = \"deny\" }", "key \"ab\" { policy = \"write\" }"], "ab", true),
            // the longest prefix alone
            (["key_prefix \"\" { policy = \"write\" } key_prefix \"a\" { policy = \"read\" }"], "ab", false),
            (["key_prefix \"\" { policy = \"deny\" } key_prefix \"a\" { policy = \"write\" }"], "ab", true),
            // letter case counts in keys
            (["key \"AB\" { policy = \"write\" }"], "ab", false),
            // for the same name: deny, then write, then list
            (["key \"ab\" { policy = \"write\" }", "key \"ab\" { policy = \"read\" }"], "ab", true),
            (["key \"ab\" { policy = \"write\" }", "key \"ab\" { policy = \"deny\" }"], "ab", false),
            (["key \"ab\" { policy = \"read\" } key \"ab\" { policy = \"write\" }"], "ab", true),
        ])
    func precedence(_ policies: [String], _ key: String, _ isPermitted: Bool) throws {
        #expect(try AccessRights(texts: policies).permits(.write(.key, key)) == isPermitted)
        // A rule matches, so the default policy does not count.
        if !isPermitted, key == "ab", !policies[0].contains("AB") {
            #expect(try !AccessRights(texts: policies, defaultPolicy: .allow).permits(.write(.key, key)))
        }
    }

    @Test(
        "Rules hold for every spelling that means the same row",
        arguments: [
            (AccessResource.service, "VAULT"), (.node, "Vault"), (.session, "vaulT"), (.agent, "VAULT"),
            (.query, "VAULT"), (.query, "vault-\u{212A}"),
        ])
    func spellings(_ resource: AccessResource, _ name: String) throws {
        let word = resource.name
        for (rule, asked) in [(name, name.lowercased()), (name.lowercased(), name)] {
            for form in [word, word + "_prefix"] {
                let text = #"\#(word)_prefix "" { policy = "write" } \#(form) "\#(rule)" { policy = "deny" }"#
                let rights = try AccessRights(texts: [text])
                #expect(!rights.permits(.read(resource, asked)) && rights.permits(.write(resource, "Other")))
                #expect(rights.explain(.read(resource, asked)).deciding.map(\.rule.level) == [.deny])
            }
        }
    }

    @Test("Of rules that differ only in case, the smaller right wins")
    func rulesInTwoSpellings() throws {
        let web = #"service "web" { policy = "write" intentions = "write" }"#
        let rights = try AccessRights(texts: [web, #"service "Web" { policy = "read" }"#])
        #expect(rights.permits(.read(.service, "WEB")) && !rights.permits(.write(.service, "web")))
        #expect(rights.explain(.write(.service, "web")).deciding.map(\.source.name) == ["p2"])
        let denied = try AccessRights(texts: [web, #"service "WEB" { policy = "deny" }"#])
        #expect(!denied.permits(.read(.intention, "web")))
        let events = try AccessRights(texts: [#"event "web" { policy = "write" } event "Web" { policy = "deny" }"#])
        #expect(events.permits(.write(.event, "web")) && !events.permits(.read(.event, "WEB")))
    }

    @Test("The default policy allow excludes the access lists")
    func defaultPolicy() throws {
        let rights = try AccessRights(texts: [], defaultPolicy: .allow)
        #expect(rights.permits(.write(.key, "a")) && rights.permits(.write(.operator)))
        #expect(!rights.permits(.read(.acl)))
        #expect(try !AccessRights(texts: []).permits(.read(.key, "a")))
    }

    @Test("Who may write a service may see its intentions but not change them")
    func impliedIntentions() throws {
        let rights = try AccessRights(texts: [
            "service \"web\" { policy = \"write\" } service \"db\" { policy = \"deny\" }"
        ])
        #expect(rights.permits(.read(.intention, "web")) && !rights.permits(.write(.intention, "web")))
        #expect(!rights.permits(.read(.intention, "db")))
        let own = try AccessRights(texts: ["service \"web\" { policy = \"deny\" intentions = \"write\" }"])
        #expect(own.permits(.write(.intention, "web")) && !own.permits(.read(.service, "web")))
    }

    @Test("An intention for every service needs the right for every service, to see it one is enough")
    func wildcardIntention() throws {
        let one = try AccessRights(texts: ["service \"web\" { policy = \"write\" intentions = \"write\" }"])
        #expect(one.permits(.read(.intention, "*")) && !one.permits(.write(.intention, "*")))
        let all = try AccessRights(texts: ["service_prefix \"\" { policy = \"read\" intentions = \"write\" }"])
        #expect(all.permits(.write(.intention, "*")))
    }

    @Test("The rule for the operator also holds for the mesh and for peerings, unless they have their own")
    func operatorStandsIn() throws {
        let rights = try AccessRights(texts: ["operator = \"write\" mesh = \"read\""])
        #expect(rights.permits(.write(.peering)) && rights.permits(.read(.mesh)) && !rights.permits(.write(.mesh)))
        #expect(!rights.permits(.read(.keyring)))
    }

    @Test("Deleting everything beneath a key needs every rule beneath it")
    func beneath() throws {
        let question = AccessQuestion(.write, .key, .beneath(ByteKey("a/")))
        let whole = "key_prefix \"a/\" { policy = \"write\" } key_prefix \"b\" { policy = \"deny\" }"
        #expect(try AccessRights(texts: [whole]).permits(question))
        #expect(try !AccessRights(texts: [whole, "key \"a/b/c\" { policy = \"read\" }"]).permits(question))
        #expect(try !AccessRights(texts: ["key \"a/\" { policy = \"write\" }"]).permits(question))
    }
}
