import APIClient
import JSON
import Terminal
import Testing
import Units
import serai

private func object(_ json: String) throws -> AccessObject { AccessObject(try JSONValue.parse(json)) }

/// The expected texts are those that Consul's program prints for the same answers.
@Suite("What acl prints")
struct AccessPageTests {
    private static let token = """
        {"CreateIndex": 30, "ModifyIndex": 31, "AccessorID": "d9f97c54", "SecretID": "df9ff30f", "Description": "all",
         "Policies": [{"ID": "652f5b09", "Name": "web"}, {"ID": "5ac050e4", "Name": "kv"}],
         "Roles": [{"ID": "31b28195", "Name": "r1b"}],
         "ServiceIdentities": [{"ServiceName": "db", "Datacenters": ["dc1", "dc2"]}, {"ServiceName": "web"}],
         "NodeIdentities": [{"NodeName": "n", "Datacenter": "dc1"}],
         "TemplatedPolicies": [{"TemplateName": "builtin/service", "TemplateVariables": {"name": "api"}}],
         "Local": false, "ExpirationTime": "2026-12-20T11:57:33.951629546Z",
         "CreateTime": "2026-12-20T10:57:33Z", "Hash": "YWIK/w=="}
        """

    @Test func aTokenIsShownWithAllThatGivesItRights() throws {
        #expect(
            AccessPage.token(try object(Self.token), meta: true) == """
                AccessorID:       d9f97c54
                SecretID:         df9ff30f
                Description:      all
                Local:            false
                Create Time:      2026-12-20 10:57:33 +0000 UTC
                Expiration Time:  2026-12-20 11:57:33.951629546 +0000 UTC
                Hash:             61620aff
                Create Index:     30
                Modify Index:     31
                Policies:
                   652f5b09 - web
                   5ac050e4 - kv
                Roles:
                   31b28195 - r1b
                Service Identities:
                   db (Datacenters: dc1, dc2)
                   web (Datacenters: all)
                Node Identities:
                   n (Datacenter: dc1)
                Templated Policies:
                   builtin/service
                      Name: api
                      Datacenters: all

                """)
    }

    @Test func aListOfTokensHasAnEmptyLineBetweenThemAndNoSecretsWhereTheAgentSendsNone() throws {
        let one = try object(#"{"AccessorID": "a", "Local": true, "CreateTime": "x", "Policies": null}"#)
        let text = "AccessorID:       a\nDescription:      \nLocal:            true\nCreate Time:      x\n"
        #expect(AccessPage.tokens([one, one], meta: false) == text + "\n" + text)
    }

    @Test func anExpandedTokenShowsRulesAndDefaults() throws {
        let token = try object(
            """
            {"AccessorID": "a", "ExpandedPolicies": [{"Name": "web", "Rules": "acl = \\"read\\""}],
             "AgentACLDefaultPolicy": "deny", "AgentACLDownPolicy": "extend-cache", "ResolvedByAgent": "s1"}
            """)
        #expect(
            AccessPage.token(token, meta: false).hasSuffix(
                """
                Rules of web:
                acl = "read"
                Default Policy:   deny
                Down Policy:      extend-cache
                Resolved By:      s1

                """))
    }

    @Test func aPolicyIsShownWithItsRulesAsTheyWereWritten() throws {
        let policy = try object(
            #"{"ID": "5a", "Name": "kv", "Datacenters": ["dc1", "dc2"], "Rules": "key_prefix \"\" {\n}\n"}"#)
        #expect(
            AccessPage.policy(policy, meta: false)
                == "ID:           5a\nName:         kv\nDescription:  \nDatacenters:  dc1, dc2\nRules:\nkey_prefix \"\" {\n}\n"
        )
        #expect(
            AccessPage.policies([policy, policy], meta: false)
                == String(
                    repeating: "kv:\n   ID:           5a\n   Description:  \n   Datacenters:  dc1, dc2\n", count: 2))
    }

    @Test func aTemplateIsShownWithAnExample() throws {
        let service = try object(#"{"TemplateName": "builtin/service", "Template": "service \"{{.Name}}\" {}"}"#)
        let text = AccessPage.template(service, meta: false)
        #expect(text.hasPrefix("Name:            builtin/service\nInput variables: name\n"))
        #expect(text.hasSuffix(" acl token create -templated-policy builtin/service -var name:api"))
        #expect(AccessPage.template(service, meta: true).hasSuffix("\nRaw Template:\nservice \"{{.Name}}\" {}"))
    }

    @Test func rolesAreShownAloneAndInAList() throws {
        let role = try object(#"{"ID": "3", "Name": "r", "Policies": [{"ID": "5", "Name": "kv"}]}"#)
        #expect(
            AccessPage.role(role, meta: false)
                == "ID:           3\nName:         r\nDescription:  \nPolicies:\n   5 - kv\n")
        #expect(
            AccessPage.roles([role], meta: false)
                == "r:\n   ID:           3\n   Description:  \n   Policies:\n      5 - kv\n")
    }
}

@Suite("Names and IDs of access lists")
struct AccessKindTests {
    private static let policies = ["00a1", "00b2", "0c"].map {
        AccessObject(["ID": .string($0), "Name": .string("policy-" + $0)])
    }

    private static func failure(_ body: () throws -> String) -> String {
        do { return try body() } catch { return (error as? CommandFailure)?.text ?? "\(error)" }
    }

    @Test(
        "The beginning of an ID is enough if it is the only one",
        arguments: [
            ("0C", "0c"), ("00b", "00b2"), ("f", "No such policy ID with prefix: f"),
            ("00", "2 policy IDs begin with 00: 00a1, 00b2. Give more of the ID."),
        ])
    func beginnings(text: String, answer: String) {
        #expect(Self.failure { try AccessKind.policy.id(beginning: text, of: Self.policies) } == answer)
    }

    @Test(arguments: ["global-management", "builtin/global-read-only"])
    func theNameOfABuiltInPolicyStandsForItsID(name: String) {
        let all = Self.policies + [AccessObject(["ID": .string("0d"), "Name": .string(name)])]
        #expect(Self.failure { try AccessKind.policy.id(beginning: name, of: all) } == "0d")
        #expect(Self.failure { try AccessKind.role.id(beginning: name, of: all) }.hasPrefix("No such role"))
    }

    @Test(
        "A name is found as it is; an unknown one names the nearest",
        arguments: [
            ("policy-0c", "0c"), ("nope", "No such policy with name nope"),
            ("polcy-0c", "No such policy with name polcy-0c; did you mean policy-0c?"),
        ])
    func names(text: String, answer: String) {
        #expect(Self.failure { try AccessKind.policy.id(named: text, of: Self.policies) } == answer)
    }
}

@Suite("What gives rights")
struct GrantTests {
    private static func grants(_ field: String, _ items: AccessObject...) -> GrantLists {
        var grants = GrantLists()
        grants.add(field, items)
        return grants
    }

    @Test func identitiesAreReadFromFlags() throws {
        #expect(
            try GrantLists.serviceIdentity("db:dc1,dc2")
                == object(#"{"ServiceName": "db", "Datacenters": ["dc1", "dc2"]}"#))
        #expect(try GrantLists.serviceIdentity("db") == object(#"{"ServiceName": "db"}"#))
        #expect(try GrantLists.nodeIdentity("n:dc1") == object(#"{"NodeName": "n", "Datacenter": "dc1"}"#))
    }

    @Test("A malformed identity of a service is refused", arguments: ["", "a:b:c", "a:", "a:b,", ":a"])
    func malformedService(text: String) {
        #expect(throws: CommandFailure.self) { try GrantLists.serviceIdentity(text) }
    }

    @Test("A malformed identity of a node is refused", arguments: ["", "a", "a:b:c", "a:", ":a"])
    func malformedNode(text: String) {
        #expect(throws: CommandFailure.self) { try GrantLists.nodeIdentity(text) }
    }

    @Test func whatIsKeptIsNotListedTwice() throws {
        let old = try object(
            #"{"X": 1, "Policies": [{"ID": "1", "Name": "a"}, {"ID": "2", "Name": "b"}], "Roles": [{"ID": "3"}]}"#)
        let new = Self.grants("Policies", try object(#"{"Name": "a"}"#), try object(#"{"ID": "4"}"#))
        var kept = old
        new.apply(to: &kept) { _ in true }
        #expect(kept.fields["X"] == .number("1"))
        let links = try [#"{"ID": "2", "Name": "b"}"#, #"{"Name": "a"}"#, #"{"ID": "4"}"#].map(object)
        #expect(kept.list("Policies") == links)
        #expect(kept.list("Roles") == old.list("Roles"))
        var replaced = old
        new.apply(to: &replaced) { $0 != "Policies" }
        #expect(replaced.list("Policies").count == 2)
        #expect(replaced.list("Roles") == old.list("Roles"))
        GrantLists().apply(to: &replaced) { _ in false }
        #expect(replaced.fields == ["X": .number("1"), "Policies": .array([]), "Roles": .array([])])
    }

    @Test func anIdentityTakesThePlaceOfTheOneForTheSameService() throws {
        var token = try object(#"{"ServiceIdentities": [{"ServiceName": "db", "Datacenters": ["dc1"]}]}"#)
        Self.grants("ServiceIdentities", try GrantLists.serviceIdentity("db")).apply(to: &token) { _ in true }
        #expect(try token.list("ServiceIdentities") == [object(#"{"ServiceName": "db"}"#)])
    }

    @Test func templatesComeFromHCLAndJSON() throws {
        let hcl = """
            TemplatedPolicy "builtin/service" {
              Name = "web"
            }
            TemplatedPolicy "builtin/service" {
              Name = "api"
              Datacenters = ["dc1"]
            }
            TemplatedPolicy "builtin/dns" {}
            """
        let json = """
            {"TemplatedPolicy": {"builtin/service": [{"Name": "web"}, {"Name": "api", "Datacenters": ["dc1"]}],
                                 "builtin/dns": {}}}
            """
        let expected = [
            try object(#"{"TemplateName": "builtin/service", "TemplateVariables": {"name": "web"}}"#),
            try object(
                #"{"TemplateName": "builtin/service", "TemplateVariables": {"name": "api"}, "Datacenters": ["dc1"]}"#),
            try object(#"{"TemplateName": "builtin/dns"}"#),
        ]
        #expect(try TemplateFile.policies(Array(hcl.utf8), file: "x.hcl") == expected)
        #expect(try TemplateFile.policies(Array(json.utf8), file: "x.json") == expected)
    }

    @Test(
        "A file that has no template, or says more than a template takes, is refused",
        arguments: ["", "a = 1", "TemplatedPolicy \"builtin/node\" { Nmae = \"x\" }", "TemplatedPolicy \"x\" {"])
    func refusedTemplates(text: String) {
        #expect(throws: CommandFailure.self) { try TemplateFile.policies(Array(text.utf8), file: "x.hcl") }
    }

    @Test func aTemplateHasOneVariable() throws {
        #expect(try TemplateFile.variables(["name:a:b"]) == JSONValue.parse(#"{"name": "a:b"}"#))
        for wrong in [["nme:x"], ["name:"], ["name:a", "name:b"]] {
            #expect(throws: CommandFailure.self) { try TemplateFile.variables(wrong) }
        }
    }
}

@Suite("Explanations of rights")
struct AccessExplanationTests {
    @Test func aQuestionIsReadFromArguments() throws {
        #expect(
            try AccessRight.question(["service:write", "api"])
                == object(#"{"Resource": "service", "Access": "write", "Segment": "api"}"#))
        #expect(
            try AccessRight.question(["operator:read"])
                == object(#"{"Resource": "operator", "Access": "read", "Segment": ""}"#))
    }

    @Test(
        "What is no question is refused",
        arguments: [
            [], ["service"], ["service:write"], ["servce:write", "api"], ["service:own", "api"], ["acl:read", "x"],
            ["key:read", "a", "b"],
        ])
    func refused(arguments: [String]) {
        #expect(throws: CommandFailure.self) { try AccessRight.question(arguments) }
    }

    @Test func anAnswerNamesTheRuleAndWhatWouldChangeIt() throws {
        let answer = try object(
            #"""
            {"Allow": false, "Reason": "The token may only read it.",
             "Deciding": {"Policy": "web", "Role": "", "Rule": "service_prefix \"\" { policy = \"read\" }"},
             "Others": [{"Policy": "old", "Role": "ops", "Rule": "service_prefix \"\" {\n}"}],
             "Remedy": "service \"api\" { policy = \"write\" }"}
            """#)
        #expect(
            AccessPage.explanation(answer, of: "service:write api") == """
                Denied: service:write api
                The token may only read it.

                This rule decides:
                   in policy web:
                      service_prefix "" { policy = "read" }

                Other rules that match:
                   in policy old of role ops:
                      service_prefix "" {
                      }

                This rule would allow it:
                   service "api" { policy = "write" }
                """)
        #expect(AccessPage.explanation(try object(#"{"Allow": true}"#), of: "acl:read") == "Allowed: acl:read")
    }

    @Test func anAnswerWithoutARemedySaysThatTheDecidingRuleMustChange() throws {
        let answer = try object(
            #"{"Allow": true, "Deciding": {"Policy": "service identity \"web\"", "Rule": "x"}, "Remedy": ""}"#)
        #expect(
            AccessPage.explanation(answer, of: "q") == """
                Allowed: q

                This rule decides:
                   in service identity "web":
                      x

                No further rule would change this. Change the rule that decides.
                """)
    }

    @Test func aRefusalSaysWhatToDoNext() {
        let off = AccessClient.advice(AgentRefusal(status: 401, text: "ACL support disabled"), hasToken: true)
        #expect(off?.contains("acl { enabled = true }") == true)
        let again = AccessClient.advice(
            AgentRefusal(status: 403, text: "Permission denied: ACL bootstrap no longer allowed (reset index: 14)"),
            hasToken: false)
        #expect(again?.contains("write 14 to the file acl-bootstrap-reset") == true)
        #expect(
            AccessClient.advice(AgentRefusal(status: 403, text: "x"), hasToken: false)?.contains("-token-file") == true)
        #expect(AccessClient.advice(AgentRefusal(status: 403, text: "x"), hasToken: true) == nil)
        #expect(AccessClient.advice(AgentRefusal(status: 500, text: "x"), hasToken: false) == nil)
        // A login never sends a token.
        let login = AccessClient.advice(
            AgentRefusal(status: 403, text: "Permission denied"), hasToken: false, isLogin: true)
        #expect(login?.contains("binding rule") == true)
        #expect(AccessClient.advice(AgentRefusal(status: 403, text: "x"), hasToken: false, isLogin: true) == nil)
    }
}
