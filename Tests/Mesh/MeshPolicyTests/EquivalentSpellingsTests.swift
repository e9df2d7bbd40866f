import MeshPolicy
import TestSupport
import Testing
import Units

/// A denial must apply to every spelling of a request. An allowance applies only to the written spelling.
struct EquivalentSpellingsTests {
    private func decide(
        _ action: Intention.Action, _ match: HTTPMatch, _ path: String, _ headers: [(name: String, value: String)] = [],
        _ change: (inout RequestNormalization) -> Void = { _ in }
    ) -> Intention.Action {
        var permissions = [Permission(action: action, http: match)]
        if action == .deny { permissions.append(Permission(action: .allow, http: HTTPMatch(path: .prefix("/")))) }
        let intention = Intention(source: "web", destination: "api", rule: .permissions(permissions))
        var normalization = RequestNormalization()
        change(&normalization)
        return DestinationRules(intentions: [intention], fallback: .deny, normalization: normalization)
            .decide(from: "web", request: RequestFacts(method: "GET", path: path, headers: headers))
    }

    private static let rules: [PathMatch] = [
        .exact("/v1/admin"), .exact("/v1//%61dmin/"), .prefix("/v1/admin"), .prefix("/v1/admin/"), .regex("/v1/admin"),
        .regex("^/v[0-9]/adm(in|on)$"), .regex("/[^/]+/admi\\x6e"), .regex("(?i:/V1/\\QADMIN\\E)"),
        .regex("/v1.a[a-d]min{1}"),
    ]

    @Test(
        arguments: [
            "/v1/admin", "/v1;x/admin", "/v1;x=1;y/admin;z", "/v1/admin;", "/v1%3Bx/admin", "/;a/v1/;b/admin",
            "/v1/admin/",
            "/v1//admin//", "/v1%2Fadmin", "/v1%5cadmin", "/v1\\admin", "/v1%252Fadmin", "/%761/%61dmin",
            "/v1/%2561dmin",
            "/v1/%252561dmin", "/v1/x/../admin", "/v1/x/%2e%2E/admin", "/v1/x/..;/admin", "/v1/x/..;y/admin",
            "/v1/x/%252e%252e/admin", "/v1/./admin", "/v1/.;x/admin", "/V1/Admin", "/v1/admin?x", "/v1/admin%3Fx",
            "/v1/admin%23x", "/v1/admin%2500.png",
        ])
    func aDeniedPathIsDeniedInEveryDisguise(path: String) {
        for rule in Self.rules {
            #expect(self.decide(.deny, HTTPMatch(path: rule), path) == .deny, "\(rule)")
        }
        for slashes in RequestNormalization.EscapedSlashes.allCases {
            let decided = self.decide(.deny, HTTPMatch(path: .exact("/v1/admin")), path) {
                $0.escapedSlashes = slashes
                $0.mergesSlashes = false
            }
            #expect(decided == .deny, "\(slashes)")
        }
    }

    @Test(arguments: [
        "/v1/adm", "/v1/x;admin", "/v1;/x", "/v1/x/admin", "/v1", "/", "/v1/user?/v1/admin", "/v1%2Fuser",
        "/v1/a%20dmin",
    ])
    func otherPathsAreLetThrough(path: String) {
        for rule in Self.rules { #expect(self.decide(.deny, HTTPMatch(path: rule), path) == .allow, "\(rule)") }
    }

    /// `/v1/admins` is another path, except for a prefix rule. A character range matches only the letters that it contains.
    @Test func aDenialIsNoWiderThanItSays() {
        for rule in [PathMatch.exact("/v1/admin"), .prefix("/v1/admin/"), .regex("/v1/admin")] {
            #expect(self.decide(.deny, HTTPMatch(path: rule), "/v1/admins") == .allow)
        }
        #expect(self.decide(.deny, HTTPMatch(path: .prefix("/v1/admin")), "/v1/admins") == .deny)
        #expect(self.decide(.deny, HTTPMatch(path: .regex("/[A-Z]+")), "/abc") == .allow)
        #expect(self.decide(.deny, HTTPMatch(path: .regex("/[A-Z]+")), "/ABC") == .deny)
    }

    @Test(
        arguments: [
            ("/a b", "/a%20b"), ("/a:b", "/a%3Ab"), ("/a:b", "/a:b"), ("/é", "/%C3%A9"), ("/é", "/%c3%a9"),
            ("/%C3%A9", "/%c3%a9"),
            ("/%E9", "/%e9"), ("/100%", "/100%25"), ("/a;b", "/a%3Bb"), ("/x/../a", "/a"),
        ])
    func aRuleMayBeWrittenInAnyWay(rule: String, path: String) {
        for rule in [PathMatch.exact(rule), .prefix(rule)] {
            #expect(self.decide(.deny, HTTPMatch(path: rule), path) == .deny)
        }
    }

    @Test(arguments: ["/v1;x/admin", "/V1/admin", "/v1/admin/", "/v1/admin;x", "/v1%252Fadmin", "/v1/admin%3Fx"])
    func whatIsAllowedIsAllowedAsItIsWritten(path: String) {
        #expect(self.decide(.allow, HTTPMatch(path: .exact("/v1/admin")), "/v1/admin") == .allow)
        for rule in [PathMatch.exact("/v1/admin"), .regex("/v1/admin")] {
            #expect(self.decide(.allow, HTTPMatch(path: rule), path) == .deny)
        }
    }

    /// Some servers treat these as parent directories, so such a request might reach another path than the allowed one.
    @Test(arguments: [
        "/open/%2e%2e;/admin", "/open/%2E.;x=1/admin", "/open/%252e%252e/admin", "/open/x%252F..%252Fadmin",
        "/open/..%3Bx/admin",
    ])
    func dotsThatARuleCantSeeThroughAreNotLetThrough(path: String) {
        #expect(self.decide(.allow, HTTPMatch(path: .prefix("/open")), path) == .deny)
        #expect(self.decide(.allow, HTTPMatch(path: .prefix("/open")), "/open/a..;/x?y=/..;/") == .allow)
    }

    @Test func escapedSlashesThatAreKeptHideNoDots() {
        let decided = self.decide(.allow, HTTPMatch(path: .prefix("/open")), "/open/..%2Fadmin") {
            $0.escapedSlashes = .keep
        }
        #expect(decided == .deny)
        let plain = self.decide(.allow, HTTPMatch(path: .prefix("/open")), "/open/a%2Fb") { $0.escapedSlashes = .keep }
        #expect(plain == .allow)
    }

    /// Envoy would refuse such a large expression and continue with its old rules, which might allow more.
    @Test func whatIsTooLargeToBeLookedForInEveryDisguiseIsRefused() {
        func refusal(_ action: String, _ length: Int) -> String {
            let path = "/" + String(repeating: "a", count: length)
            return ConfigEntry.refusal(
                #"{"Kind":"service-intentions","Name":"api","Sources":[{"Name":"web","Permissions":"#
                    + #"[{"Action":"\#(action)","HTTP":{"PathExact":"\#(path)"}}]}]}"#)
        }
        #expect(refusal("deny", 3000).hasPrefix("Sources[0].Permissions[0].HTTP: is too large"))
        #expect(refusal("deny", 500).isEmpty && refusal("allow", 3000).isEmpty)
    }

    // MARK: - Headers

    private func headers(_ lines: [String], as name: String = "X-Role") -> [(name: String, value: String)] {
        lines.map { (name, $0) }
    }

    @Test(arguments: [
        ["admin"], ["dev,admin"], ["dev", "admin"], ["admin", "dev"], ["dev , admin\t,x"], [",,admin,"], ["\"admin\""],
        ["a, \"ad\\min\""], ["dev; admin"],
    ])
    func aDeniedValueIsDeniedInEveryDisguise(lines: [String]) {
        let values: [HeaderMatch.Value] = [
            .present, .exact("admin"), .prefix("adm"), .suffix("min"), .contains("dmi"), .regex("admin"),
            .regex("^adm[a-z]+$"), .regex("root|admin"),
        ]
        for value in values {
            let match = HTTPMatch(headers: [HeaderMatch(name: "x-ROLE", value: value)])
            #expect(self.decide(.deny, match, "/", self.headers(lines)) == .deny, "\(value)")
            // Some servers treat the two names as the same header.
            #expect(self.decide(.deny, match, "/", self.headers(lines, as: "x_role")) == .deny, "\(value)")
            #expect(self.decide(.deny, match, "/", self.headers(lines, as: "x-team")) == .allow, "\(value)")
            // An inverted match denies too.
            let except = HTTPMatch(headers: [HeaderMatch(name: "x-role", value: value, isInverted: true)])
            #expect(self.decide(.allow, except, "/", self.headers(lines)) == .deny, "\(value)")
        }
        #expect(
            self.decide(.allow, HTTPMatch(headers: [HeaderMatch(name: "x-role", value: .exact("Admin"))]), "/") == .deny
        )
    }

    @Test func otherValuesAreLetThrough() {
        for value in [HeaderMatch.Value.exact("admin"), .prefix("admin"), .suffix("admin"), .regex("admin")] {
            let match = HTTPMatch(headers: [HeaderMatch(name: "x-role", value: value)])
            for lines in [[], [""], ["dev"], ["Admin"], ["ad", "min"], ["ad,min"], ["ad min"]] {
                #expect(self.decide(.deny, match, "/", self.headers(lines)) == .allow, "\(value) \(lines)")
            }
        }
    }

    /// A request with two values does not count as one that has the single required value.
    @Test func aDenialUnlessAValueIsSentBindsWhoSendsOthers() {
        for value in [HeaderMatch.Value.exact("admin"), .prefix("adm"), .suffix("min")] {
            let match = HTTPMatch(headers: [HeaderMatch(name: "x-role", value: value, isInverted: true)])
            #expect(self.decide(.deny, match, "/", self.headers(["admin"])) == .allow, "\(value)")
            for lines in [[], [""], ["dev"], ["dev", "admin"], ["admin", "dev"], ["ADMIN"]] {
                #expect(self.decide(.deny, match, "/", self.headers(lines)) == .deny, "\(value) \(lines)")
            }
        }
        let present = HTTPMatch(headers: [HeaderMatch(name: "x-role", value: .present, isInverted: true)])
        #expect(self.decide(.deny, present, "/", self.headers([""])) == .deny)
        #expect(self.decide(.deny, present, "/", self.headers(["a"])) == .allow)
    }

    @Test func aListIsDeniedInSeveralLines() {
        let match = HTTPMatch(headers: [HeaderMatch(name: "x-role", value: .exact("a,b"))])
        for lines in [["a,b"], ["a", "b"], ["a, b"], ["a,,b"]] {
            #expect(self.decide(.deny, match, "/", self.headers(lines)) == .deny)
        }
        #expect(self.decide(.deny, match, "/", self.headers(["a"])) == .allow)
    }

    @Test func aHostIsDeniedWithItsPort() {
        let match = HTTPMatch(headers: [HeaderMatch(name: "host", value: .exact("admin.example"))])
        for host in ["admin.example", "Admin.Example", "admin.example:8080", "admin.example.", "x@admin.example"] {
            #expect(self.decide(.deny, match, "/", [("Host", host)]) == .deny)
        }
        #expect(self.decide(.deny, match, "/", [("Host", "shop.example")]) == .allow)
    }

    // MARK: - Random spellings

    /// Uses random paths in random spellings. If the plain path is denied, every spelling of it must be denied.
    @Test(arguments: scaled(seeds: UInt64(1)...10)) func noDisguiseGetsPast(seed: UInt64) {
        var random = SplitMix64(seed: seed)
        func roll(_ sides: Int) -> Int { random.below(sides) }
        func disguised(_ letter: Character) -> String {
            guard let byte = letter.asciiValue, roll(3) == 0 else { return String(letter) }
            let digits = (byte < 16 ? "0" : "") + String(byte, radix: 16, uppercase: roll(2) == 0)
            return ["%\(digits)", "%25\(digits)", String(letter).uppercased()][roll(3)]
        }
        let slashes = [
            "/", "//", "/./", "%2F", "%252f", "\\", "%5C", ";a/", ";a=b;c/", "/x/../", "/;/", "%3Ba/", "/x/%2e./",
        ]
        let tails = ["", "/", ";x", "/;x/", "?q=1", "%3Fq", "/."]
        for _ in 0..<5 {
            let segments = (0...roll(3)).map { _ in String((0...roll(4)).map { _ in Array("abxyz019-_~")[roll(11)] }) }
            let plain = "/" + segments.joined(separator: "/")
            let path =
                segments.enumerated().map { place, segment in
                    (place == 0 ? "/" : slashes[roll(slashes.count)]) + segment.map(disguised).joined()
                }.joined() + tails[roll(tails.count)]
            for rule in [PathMatch.exact(plain), .prefix(plain), .prefix(plain + "/"), .regex("\\Q\(plain)\\E")] {
                #expect(self.decide(.deny, HTTPMatch(path: rule), plain) == .deny)
                #expect(self.decide(.deny, HTTPMatch(path: rule), path) == .deny, "\(path) under \(rule)")
            }
        }
    }
}
