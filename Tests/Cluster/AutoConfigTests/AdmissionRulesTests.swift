import AccessPolicy
import AutoConfig
import Testing

func rules(_ assertions: String...) -> AdmissionRules {
    var rules = AdmissionRules()
    rules.method.keysURL = "https://issuer.example/keys"
    rules.method.claims = ["/node": "name"]
    rules.method.listClaims = ["groups": "groups"]
    rules.assertions = assertions
    return rules
}

@Suite struct AdmissionRulesTests {
    @Test(arguments: [
        (#"value.name == "${node}""#, "web-1", "web-1", true),
        (#"value.name == "${node}""#, "web-1", "WEB-1", true),
        (#"value.name == "${ node }""#, "web.example", "web.example", true),
        (#"value.name == "${node}""#, "web-1", "web-2", false),
        (#"value.name == "${partition}/${segment}/${node}""#, "default//web-1", "web-1", true),
        (#"value.name matches "^node:${node}$""#, "node:web.1", "web.1", true),
        (#"value.name matches "^node:${node}$""#, "node:web-1", "web.1", false),
        (#"value.name matches `^${node}$`"#, "web-1", ".....", false),
        (#"value.name matches ${node}"#, "a-b", "a.b", false),
        (#"value.name matches "." and value.name == "${node}""#, "a.b", "a.b", true),
        (#"value.name == ${node}"#, "web-1", "web-1", false),
        (#"value.other != "${node}""#, "web-1", "web-2", false),
    ])
    func anAssertionIsFilledWithTheName(assertion: String, claim: String, node: String, holds: Bool) {
        #expect((rules(assertion).refusal(of: ProvenIdentity(values: ["name": claim]), as: node) == nil) == holds)
    }

    @Test func allAssertionsMustHold() {
        let both = rules(#"value.name == "${node}""#, "workers in list.groups")
        var identity = ProvenIdentity(values: ["name": "a"], lists: ["groups": ["people"]])
        #expect(both.refusal(of: identity, as: "a")?.contains("number 2 ") == true)
        identity.lists["groups"] = ["people", "workers"]
        #expect(both.refusal(of: identity, as: "a") == nil)
    }

    /// As in "After a leak".
    @Test func aFurtherAssertionKeepsOneNameOut() {
        let both = rules(#"value.name == "${node}""#, #"value.name != "web-7""#)
        let admitted = ["web-7", "web-8"].filter {
            both.refusal(of: ProvenIdentity(values: ["name": $0]), as: $0) == nil
        }
        #expect(admitted == ["web-8"])
    }

    @Test func aComplaintNamesTheKey() {
        #expect(rules(#"value.name == "${node}""#).complaint == nil)
        #expect(rules("value.name ==").complaint?.hasPrefix("claim_assertions: `value.name ==` is invalid") == true)
        #expect(rules(#"value.name == "${nod}""#).complaint?.hasSuffix("unknown variable accessed: nod") == true)
        var wrong = AdmissionRules()
        #expect(wrong.complaint?.contains("'jwt_validation_pub_keys', 'jwks_url', or 'oidc_discovery_url'") == true)
        wrong.method.publicKeys = ["no key"]
        #expect(wrong.complaint?.contains("public key 1 of jwt_validation_pub_keys") == true)
    }

    @Test func rulesThatFitEveryNameOrNoneGetARemark() {
        #expect(rules(#"value.name == "${node}""#).remarks.isEmpty)
        #expect(rules("workers in list.groups").remarks.first?.hasSuffix("fits every node name") == true)
        #expect(rules(#"value.nmae == "${node}""#).remarks.first?.contains("value.nmae") == true)
    }
}
