import AccessPolicy
import Registry
import Testing
import Units

@Suite struct LoginTests {
    private var shelf = Shelf()
    private var registry: Registry { self.shelf.registry }
    private let nomad = ProvenIdentity(
        values: ["nomad_namespace": "default", "nomad_job_id": "shop", "nomad_service": "shop-web"],
        lists: ["groups": ["dev", "ops"]])

    init() throws {
        var role = AccessRole()
        (role.id, role.name) = ("r1", "nomad-tasks-default")
        try self.shelf.store(role)
        var policy = StoredAccessPolicy()
        (policy.id, policy.name) = ("p1", "deploy")
        try self.shelf.store(policy)
    }

    private func rule(_ type: String, _ name: String, _ selector: String = "", variable: String = "") -> BindingRule {
        var rule = BindingRule()
        (rule.type, rule.name, rule.selector, rule.templateName) = (type, name, selector, variable)
        rule.id = "b1"
        return rule
    }

    private func grants(
        _ rules: [BindingRule], of identity: ProvenIdentity? = nil, _ kind: AuthMethodSettings.Kind = .jwt
    ) throws(LoginFailure) -> LoginGrants {
        var settings = AuthMethodSettings()
        settings.kind = kind
        for name in ["nomad_namespace", "nomad_job_id", "nomad_service", "a", "b"] { settings.claims[name] = name }
        return try LoginGrants(
            of: identity ?? self.nomad, by: rules, from: settings, in: self.registry, datacenter: "dc1")
    }

    // MARK: - Rights

    @Test("Several rules add up, and the same right counts once")
    func sum() throws {
        let granted = try self.grants([
            self.rule("service", "${value.nomad_service}", #""nomad_service" in value"#),
            self.rule("service", "shop-web"), self.rule("node", "n-${value.nomad_job_id}"),
            self.rule("role", "nomad-tasks-${value.nomad_namespace}"), self.rule("policy", "deploy"),
            self.rule("templated-policy", "builtin/service", variable: "${value.nomad_job_id}"),
        ])
        #expect(granted.grants.services == [.init(name: "shop-web")])
        #expect(granted.grants.nodes == [.init(name: "n-shop", datacenter: "dc1")])
        #expect(granted.grants.templates == [.init(template: "builtin/service", name: "shop")])
        #expect(granted.grants.policies == ["p1"] && granted.roles == ["r1"])
    }

    @Test(
        "A selector decides for whom a rule is",
        arguments: [
            (#""nomad_service" in value"#, true), (#""nomad_service" not in value"#, false),
            ("value.nomad_job_id == shop", true), ("value.nomad_job_id matches `^web`", false),
            ("dev in list.groups", true), ("admin in list.groups", false), ("others not in list", true),
            ("dev in list.groups and value.nomad_namespace != default", false),
        ])
    func selectors(_ selector: String, _ matches: Bool) {
        let granted = try? self.grants([self.rule("service", "web", selector)])
        #expect((granted != nil) == matches)
    }

    @Test("No comparison with a missing claim lets a rule match, however it is negated")
    func missingClaims() {
        func matches(_ selector: String) -> Bool { (try? self.grants([self.rule("service", "web", selector)])) != nil }
        let onValues = ["==", "!=", "contains", "not contains", "matches", "not matches"].map { "value.a \($0) x" }
        let onLists = ["x in list.a", "x not in list.a", "list.a is empty", "list.a is not empty"]
        let (yes, no) = ("dev in list.groups", "admin in list.groups")
        for comparison in onValues + onLists + [#"value["groups"] != x"#, "x not in list.nomad_job_id"] {
            for unknown in [comparison, "not \(comparison)", "not (not (\(comparison)))"] {
                let undecided = [unknown, "\(unknown) and \(yes)", "\(no) or \(unknown)"]
                for selector in undecided + undecided.map({ "not (\($0))" }) {
                    #expect(!matches(selector), "\(selector)")
                }
                // Here the other part decides alone.
                for selector in ["\(unknown) or \(yes)", "not (\(unknown) and \(no))", "a not in value or \(unknown)"] {
                    #expect(matches(selector), "\(selector)")
                }
            }
        }
    }

    @Test("A name with a missing claim gives nothing, even if the rest of it is a name")
    func missingClaimInName() throws {
        let rules = [
            self.rule("policy", "deploy${value.a}"), self.rule("role", "nomad-tasks-${value.a}default"),
            self.rule("service", "db${value.a}"), self.rule("node", "${value.a}n"),
            self.rule("templated-policy", "builtin/service", variable: "db${value.a}"),
        ]
        let own = [self.rule("service", "web")]
        #expect(try self.grants(rules + own) == self.grants(own))
        for rule in rules {
            #expect(throws: LoginFailure(.denied, "Permission denied")) { try self.grants([rule]) }
            #expect(try self.grants([rule], of: ProvenIdentity(values: ["a": ""])) != LoginGrants())
        }
    }

    @Test("Roles and policies that don't exist give nothing, and a login with no right at all is refused")
    func nothing() {
        let refusal = LoginFailure(.denied, "Permission denied")
        #expect(throws: refusal) { try self.grants([]) }
        #expect(throws: refusal) { try self.grants([self.rule("role", "none"), self.rule("policy", "none")]) }
        #expect(throws: refusal) { try self.grants([self.rule("moon", "x")]) }
    }

    @Test("A name that is invalid or incomplete refuses the login, whatever the other rules give")
    func invalidNames() {
        let other = self.rule("service", "web")
        let odd = ProvenIdentity(values: ["a": "Big"])
        let invalid = #"computed "service" bind name for bind target is invalid: "Big" (binding rule b1)"#
        #expect(throws: LoginFailure(.failed, invalid)) {
            try self.grants([other, self.rule("service", "${value.a}")], of: odd)
        }
        let empty =
            #"computed "node" bind name for bind target is invalid: "" "#
            + #"(binding rule b1: the login lacks the claim "b" for value.b)"#
        #expect(throws: LoginFailure(.failed, empty)) {
            try self.grants([other, self.rule("node", "${value.b}")], of: odd)
        }
        let missing = "cannot compute \"role\" bind name for bind target: 1:5: unknown variable accessed: value.c"
        #expect(throws: LoginFailure(.failed, missing + " (binding rule b1)")) {
            try self.grants([other, self.rule("role", "x-${value.c}")], of: odd)
        }
    }

    @Test("Kubernetes' accounts have their own names")
    func kubernetes() throws {
        let account = ProvenIdentity(values: ["name": "web", "namespace": "default", "uid": "1"])
        let granted = try self.grants(
            [
                self.rule("service", "${serviceaccount.name}", "serviceaccount.namespace == default"),
                self.rule("service", "hidden", "serviceaccount.namespace == other"),
            ], of: account, .kubernetes)
        #expect(granted.grants.services == [.init(name: "web")])
    }

    // MARK: - Validation

    private func method(_ change: (inout AuthMethod) -> Void = { _ in }) -> AuthMethod {
        var method = AuthMethod()
        method.name = "nomad"
        method.settings.keysURL = "http://127.0.0.1:4646/.well-known/jwks.json"
        method.settings.claims = ["nomad_service": "service"]
        change(&method)
        return method
    }

    private func problem(_ method: AuthMethod) -> String {
        do throws(AccessRecordError) { try method.check(replacing: nil) } catch { return error.text }
        return ""
    }

    @Test("An auth method is refused with Consul's texts")
    func invalidMethods() {
        #expect(self.problem(self.method()) == "")
        #expect(self.problem(self.method { $0.name = "" }) == "Invalid Auth Method: no Name is set")
        #expect(self.problem(self.method { $0.name = "a/b" }).hasPrefix("Invalid Auth Method: invalid Name."))
        #expect(self.problem(self.method { $0.tokenLife = 5_000_000_000 }) == "MaxTokenTTL 5s cannot be less than 1m0s")
        #expect(
            self.problem(self.method { $0.tokenLife = 90_000_000_000_000 })
                == "MaxTokenTTL 25h0m0s cannot be more than 24h0m0s")
        let one =
            "Invalid Auth Method: exactly one of 'JWTValidationPubKeys', 'JWKSURL', or 'OIDCDiscoveryURL' must be set for type \"jwt\""
        #expect(self.problem(self.method { $0.settings.keysURL = "" }) == one)
        #expect(self.problem(self.method { $0.settings.publicKeys = ["key"] }) == one)
        #expect(
            self.problem(self.method { $0.settings.kind = .oidc })
                == "Invalid Auth Method: 'OIDCDiscoveryURL' must be set for type \"oidc\"")
        #expect(
            self.problem(self.method { $0.settings.kind = .kubernetes })
                == "Invalid Auth Method: Config.Host is required")
        #expect(self.problem(self.method { $0.settings.keysURL = "file:///etc/passwd" }).contains("JWKSURL: "))
        #expect(
            self.problem(self.method { $0.tokenNameFormat = "${value.nope}" })
                == "Invalid Auth Method: 1:3: unknown variable accessed: value.nope")
    }

    @Test(
        "A binding rule is refused with Consul's texts",
        arguments: [
            ("service", "${value.service}", "", ""),
            ("role", "$${x}-role", "", "Invalid Binding Rule: invalid BindName"),
            ("", "web", "", "Invalid Binding Rule: no BindType is set"),
            ("service", "", "", "Invalid Binding Rule: no BindName is set"),
            ("moon", "web", "", #"Invalid Binding Rule: unknown BindType "moon""#),
            (
                "service", "x-${value.nope}", "",
                "Invalid Binding Rule: invalid BindName: 1:5: unknown variable accessed: value.nope"
            ),
            (
                "service", "x-${", "",
                #"Invalid Binding Rule: invalid BindName: 1:3: expected "}" to close this variable"#
            ),
            ("service", "UPPER", "", "Invalid Binding Rule: invalid BindName"),
            (
                "service", "web", "foo == 1",
                #"invalid Binding Rule: Selector is invalid: Selector "foo" is not valid"#
            ),
        ])
    func invalidRules(_ type: String, _ name: String, _ selector: String, _ problem: String) {
        do throws(AccessRecordError) {
            try self.rule(type, name, selector).check(for: self.method())
            #expect(problem == "")
        } catch {
            #expect(error.text == problem)
        }
    }

    // MARK: - Deletion

    @Test("When an auth method is deleted, its tokens and rules end, also if another one gets its name")
    mutating func deletedMethod() throws {
        var method = self.method()
        method.id = AuthMethod.id(of: method.name)
        try self.shelf.store(method)
        let index = try #require(self.registry.authMethod("NOMAD").value?.createIndex)
        var rule = self.rule("service", "web")
        (rule.id, rule.method, rule.methodIndex) = ("b1", "nomad", index)
        try self.shelf.store(rule)
        var token = AccessToken()
        (token.id, token.secretHash, token.method, token.methodIndex) = ("t1", "h1", "nomad", index)
        try self.shelf.store(token)
        #expect(self.registry.accessToken(withSecretHash: "h1").value?.id == "t1")
        #expect(self.registry.bindingRules(of: "nomad").value.map(\.id) == ["b1"])
        let before = self.registry.accessIndex

        try self.shelf.delete(AuthMethod.kind, "nomad")
        for _ in 1...2 {
            #expect(self.registry.accessToken(withSecretHash: "h1").value == nil)
            #expect(self.registry.accessToken("t1").value == nil)
            #expect(!self.registry.accessTokens().value.contains { $0.id == "t1" })
            #expect(self.registry.bindingRules().value.isEmpty && self.registry.bindingRule("b1").value == nil)
            try self.shelf.store(method)
        }
        // So that nobody goes on with rights that they have remembered.
        #expect(self.registry.accessIndex > before)
    }

    @Test("The name of a token may contain what was proven")
    func tokenName() throws {
        let method = self.method { $0.tokenNameFormat = "${auth_method_name}-${ value.service }" }
        let name = try method.tokenName(for: ProvenIdentity(values: ["service": "web"]), suffix: "1f")
        #expect(name == "nomad-web-1f")
        #expect(try self.method().tokenName(for: ProvenIdentity(), suffix: "1f") == "")
    }
}
