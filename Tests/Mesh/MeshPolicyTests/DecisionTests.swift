import MeshPolicy
import Registry
import Testing

struct DecisionTests {
    private func rules(_ intentions: Intention..., fallback: Intention.Action = .deny) -> DestinationRules {
        DestinationRules(intentions: intentions, fallback: fallback)
    }

    private func guarded(_ permissions: Permission..., fallback: Intention.Action = .deny) -> DestinationRules {
        self.rules(
            Intention(source: "web", destination: "api", rule: .permissions(permissions)), fallback: fallback)
    }

    private func get(_ path: String, _ headers: [(name: String, value: String)] = []) -> RequestFacts {
        RequestFacts(method: "GET", path: path, headers: headers)
    }

    @Test func withoutAnIntentionTheFallbackDecides() {
        #expect(self.rules().decide(from: "web", request: nil) == .deny)
        #expect(self.rules(fallback: .allow).decide(from: "web", request: nil) == .allow)
    }

    /// Four intentions, each more specific than the last. Each reverses the decision of the one before it (see Consul's
    /// documentation, "Intention precedence").
    @Test func theMoreExactIntentionCounts() throws {
        var shelf = Shelf()
        let decide = { (shelf: Shelf) in
            shelf.registry.rules(toward: "api", fallback: .deny).value.decide(from: "web", request: nil)
        }
        try shelf.intentions(toward: "*", "*")
        #expect(decide(shelf) == .allow)
        try shelf.intentions(toward: "*", "*", "!web")
        #expect(decide(shelf) == .deny)
        try shelf.intentions(toward: "api", "*")
        #expect(decide(shelf) == .allow)
        try shelf.intentions(toward: "api", "*", "!web")
        #expect(decide(shelf) == .deny)
        let rules = shelf.registry.rules(toward: "api", fallback: .deny).value
        #expect(rules.intentions.map(\.precedence) == [9, 8])
        #expect(rules.decide(from: "other", request: nil) == .allow)
    }

    /// The catalog ignores the case of service names, so a caller with another spelling is still the same service.
    @Test func namesCompareWithoutCase() throws {
        var shelf = Shelf()
        try shelf.intentions(toward: "API", "*", "!Web")
        let rules = shelf.registry.rules(toward: "Api", fallback: .allow).value
        #expect(rules.decide(from: "WEB", request: nil) == .deny)
        #expect(rules.decide(from: "web2", request: nil) == .allow)
        #expect(rules.intentions.map(\.source) == ["web", "*"])
    }

    @Test func whereNobodyReadsRequestsPermissionsDeny() {
        let rules = self.guarded(Permission(action: .allow, http: HTTPMatch(path: .prefix("/"))), fallback: .allow)
        #expect(rules.decide(from: "web", request: nil) == .deny)
        #expect(rules.decide(from: "web", request: self.get("/")) == .allow)
    }

    @Test func theFirstPermissionThatFitsDecidesAndElseTheFallback() {
        let permissions = [
            Permission(action: .deny, http: HTTPMatch(path: .prefix("/v1/admin"))),
            Permission(action: .allow, http: HTTPMatch(path: .prefix("/v1"), methods: ["GET", "HEAD"])),
        ]
        for fallback in Intention.Action.allCases {
            let rules = self.rules(
                Intention(source: "web", destination: "api", rule: .permissions(permissions)),
                // The intention with lower precedence must be ignored.
                Intention(source: "*", destination: "api", rule: .action(fallback == .allow ? .deny : .allow)),
                fallback: fallback)
            #expect(rules.decide(from: "web", request: self.get("/v1/admin/x")) == .deny)
            #expect(rules.decide(from: "web", request: self.get("/v1/x?admin")) == .allow)
            #expect(rules.decide(from: "web", request: RequestFacts(method: "POST", path: "/v1/x")) == fallback)
            #expect(rules.decide(from: "web", request: self.get("/v2")) == fallback)
        }
    }

    @Test(
        arguments: [
            (PathMatch.exact("/a"), "/a", true), (.exact("/a"), "/a?b=/c", true), (.exact("/a"), "/a/", false),
            (.exact("/a"), "/A", false), (.prefix("/a"), "/ab", true), (.prefix("/a"), "/b/a", false),
            (.regex("/v[0-9]+"), "/v10", true), (.regex("/v[0-9]+"), "/v10/x", false), (.regex("v1"), "/v1", false),
            (.regex("/a|/b"), "/b", true), (.regex("/a|/b"), "/bc", false), (.regex("/a|/b"), "/ab", false),
            (.regex("(?i)/API"), "/api", true), (.regex("/x$"), "/x", true), (.any, "/whatever", true),
        ])
    func pathsFitAsAWhole(_ path: PathMatch, _ request: String, _ fits: Bool) {
        let rules = self.guarded(Permission(action: .allow, http: HTTPMatch(path: path)))
        #expect(rules.decide(from: "web", request: self.get(request)) == (fits ? .allow : .deny))
    }

    @Test(arguments: [
        "/v1/../secret", "/v1/%2e%2E/secret", "/v1/.%2e/secret", "//secret", "/v1/%2F..%2f../secret", "/%73ecret",
        "/v1\\..\\secret",
    ])
    func anotherSpellingOfAPathGetsPastNoRule(path: String) {
        let rules = self.guarded(
            Permission(action: .deny, http: HTTPMatch(path: .prefix("/secret"))),
            Permission(action: .allow, http: HTTPMatch(path: .prefix("/"))))
        #expect(rules.decide(from: "web", request: self.get(path)) == .deny)
        #expect(rules.decide(from: "web", request: self.get("/v1/open")) == .allow)
    }

    @Test(
        arguments: [
            (HeaderMatch.Value.present, ["x"], true), (.present, [], false), (.exact("x"), ["x"], true),
            (.exact("x"), ["X"], false), (.exact("x"), [], false), (.prefix("ab"), ["abc"], true),
            (.suffix("bc"), ["abc"], true), (.suffix("bc"), ["bcd"], false), (.contains("b"), ["abc"], true),
            (.contains("b"), ["ac"], false), (.regex("a.c"), ["abc"], true), (.regex("a.c"), ["abcd"], false),
            // If the request has several values, each is matched separately.
            (.exact("a"), ["b", "a"], true), (.suffix("a"), ["a", "b"], true),
        ] as [(HeaderMatch.Value, [String], Bool)])
    func headersFitByWhatTheySay(_ value: HeaderMatch.Value, _ given: [String], _ fits: Bool) {
        let request = self.get("/", given.map { ("X-Role", $0) })
        for isInverted in [false, true] {
            let match = HeaderMatch(name: "x-ROLE", value: value, isInverted: isInverted)
            let rules = self.guarded(Permission(action: .allow, http: HTTPMatch(headers: [match])))
            let isTested = !given.isEmpty || value == .present
            #expect(rules.decide(from: "web", request: request) == (isTested && fits != isInverted ? .allow : .deny))
        }
    }

    /// A denial for everybody except admins must also apply to requests without the header.
    @Test func aRuleThatExceptsAHeaderBindsWhoSendsNone() {
        let notAdmin = HeaderMatch(name: "x-role", value: .exact("admin"), isInverted: true)
        let rules = self.guarded(
            Permission(action: .deny, http: HTTPMatch(headers: [notAdmin])),
            Permission(action: .allow, http: HTTPMatch(path: .prefix("/"))))
        #expect(rules.decide(from: "web", request: self.get("/")) == .deny)
        #expect(rules.decide(from: "web", request: self.get("/", [("x-role", "admin")])) == .allow)
    }

    @Test func caseIsIgnoredWhereTheRuleSaysSo() {
        let match = HeaderMatch(name: "x", value: .prefix("Ab"), ignoresCase: true)
        let rules = self.guarded(Permission(action: .allow, http: HTTPMatch(headers: [match])))
        #expect(rules.decide(from: "web", request: self.get("/", [("x", "aBC")])) == .allow)
    }

    @Test func theHostIsAHeaderByBothItsNames() {
        for name in ["host", ":authority"] {
            let match = HeaderMatch(name: name, value: .exact("a.example"))
            let rules = self.guarded(Permission(action: .allow, http: HTTPMatch(headers: [match])))
            #expect(rules.decide(from: "web", request: self.get("/", [("Host", "a.example")])) == .allow)
        }
    }

    /// Such an expression can't be written. If one exists anyway, it must not allow anything.
    @Test func anExpressionThatCannotBeReadDenies() {
        for expression in ["(", "a)|(b", "[", "\\8"] {
            for action in Intention.Action.allCases {
                let rules = self.guarded(
                    Permission(action: action, http: HTTPMatch(path: .regex(expression))), fallback: .allow)
                #expect(rules.decide(from: "web", request: self.get("/b")) == .deny)
            }
        }
    }
}
