import AccessPolicy
import Registry
import Testing
import Units

@Suite struct FarRightsTests {
    @Test func aCallerSeesAllRowsOfAPeerOrNone() {
        let (all, web): (AccessRules.Match, AccessRules.Match) = (.beginning(ByteKey("")), .exactly(ByteKey("web")))
        let nodes = AccessRules.Rule(.node, all, .read)
        let services = AccessRules.Rule(.service, all, .read)
        let cases: [([AccessRules.Rule], Bool)] = [
            ([nodes, services], true), ([AccessRules.Rule(.service, web, .write)], true), ([services], false),
            ([nodes, AccessRules.Rule(.service, web, .read)], false), ([], false),
        ]
        for (rules, sees) in cases {
            let part = AccessRights.Part(AccessSource(name: "p"), AccessRules(rules))
            let home = Caller(
                .token, rights: AccessRights([part], defaultPolicy: .deny), farRights: ["": Caller.everybody.rights])
            let caller: Caller = home.at(Place.of(peer: "east"))
            #expect(caller.seesCatalog == sees)
            #expect(caller.permits(.read(.service, "web")) == sees)
        }
    }

    @Test func anAgentKnowsTheRightsInEachDatacenter() throws {
        let registry = Registry()
        var token: AccessToken = registry.anonymousAccessToken
        #expect(registry.accessRights(of: token, outside: "dc1", defaultPolicy: .deny).isEmpty)
        token.grants.services = [
            .init(name: "a", datacenters: ["dc1"]), .init(name: "b", datacenters: ["dc2"]), .init(name: "c"),
        ]
        let sent = Caller(
            token, rights: registry.accessRights(of: token, in: "dc1", defaultPolicy: .deny),
            farRights: registry.accessRights(of: token, outside: "dc1", defaultPolicy: .deny))
        let caller: Caller = try #require(Caller(wire: sent.wire))
        #expect(caller.wire == sent.wire)
        for (place, expected) in [("", ["a", "c"]), ("dc2", ["b", "c"]), ("dc3", ["c"])] {
            #expect(["a", "b", "c"].filter { caller.at(place).permits(.write(.service, $0)) } == expected)
        }
    }
}
