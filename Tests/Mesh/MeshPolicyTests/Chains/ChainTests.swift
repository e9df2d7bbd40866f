import MeshPolicy
import Registry
import Testing
import Units

struct ChainTests {
    @Test func aServiceWithoutEntriesLeadsToItsOwnInstances() throws {
        let chain = try Shelf().chain("web")
        #expect(chain.lines == ["web.default.dc1 = web.default.dc1"])
        #expect(chain.protocol == .tcp && chain.isDefault && chain.customizationHash.isEmpty)
        let target = try #require(chain.targets["web.default.dc1"])
        #expect(target.name == "web.default.dc1.internal.td" && target.serverName == target.name)
        #expect(target.connectTimeout == .seconds(5) && !target.isExternal)
    }

    // MARK: - Layers

    @Test func routesLeadToSplittersOfOtherServicesAndSubsetsPassThem() throws {
        var shelf = Shelf()
        try shelf.speak("http", "shop", "cart")
        try shelf.write(
            "resolver", "cart", #""Subsets":{"old":{},"new":{"Filter":"Service.Meta.v == 2","OnlyPassing":true}}"#)
        try shelf.write(
            "splitter", "cart", #""Splits":[{"Weight":95,"ServiceSubset":"old"},{"Weight":5,"ServiceSubset":"new"}]"#)
        // The router of another service plays no part.
        try shelf.write("router", "cart", #""Routes":[{"Match":{"HTTP":{"PathExact":"/x"}}}]"#)
        try shelf.write(
            "router", "shop",
            """
            "Routes":[{"Match":{"HTTP":{"PathPrefix":"/cart"}},"Destination":{"Service":"cart"}},
             {"Match":{"HTTP":{"PathExact":"/try"}},"Destination":{"Service":"cart","ServiceSubset":"new"}}]
            """)
        let chain = try shelf.chain("shop")
        #expect(
            chain.lines == [
                "router shop = /cart splitter cart, =/try new.cart.default.dc1, / shop.default.dc1",
                "new.cart.default.dc1 = new.cart.default.dc1", "old.cart.default.dc1 = old.cart.default.dc1",
                "shop.default.dc1 = shop.default.dc1",
                "splitter cart = 95.0 old.cart.default.dc1, 5.0 new.cart.default.dc1",
            ])
        let new = try #require(chain.targets["new.cart.default.dc1"])
        #expect(new.filter == "Service.Meta.v == 2" && new.takesOnlyPassing && new.service == "cart")
        #expect(new.name == "new.cart.default.dc1.internal.td")
        #expect(!chain.isDefault)
    }

    @Test func aRedirectLeadsToTheResolverBehindASplitter() throws {
        var shelf = Shelf()
        try shelf.speak("http", "a", "b", "c")
        try shelf.write("splitter", "b", #""Splits":[{"Weight":50},{"Weight":50,"Service":"c"}]"#)
        try shelf.write("resolver", "a", #""Redirect":{"Service":"b"}"#)
        #expect(try shelf.chain("a").lines == ["b.default.dc1 = b.default.dc1"])
    }

    // MARK: - Redirects

    @Test func aRedirectKeepsWhatItDoesNotName() throws {
        var shelf = Shelf()
        try shelf.write("resolver", "a", #""Redirect":{"Service":"b","Datacenter":"dc2"},"ConnectTimeout":"1s""#)
        try shelf.write("resolver", "b", #""Redirect":{"Service":"c"}"#)
        try shelf.write("resolver", "c", #""Subsets":{"v1":{}},"DefaultSubset":"v1","ConnectTimeout":"9s""#)
        let chain = try shelf.chain("a")
        #expect(chain.lines == ["v1.c.default.dc2 = v1.c.default.dc2"])
        #expect(chain.targets["v1.c.default.dc2"]?.connectTimeout == .seconds(9))
        #expect(chain.datacenter == "dc1" && !chain.isDefault)
    }

    @Test func aRedirectToAnotherServiceDropsTheSubset() throws {
        var shelf = Shelf()
        try shelf.speak("http", "a", "b")
        try shelf.write("resolver", "a", #""Subsets":{"v1":{}},"Redirect":{"Service":"b"}"#)
        try shelf.write("splitter", "a", #""Splits":[{"Weight":100,"ServiceSubset":"v1"}]"#)
        #expect(try shelf.chain("a").lines == ["splitter a = 100.0 b.default.dc1", "b.default.dc1 = b.default.dc1"])
    }

    @Test func namesThatDifferInCaseMeanOneService() throws {
        var shelf = Shelf()
        try shelf.speak("http", "web", "api")
        try shelf.write("resolver", "Api", #""Redirect":{"Service":"WEB"}"#)
        try shelf.write(
            "splitter", "web", #""Splits":[{"Weight":40,"Service":"Web"},{"Weight":60,"ServiceSubset":"a"}]"#)
        try shelf.write("resolver", "WEB", #""Subsets":{"a":{}}"#)
        #expect(
            try shelf.chain("web").lines == [
                "splitter web = 40.0 web.default.dc1, 60.0 a.web.default.dc1", "a.web.default.dc1 = a.web.default.dc1",
                "web.default.dc1 = web.default.dc1",
            ])
        #expect(try shelf.chain("API").lines == ["WEB.default.dc1 = WEB.default.dc1"])
    }

    // MARK: - Failover

    @Test func failoverLeavesOutTheTargetItself() throws {
        var shelf = Shelf()
        try shelf.write("resolver", "db", #""Failover":{"*":{"Datacenters":["dc1","dc2","dc3"]}}"#)
        #expect(
            try shelf.chain("db").lines == ["db.default.dc1 = db.default.dc1, or db.default.dc2, or db.default.dc3"])
        try shelf.write("resolver", "db", #""Failover":{"*":{"Datacenters":["dc1"]}}"#)
        #expect(try shelf.chain("db").lines == ["db.default.dc1 = db.default.dc1"])
    }

    @Test func aSectionForTheSubsetComesBeforeTheOneForAll() throws {
        var shelf = Shelf()
        try shelf.speak("http", "db", "b", "c")
        try shelf.write(
            "resolver", "db",
            #""Subsets":{"x":{},"y":{}},"Failover":{"x":{"Service":"b"},"*":{"Service":"c","Datacenters":["dc4"]}}"#)
        try shelf.write(
            "splitter", "db",
            #""Splits":[{"Weight":50},{"Weight":30,"ServiceSubset":"x"},{"Weight":20,"ServiceSubset":"y"}]"#)
        #expect(
            try shelf.chain("db").lines.dropFirst() == [
                "db.default.dc1 = db.default.dc1, or c.default.dc4",
                "x.db.default.dc1 = x.db.default.dc1, or b.default.dc1",
                "y.db.default.dc1 = y.db.default.dc1, or c.default.dc4",
            ])
    }

    @Test func twoServicesMayReplaceEachOther() throws {
        var shelf = Shelf()
        try shelf.write("resolver", "a", #""Failover":{"*":{"Targets":[{"Service":"b"},{"Datacenter":"dc2"}]}}"#)
        try shelf.write("resolver", "b", #""Failover":{"*":{"Service":"a"}},"ConnectTimeout":"2s""#)
        let chain = try shelf.chain("a")
        #expect(chain.lines == ["a.default.dc1 = a.default.dc1, or b.default.dc1, or a.default.dc2"])
        #expect(chain.targets["b.default.dc1"]?.connectTimeout == .seconds(2))
    }

    // MARK: - Splits

    @Test func nestedSplittersAreFoldedInPlace() throws {
        var shelf = Shelf()
        try shelf.speak("http", "a", "b", "c", "d")
        try shelf.write(
            "splitter", "b",
            #""Splits":[{"Weight":33.333,"Service":"c"},{"Weight":66.667,"ResponseHeaders":{"Add":{"x":"in"}}}]"#)
        try shelf.write(
            "splitter", "a",
            """
            "Splits":[{"Weight":50,"Service":"d"},{"Weight":50,"Service":"b","RequestHeaders":{"Set":{"x":"out"}},
             "ResponseHeaders":{"Add":{"x":"out"}}},{"Weight":0}]
            """)
        let chain = try shelf.chain("a")
        #expect(
            chain.lines.first
                == "splitter a = 50.0 d.default.dc1, 16.67 c.default.dc1, 33.34 b.default.dc1, 0.0 a.default.dc1")
        #expect(chain.nodes[.splitter("b")] == nil)
        guard case .splitter(let splits) = chain.nodes[chain.start] else { return }
        #expect(splits[2].requestHeaders.map(\.set) == [["x": "out"]])
        #expect(splits[2].responseHeaders.map(\.add) == [["x": "in"], ["x": "out"]])
        #expect(splits[2].definition.json.contains("66.67"))
    }

    // MARK: - Settings of targets

    @Test func aServiceOutsideOfTheMeshHasItsOwnServerName() throws {
        var shelf = Shelf()
        try shelf.write(
            #"{"Kind":"service-defaults","Name":"mail","ExternalSNI":"mail.example","MeshGateway":{"Mode":"local"}}"#)
        let target = try #require(try shelf.chain("mail").targets["mail.default.dc1"])
        #expect(target.serverName == "mail.example" && target.isExternal && target.meshGatewayMode.isEmpty)
        #expect(target.name == "mail.default.dc1.internal.td")
    }

    @Test func theModeOfMeshGatewaysComesFromTheServiceOrElseFromAll() throws {
        var shelf = Shelf()
        try shelf.write(#"{"Kind":"proxy-defaults","MeshGateway":{"Mode":"remote"}}"#)
        #expect(try shelf.chain("a").targets["a.default.dc1"]?.meshGatewayMode == "remote")
        try shelf.write(#"{"Kind":"service-defaults","Name":"a","MeshGateway":{"Mode":"none"}}"#)
        #expect(try shelf.chain("a").targets["a.default.dc1"]?.meshGatewayMode == "none")
    }

    @Test func aLoadBalancerAndTimeoutsAreRead() throws {
        var shelf = Shelf()
        try shelf.speak("http", "a")
        try shelf.write(
            "resolver", "a",
            """
            "RequestTimeout":"20s","LoadBalancer":{"Policy":"ring_hash","RingHashConfig":{"MaximumRingSize":64},"HashPolicies":[
             {"Field":"cookie","FieldValue":"id","CookieConfig":{"Session":true}},{"SourceIP":true,"Terminal":true}]}
            """)
        let chain = try shelf.chain("a")
        guard case .resolver(let resolver) = chain.nodes[chain.start] else {
            Issue.record("no resolver")
            return
        }
        #expect(resolver.requestTimeout == .seconds(20) && !resolver.isDefault && !chain.isDefault)
        let cookie = LoadBalancer.HashPolicy(.cookie(name: "id", path: "", lifetime: .zero))
        let balancer = LoadBalancer(
            policy: .ringHash(minimumSize: nil, maximumSize: 64),
            hashPolicies: [cookie, .init(.sourceAddress, isTerminal: true)])
        #expect(resolver.loadBalancer == balancer)
    }

    @Test func aRouteIsReadWhole() throws {
        var shelf = Shelf()
        try shelf.speak("http", "a")
        try shelf.write(
            "router", "a",
            """
            "Routes":[{"Match":{"HTTP":{"PathRegex":"/u/.*","CaseInsensitive":true,"Methods":["get"],
             "Header":[{"Name":"x","Suffix":"y","Invert":true}],"QueryParam":[{"Name":"q","Present":true}]}},
             "Destination":{"RequestTimeout":"-1s","IdleTimeout":"3s","NumRetries":2,"RetryOn":["5xx"],
             "RetryOnStatusCodes":[503,"504"],"RetryOnConnectFailure":true,"RequestHeaders":{"Remove":["x"]}}},{}]
            """)
        let chain = try shelf.chain("a")
        guard case .router(let routes) = chain.nodes[chain.start] else {
            Issue.record("no router")
            return
        }
        #expect(routes.count == 3 && routes[1].match == RouteMatch() && routes[1].action == RouteAction())
        let (match, action) = (routes[0].match, routes[0].action)
        #expect(match.path == .regex("/u/.*") && match.ignoresCase && match.methods == ["GET"])
        #expect(match.headers == [.init(name: "x", value: .suffix("y"), isInverted: true)])
        #expect(match.parameters == [.init(name: "q", value: .present)])
        #expect(action.requestTimeout == .zero && action.idleTimeout == .seconds(3))
        #expect(action.retries.count == 2 && action.retries.conditions == ["5xx"])
        #expect(action.retries.statusCodes == [503, 504] && action.retries.onConnectFailure)
        #expect(action.requestHeaders.remove == ["x"])
    }

    // MARK: - Overrides

    @Test func aCallerThatWantsConnectionsGetsNoRoutesAndSplits() throws {
        var shelf = Shelf()
        try shelf.speak("http", "a", "b")
        try shelf.write("splitter", "a", #""Splits":[{"Weight":50},{"Weight":50,"Service":"b"}]"#)
        try shelf.write("router", "a", #""Routes":[{"Destination":{"Service":"b"}}]"#)
        try shelf.write("resolver", "a", #""Subsets":{"v":{}},"DefaultSubset":"v""#)
        var view = Shelf.view
        view.protocol = "tcp"
        let chain = try shelf.chain("a", view)
        #expect(chain.lines == ["v.a.default.dc1 = v.a.default.dc1"] && chain.protocol == .tcp)
        view.protocol = "grpc"
        let other = try shelf.chain("a", view)
        #expect(try other.protocolText == "grpc" && other.lines == shelf.chain("a").lines)
        #expect(chain.customizationHash.utf8.count == 8 && chain.customizationHash != other.customizationHash)
    }

    @Test func onlyAnOverrideWithAnEffectChangesTheHash() throws {
        let shelf = Shelf()
        var view = Shelf.view
        view.connectTimeout = .seconds(5)
        view.protocol = "tcp"
        #expect(try shelf.chain("a", view).customizationHash.isEmpty)
        view.connectTimeout = .seconds(7)
        let hash = try shelf.chain("a", view).customizationHash
        #expect(try !hash.isEmpty && shelf.chain("b", view).customizationHash == hash)
        #expect(try shelf.chain("a", view).targets["a.default.dc1"]?.connectTimeout == .seconds(7))
        view.meshGatewayMode = "local"
        #expect(try shelf.chain("a", view).customizationHash != hash)
    }

    // MARK: - Waiting

    @Test func whoWaitsIsWokenByEveryEntryOnTheWay() throws {
        var shelf = Shelf()
        try shelf.speak("http", "a", "b", "c")
        try shelf.write("router", "a", #""Routes":[{"Destination":{"Service":"b"}}]"#)
        try shelf.write("resolver", "b", #""Redirect":{"Service":"c"}"#)
        var answer = shelf.registry.discoveryChain(of: "a", Shelf.view)
        try shelf.write("resolver", "other", #""ConnectTimeout":"1s""#)
        #expect(!shelf.isTouched(answer.watch))
        // None of these exists yet.
        for (kind, service, fields) in [
            ("resolver", "c", #""ConnectTimeout":"1s""#), ("splitter", "b", #""Splits":[{"Weight":100}]"#),
            ("resolver", "a", #""ConnectTimeout":"1s""#),
        ] {
            try shelf.write(kind, service, fields)
            #expect(shelf.isTouched(answer.watch), "\(kind) \(service)")
            let next = shelf.registry.discoveryChain(of: "a", Shelf.view)
            #expect(next.index > answer.index && next.index == shelf.registry.appliedIndex.rawValue)
            answer = next
        }
    }

    @Test func anAgentsViewGivesTheSameChain() throws {
        var shelf = Shelf()
        try shelf.write(#"{"Kind":"proxy-defaults","Config":{"protocol":"http"}}"#)
        try shelf.write("router", "a", #""Routes":[{"Destination":{"Service":"b"}}]"#)
        try shelf.write("splitter", "b", #""Splits":[{"Weight":50},{"Weight":50,"Service":"c"}]"#)
        try shelf.write("resolver", "c", #""Failover":{"*":{"Service":"d"}}"#)
        var view = PartialRegistry()
        try view.apply(#require(shelf.registry.part(.meshPolicy).difference(from: nil, bytesMax: 1 << 20)))
        let (own, whole) = (
            view.registry.discoveryChain(of: "a", Shelf.view), shelf.registry.discoveryChain(of: "a", Shelf.view)
        )
        #expect(try own.value.get() == whole.value.get() && own.watch == whole.watch)
    }

    @Test func manyChainsFromOneReadingAreTheSame() throws {
        var shelf = Shelf()
        try shelf.speak("http", "a", "b")
        try shelf.write("splitter", "a", #""Splits":[{"Weight":50},{"Weight":50,"Service":"b"}]"#)
        var chains = DiscoveryChains(shelf.registry, Shelf.view)
        for service in ["a", "b", "a", "x"] {
            let (one, many) = (shelf.registry.discoveryChain(of: service, Shelf.view), chains.chain(of: service))
            #expect(try one.value.get() == many.value.get() && one.index == many.index && one.watch == many.watch)
        }
    }
}
