import MeshPolicy
import Testing
import Units

struct VerdictTests {
    private static let permissions = [
        Permission(action: .deny, http: HTTPMatch(path: .prefix("/v1/admin"))),
        Permission(action: .allow, http: HTTPMatch(path: .prefix("/v1"), methods: ["GET"])),
        Permission(action: .allow, http: HTTPMatch(headers: [HeaderMatch(name: "x-role", value: .exact("admin"))])),
    ]

    private func verdict(
        _ request: RequestFacts?, from source: String = "web", fallback: Intention.Action = .deny
    ) -> Verdict {
        DestinationRules(
            intentions: [
                Intention(source: "web", destination: "api", rule: .permissions(Self.permissions)),
                Intention(source: "cron", destination: "api", rule: .action(.allow)),
            ], fallback: fallback
        ).explain(from: source, request: request)
    }

    @Test func itNamesTheIntentionAndThePermissionThatDecide() {
        let cron = self.verdict(nil, from: "Cron")
        #expect(cron.action == .allow && cron.reason == .intention && cron.intention?.source == "cron")
        let stranger = self.verdict(nil, from: "other", fallback: .allow)
        #expect(stranger.action == .allow && stranger.reason == .noIntention && stranger.intention == nil)
        #expect(self.verdict(nil, fallback: .allow).reason == .unreadRequest)
        for (path, action, reason) in [
            ("/v1/admin/x", .deny, .permission(0)), ("/v1/x/../admin", .deny, .permission(0)),
            ("/v1/orders", .allow, .permission(1)), ("/v2", .deny, .noPermission),
            ("/v1/x/..;y/admin", .deny, .permission(0)), ("/v1/%252e%252e/a", .deny, .hiddenDots),
            ("/a b", .deny, .malformedRequest),
        ] as [(String, Intention.Action, Verdict.Reason)] {
            let verdict = self.verdict(RequestFacts(method: "GET", path: path))
            #expect(verdict.action == action && verdict.reason == reason, "\(path): \(verdict)")
        }
    }

    /// The reason is found by another way than the decision, which Envoy gets as one expression.
    @Test func theReasonAlwaysLeadsToTheDecision() {
        var random = SplitMix64(seed: 7)
        let parts = ["/v1", "/admin", "/ADMIN", "/..", "/%2e%2e", ";x", "/%2561dmin", "//", "/v2", "%2F", "?a=/v1"]
        var seen: Set<String> = []
        for _ in 0..<400 {
            let path = "/" + (0..<3).map { _ in parts[Int(random.next() % UInt64(parts.count))] }.joined()
            let role = ["admin", "dev, admin", "user", "Admin"][Int(random.next() % 4)]
            let request = RequestFacts(
                method: random.next() % 2 == 0 ? "GET" : "POST", path: path, headers: [("X-Role", role)])
            for fallback in Intention.Action.allCases {
                let verdict = self.verdict(request, fallback: fallback)
                let expected: Intention.Action =
                    switch verdict.reason {
                    case .permission(let place): Self.permissions[place].action
                    case .noPermission, .noIntention: fallback
                    case .intention, .unreadRequest, .noToken, .malformedRequest, .hiddenDots, .unreadablePermission:
                        .deny
                    }
                #expect(verdict.action == expected, "\(path) \(role): \(verdict.reason)")
                seen.insert("\(verdict.reason)")
            }
        }
        #expect(seen.count >= 5, "too few different cases: \(seen)")
    }
}
