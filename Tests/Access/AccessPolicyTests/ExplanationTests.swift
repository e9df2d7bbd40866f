import AccessPolicy
import Testing
import Units

@Suite struct ExplanationTests {
    private func names(_ findings: [AccessExplanation.Finding]) -> [String] { findings.map(\.source.name) }

    @Test("The deciding rule is named before those that it overrules")
    func deciding() throws {
        let rights = try AccessRights(texts: [
            "key_prefix \"\" { policy = \"write\" }", "key_prefix \"a/\" { policy = \"read\" }",
            "key_prefix \"a/\" { policy = \"deny\" }", "key \"b\" { policy = \"write\" }",
        ])
        let found = rights.explain(.read(.key, "a/b"))
        #expect(!found.isPermitted && self.names(found.deciding) == ["p3"] && self.names(found.others) == ["p2", "p1"])
        #expect(found.remedy == .add("key \"a/b\" {\n  policy = \"read\"\n}\n"))
    }

    @Test("Where no rule matches, the default policy decides, and a rule for just this right is proposed")
    func missingRule() throws {
        let found = try AccessRights(texts: []).explain(.write(.service, "web"))
        #expect(found.deciding.isEmpty && found.others.isEmpty)
        #expect(found.remedy == .add("service \"web\" {\n  policy = \"write\"\n}\n"))
    }

    @Test("A denial of the same name can't be outvoted")
    func denial() throws {
        let found = try AccessRights(texts: ["mesh = \"deny\""]).explain(.read(.mesh))
        #expect(self.names(found.deciding) == ["p1"] && found.remedy == .changeDeciding)
    }

    @Test("A proposed rule for a service keeps what its prefix gave")
    func keepsIntentions() throws {
        let rights = try AccessRights(texts: ["service_prefix \"\" { policy = \"read\" intentions = \"write\" }"])
        #expect(
            rights.explain(.write(.service, "web")).remedy
                == .add("service \"web\" {\n  policy = \"write\"\n  intentions = \"write\"\n}\n"))
        let reader = try AccessRights(texts: ["service_prefix \"\" { policy = \"write\" }"])
        #expect(
            reader.explain(.write(.intention, "web")).remedy
                == .add("service \"web\" {\n  policy = \"write\"\n  intentions = \"write\"\n}\n"))
        #expect(reader.explain(.read(.intention, "web")).deciding.map(\.rule.resource) == [.service])
    }
}
