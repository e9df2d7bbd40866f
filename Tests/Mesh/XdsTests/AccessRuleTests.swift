import EnvoyProtocol
import JSON
import MeshPolicy
import SwiftProtobuf
import TestSupport
import Testing
import Units
import Xds

struct AccessRuleTests {
    private func requestRules(_ rules: DestinationRules) throws -> EnvoyRBAC {
        let route = try sidecar(.http, rules).resources().read(
            .route, "public_listener", as: EnvoyRouteConfiguration.self)
        let own = try #require(route.typedPerFilterConfig["envoy.filters.http.rbac"])
        let override = try EnvoyHTTPRBACPerRoute(serializedBytes: own.value)
        #expect(override.hasRbac && override.rbac.hasRules)
        return override.rbac.rules
    }

    private func connectionRules(_ rules: DestinationRules) throws -> EnvoyRBAC {
        let set = try sidecar(.tcp, rules).resources()
        let content = try set.connectionRules(try set.filters("public_listener:0.0.0.0:21000")[1])
        #expect(content.hasRules && content.statPrefix == "connect_authz")
        return content.rules
    }

    /// The rules must be present in the encoded message even if they are empty. Without them, Envoy would allow everyone.
    @Test func withoutAnyRuleNobodyIsLetIn() throws {
        let set = try sidecar(.http).resources()
        let route = try set.read(.route, "public_listener", as: EnvoyRouteConfiguration.self)
        let override = try #require(route.typedPerFilterConfig["envoy.filters.http.rbac"])
        #expect([UInt8](override.value) == [0x12, 0x02, 0x0A, 0x00])
        let filter = try #require(try set.requests("public_listener:0.0.0.0:21000").httpFilters.dropFirst(2).first)
        #expect(filter.name == "envoy.filters.http.rbac" && [UInt8](filter.typedConfig.value) == [0x0A, 0x00])
        #expect(try !self.requestRules(rules()).allows(identity("web").uri, RequestFacts(method: "GET", path: "/")))
        #expect(try !self.connectionRules(rules()).allows(identity("web").uri, nil))
    }

    @Test func onlyWhoIsNamedIsLetIn() throws {
        let found = try self.connectionRules(rules(allow("a.b"), deny("bad"), allow("shop")))
        #expect(found.allows(identity("shop").uri, nil))
        #expect(found.allows(identity("shop", in: "dc2").uri, nil))
        #expect(found.allows(identity("a.b").uri, nil))
        for other in ["bad", "axb", "shop2", "sho", "shop/x", ""] { #expect(!found.allows(identity(other).uri, nil)) }
        let stranger = ServiceIdentity(trustDomain: "other.consul", datacenter: "dc1", service: "shop")
        #expect(!found.allows(stranger.uri, nil))
        // A dot matches only a dot.
        let near = ServiceIdentity(
            trustDomain: trustDomain.replacing(".", with: "x"), datacenter: "dc1", service: "shop")
        #expect(!found.allows(near.uri, nil))
    }

    @Test func whoeverIsNamedIsTakenOutOfAll() throws {
        let found = try self.connectionRules(rules(deny("bad"), allow("*"), allow("bad")))
        #expect(found.allows(identity("shop").uri, nil))
        #expect(!found.allows(identity("bad").uri, nil))
        let open = try self.connectionRules(rules(deny("bad"), fallback: .allow))
        #expect(open.allows(identity("shop").uri, nil))
        #expect(!open.allows(identity("bad").uri, nil))
    }

    /// Requests can't be read on TCP connections. So a rule about requests can't be checked there, and denies.
    @Test func permissionsDenyOnConnections() throws {
        let guarded = Intention(
            source: "shop", destination: "web",
            rule: .permissions([Permission(action: .allow, http: HTTPMatch(path: .prefix("/")))]))
        let found = try self.connectionRules(rules(guarded, fallback: .allow))
        #expect(!found.allows(identity("shop").uri, nil))
        #expect(found.allows(identity("other").uri, nil))
    }

    /// Envoy would refuse the whole configuration because of the invalid expression, and continue with older rules that
    /// may allow more.
    @Test func fromAnExpressionOnThatCantBeReadAllIsDenied() throws {
        let guarded = Intention(
            source: "shop", destination: "web",
            rule: .permissions([
                Permission(action: .allow, http: HTTPMatch(path: .exact("/open"))),
                Permission(action: .deny, http: HTTPMatch(path: .regex("(unclosed"))),
                Permission(action: .allow, http: HTTPMatch()),
            ]))
        let found = try self.requestRules(rules(guarded, fallback: .allow))
        #expect(found.allows(identity("shop").uri, RequestFacts(method: "GET", path: "/open")))
        #expect(!found.allows(identity("shop").uri, RequestFacts(method: "GET", path: "/other")))
        #expect(found.allows(identity("other").uri, RequestFacts(method: "GET", path: "/other")))
    }

    /// One expression is fast, because Envoy checks principals one after the other.
    @Test func thousandsOfNamesAreOneExpression() throws {
        let many = DestinationRules(intentions: (0..<5000).map { allow("service-\($0)") }, fallback: .deny)
        let found = try self.connectionRules(many)
        #expect(found.policies.count == 1)
        #expect(found.policies.values.first?.principals.count == 1)
    }

    /// Envoy must decide the same as `intention check`, `/authorize` and the built-in proxy.
    @Test(arguments: scaled(seeds: 1...300)) func envoyDecidesAsWeDo(seed: Int) throws {
        var dice = SplitMix64(seed: UInt64(seed))
        let names = ["a", "b", "c", "d.e"]
        var intentions: [Intention] = []
        for name in names where dice.below(2) == 0 { intentions.append(Self.intention(name, &dice)) }
        if dice.below(2) == 0 { intentions.append(Self.intention("*", &dice)) }
        let rules = DestinationRules(
            intentions: intentions, fallback: dice.pick([.allow, .deny]),
            token: dice.below(4) == 0 ? Self.token(&dice) : nil)
        let forRequests = try self.requestRules(rules)
        let forConnections = try self.connectionRules(rules)
        for source in names + ["other"] {
            let uri = identity(source).uri
            // This is also the decision of the built-in proxy, which does not read requests.
            let isLetIn = rules.decide(from: source, request: nil) == .allow
            #expect(forConnections.allows(uri, nil) == isLetIn)
            for _ in 0..<8 {
                let values = ["admin", "Admin", "user", "", "user, admin", "\"admin\""]
                var request = RequestFacts(
                    method: dice.pick(["GET", "PUT"]),
                    path: dice.pick([
                        "/", "/v1", "/v1/x?q=/v2", "/v2/y", "/v1;x/x", "/v1/..;/v2", "/V1/%78", "/v2%252Fy",
                    ]),
                    headers: (0..<dice.below(3)).map { _ in
                        (name: dice.pick(["x-role", "X_Role"]), value: dice.pick(values))
                    })
                if dice.below(2) == 0 {
                    request.tokens["okta"] = try JSONValue.parse(
                        dice.pick(["{}", #"{"role":"admin"}"#, #"{"role":["user","admin"]}"#, #"{"role":{"admin":1}}"#])
                    )
                }
                let ours = rules.decide(from: source, request: request) == .allow
                #expect(ours || !isLetIn)
                // Envoy normalizes a request before it applies the rules.
                let seen = try #require(rules.normalization.apply(to: request))
                #expect(forRequests.allows(uri, seen) == ours, "\(source) \(request) under \(rules)")
            }
        }
    }

    private static func token(_ dice: inout SplitMix64) -> TokenRequirement {
        let claims = dice.below(2) == 0 ? [] : [TokenRequirement.Claim(path: ["role"], value: "admin")]
        let okta = TokenRequirement.Provider(name: "okta", claims: claims)
        return TokenRequirement(providers: dice.pick([[okta], [.init(name: "other"), okta]]))
    }

    private static func intention(_ source: String, _ dice: inout SplitMix64) -> Intention {
        guard dice.below(2) == 0 else {
            return Intention(source: source, destination: "web", rule: .action(dice.pick([.allow, .deny])))
        }
        var permissions: [Permission] = []
        for _ in 0...dice.below(3) {
            var match = HTTPMatch()
            match.path = dice.pick([.any, .exact("/v1"), .prefix("/v1"), .prefix(""), .regex("/v[12](/.*)?")])
            if dice.below(3) == 0 { match.methods = dice.pick([["GET"], ["GET", "PUT"]]) }
            if dice.below(2) == 0 {
                let values: [HeaderMatch.Value] = [
                    .present, .exact("admin"), .prefix("ad"), .suffix("min"), .contains("mi"), .contains(""),
                    .regex("a.*"),
                ]
                match.headers = [
                    HeaderMatch(
                        name: "X-Role", value: dice.pick(values), ignoresCase: dice.below(2) == 0,
                        isInverted: dice.below(2) == 0)
                ]
            }
            let action = dice.pick([Intention.Action.allow, .deny])
            let token = action == .allow && dice.below(3) == 0 ? Self.token(&dice) : nil
            permissions.append(Permission(action: action, http: match, token: token))
        }
        return Intention(source: source, destination: "web", rule: .permissions(permissions))
    }
}
