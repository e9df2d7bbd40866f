import JSON
import KubeMapping
import KubeResources
import MeshPolicy
import Testing
import Units

@Suite struct ResourcePlannerTests {
    /// Each resource names itself as the source, so an entry shows who has written it.
    @Test func anySequenceSettlesAndNoNamespaceOpensAnothersService() throws {
        let allowed = [
            "shop": ["web", "api"], "bank": ["vault", "api"], "none": [], "serai": ["web", "api", "vault", "*"],
        ]
        var changes = 0
        for seed: UInt64 in 1...30 {
            var random = SplitMix64(seed: seed)
            var (clusters, servers) = ([Cluster(), Cluster(name: "west")], Servers())
            for step in 0..<40 {
                let side = Int.random(in: 0...1, using: &random)
                let namespace = try #require(allowed.keys.sorted().randomElement(using: &random))
                let key = "\(namespace)/r\(step % 2)"
                let destination = try #require(["web", "api", "vault", "*"].randomElement(using: &random))
                switch Int.random(in: 0..<8, using: &random) {
                case 0, 1: clusters[side].resources[key] = nil
                case 2: try servers.writeByHand(to: destination, from: "serai")
                case 3: try clusters[side].apply(key, intentions(to: destination, from: namespace, action: "wrong"))
                case let choice:
                    try clusters[side].apply(key, intentions(to: destination, from: namespace), migrates: choice == 4)
                }
                for _ in 0..<3 { for side in 0...1 { changes += try clusters[side].pass(&servers) } }
                for side in 0...1 { #expect(try clusters[side].pass(&servers) == 0, "seed \(seed), step \(step)") }
                for name in servers.entries.keys {
                    #expect(allowed[servers.source(name) ?? ""]?.contains(name) == true, "seed \(seed), step \(step)")
                }
            }
            for side in 0...1 {
                clusters[side].resources = [:]
                try clusters[side].settle(&servers)
            }
            #expect(servers.entries.values.allSatisfy { $0.meta.isEmpty }, "seed \(seed)")
        }
        #expect(changes > 200)
    }

    @Test func theOlderResourceCountsEvenWhileItIsInvalid() throws {
        var (cluster, servers) = (Cluster(), Servers())
        try cluster.apply("shop/api", intentions(to: "api", from: "web"))
        try cluster.apply("bank/api", intentions(to: "API", from: "vault"))
        try cluster.settle(&servers)
        #expect(servers.source("api") == "web" && cluster.reason("bank/api") == "DuplicateResource")
        cluster.resources["shop/api"] = try manifest(
            .serviceIntentions, "shop/api", spec: intentions(to: "api", from: "web", action: "alow"))
        try cluster.settle(&servers)
        #expect(servers.source("api") == "web" && cluster.reason("shop/api") == "InvalidSpec")
        cluster.resources["shop/api"] = nil
        try cluster.settle(&servers)
        #expect(servers.source("api") == "vault" && cluster.reason("bank/api") == "")
    }

    @Test func aRefusedResourceKeepsNoEntryOfAnother() throws {
        var (cluster, servers) = (Cluster(), Servers())
        try cluster.apply("shop/web", intentions(to: "web", from: "api"))
        try cluster.apply("bank/web", intentions(to: "web", from: "vault"))
        try cluster.settle(&servers)
        cluster.resources["shop/web"] = nil
        try cluster.settle(&servers)
        #expect(servers.entries.isEmpty && cluster.reason("bank/web") == "NameRefused")
    }

    @Test func anEntryWrittenByHandIsAdoptedOnlyIfEqualOrMigrated() throws {
        var (cluster, servers) = (Cluster(), Servers())
        try servers.writeByHand(to: "web", from: "old")
        try servers.writeByHand(to: "api", from: "web")
        try cluster.apply("shop/web", intentions(to: "web", from: "new"))
        try cluster.apply("shop/api", intentions(to: "api", from: "web"))
        try cluster.settle(&servers)
        #expect(servers.source("web") == "old" && cluster.reason("shop/web") == "ExternallyManagedConfigError")
        #expect(servers.entries["api"]?.meta[OwnerKey.resource] == "shop/api")
        try cluster.apply("shop/web", intentions(to: "web", from: "new"), migrates: true)
        try servers.writeByHand(to: "api", from: "edited")
        try cluster.settle(&servers)
        #expect(servers.source("web") == "new" && servers.source("api") == "web")
    }

    @Test func aNewDefinitionDeletesNothingUntilItsResourcesReturn() throws {
        var (cluster, servers) = (Cluster(), Servers())
        try cluster.apply("shop/web", intentions(to: "web", from: "api"))
        try cluster.settle(&servers)
        var next = Cluster(definition: "second")
        #expect(try next.pass(&servers) == 0)
        next.resources = cluster.resources
        try next.settle(&servers)
        next.resources = [:]
        try next.settle(&servers)
        #expect(servers.entries.isEmpty)
    }

    @Test(arguments: [
        (ResourceKind.mesh, "mesh", #"{"tls": {"incoming": {"tlsMinVersion": "TLSv1_3"}}}"#),
        (.mesh, "mesh", "null"),
        (.proxyDefaults, "global", #"{"config": {"protocol": "http", "local_connect_timeout_ms": 1000}}"#),
        (.serviceDefaults, "web", #"{"upstreamConfig": {"defaults": {"passiveHealthCheck": {"interval": "90s"}}}}"#),
        (.serviceResolver, "web", #"{"connectTimeout": "180s", "subsets": {"v1": {"onlyPassing": true}}}"#),
        (.serviceSplitter, "web", #"{"splits": [{"weight": 33.33}, {"weight": 66.67, "service": "api"}]}"#),
        (
            .serviceRouter, "web",
            #"{"routes": [{"match": {"http": {"methods": ["get"]}}, "destination": {"numRetries": 0}}]}"#
        ),
        (
            .serviceIntentions, "any",
            """
            {"destination": {"name": "web", "namespace": "default"},
             "sources": [{"name": "*", "action": "deny"}, {"name": "api", "namespace": "default", "action": "allow"}]}
            """
        ),
    ])
    func whatServersShowOfAnEntryEqualsItsResource(kind: ResourceKind, name: String, spec: String) throws {
        var cluster = Cluster(resources: ["serai/\(name)": try manifest(kind, "serai/\(name)", spec: spec)])
        var servers = Servers(kind: kind)
        try cluster.settle(&servers)
        #expect(servers.entries.count == 1 && cluster.reason("serai/\(name)") == "")
    }

    @Test(arguments: [
        (ResourceKind.serviceDefaults, "shop/web", #"{"protocoll": "http"}"#, "protocoll"),
        (.serviceDefaults, "shop/web", #"{"NAME": "vault"}"#, "spec.NAME"),
        (.serviceDefaults, "shop/web", #"{"me_ta": {"a": "b"}}"#, "spec.me_ta"),
        (.serviceDefaults, "shop/vault", "{}", "names.shop"),
        (.serviceDefaults, "shop/web", #"{"DESTI_NATION": {"addresses": ["a.example"], "port": 1}}"#, "Destination"),
        (.proxyDefaults, "wide/global", "{}", "namespace serai"),
        (.mesh, "serai/other", "{}", "must be mesh"),
        (.serviceIntentions, "wide/all", intentions(to: "*", from: "web"), "namespace serai"),
        (.serviceIntentions, "shop/web", #"{"sources": []}"#, "destination.name"),
        (.serviceIntentions, "shop/web", #"{"destination": {"name": "web", "namespace": "shop"}}"#, "no namespaces"),
    ])
    func theWebhookNamesWhatItRefuses(kind: ResourceKind, key: String, spec: String, words: String) throws {
        let object = try manifest(kind, key, spec: spec)
        func review(old: JSONValue) throws -> JSONValue {
            let request = JSONValue([
                "uid": .string("1"), "namespace": object["metadata"]["namespace"], "object": object, "oldObject": old,
            ])
            return try #require(permissions.review(JSONValue(["request": request]).encoded()))["response"]
        }
        let response = try review(old: .null)
        #expect(response["allowed"] == .bool(false) && response["status"]["message"].text?.contains(words) == true)
        #expect(try review(old: object)["allowed"] == .bool(true), "a finalizer can still be removed")
    }
}
