import EnvoyProtocol
import SwiftProtobuf
import Testing
import Xds

@Suite struct HostNameSessionTests {
    @Test func envoyWaitsForTheLookupsOfAChangedClusterButNotOfANewOne() throws {
        var client = Client()
        try client.ask(.cluster)
        var waits: [Bool] = []
        for seconds in [Int64(1), 2] {
            var cluster = EnvoyCluster()
            cluster.connectTimeout.seconds = seconds
            var resource = try EncodedResource("bank", cluster)
            resource.namesHosts = true
            var set = ResourceSet()
            set.insert(.cluster, resource)
            try client.step(.resources(set))
            let sent = try EnvoyCluster(serializedBytes: #require(try client.answer().messages.first).resource.value)
            #expect(sent.connectTimeout.seconds == seconds)
            waits.append(!sent.hasWaitForWarmOnInit || sent.waitForWarmOnInit.value)
        }
        #expect(waits == [false, true])
    }
}

@Suite struct StartingSessionTests {
    @Test(arguments: [EnvoyCluster.DiscoveryType.eds, .static, .strictDns], [EnvoyCluster.DiscoveryType.eds, .static])
    func aClusterKeepsItsPhaseUntilEnvoyHasStarted(
        first: EnvoyCluster.DiscoveryType, second: EnvoyCluster.DiscoveryType
    ) throws {
        var client = Client()
        try client.ask(.cluster)
        for (version, type) in [("1", first), ("2", second)] {
            var (cluster, set) = (EnvoyCluster(), ResourceSet())
            (cluster.type, cluster.altStatName) = (type, version)
            set.insert(.cluster, try EncodedResource("db", cluster))
            try client.step(.resources(set))
            if version == "1" { try client.answer() }
        }
        #expect(client.letters == ((first == .eds) == (second == .eds) ? ["clusters db"] : []))
        try client.ask(.listener)
        #expect(client.letters.contains("clusters db"))
    }
}

/// A client that behaves like Envoy, but does not use the configuration.
struct Client {
    var session: AdsSession
    /// Responses that the client has not answered yet.
    var inbox: [AdsResponse] = []
    var refusals: [String] = []
    var lacking: [String] = []

    init(_ variant: AdsSession.Variant = .incremental) { self.session = AdsSession(variant) }

    mutating func step(_ input: AdsSession.Input) throws {
        for directive in try self.session.step(input) {
            switch directive {
            case .send(let response): self.inbox.append(response)
            case .refused(_, let names, let reason, let keepsOld):
                if !keepsOld { self.lacking += names }
                self.refusals.append("\(names.joined(separator: ",")): \(reason)")
            }
        }
    }

    mutating func ask(_ type: ResourceType, _ names: String..., having versions: [String: String] = [:]) throws {
        var request = AdsRequest(type: type)
        request.subscribe = names
        request.versions = versions
        try self.step(.request(request))
    }

    /// Takes the oldest response out of the inbox. Accepts it unless there is a reason for a refusal.
    @discardableResult
    mutating func answer(_ reason: String? = nil, names: [String] = []) throws -> AdsResponse {
        let response = try #require(self.inbox.first)
        self.inbox.removeFirst()
        var request = AdsRequest(type: response.type)
        request.nonce = response.nonce
        request.refusal = reason
        request.subscribe = names
        try self.step(.request(request))
        return response
    }

    /// The contents of the inbox, in the form `clusters a b -c`.
    var letters: [String] {
        self.inbox.map { response in
            ([response.type.name] + response.resources.map(\.name) + response.removed.map { "-\($0)" })
                .joined(separator: " ")
        }
    }

    /// Returns a client that has completed all requests of an Envoy's start.
    static func started(_ set: ResourceSet, _ variant: AdsSession.Variant = .incremental) throws -> Client {
        var client = Client(variant)
        try client.step(.resources(set))
        try client.ask(.cluster)
        try client.request(.endpoint, Array(set[.endpoint].keys))
        while !client.inbox.isEmpty { try client.accept(set) }
        try client.ask(.listener)
        try client.request(.route, Array(set[.route].keys))
        while !client.inbox.isEmpty { try client.accept(set) }
        return client
    }

    mutating func request(_ type: ResourceType, _ names: [String]) throws {
        var request = AdsRequest(type: type)
        request.subscribe = names
        try self.step(.request(request))
    }

    /// In the variant `whole`, each answer repeats the names of all wanted resources.
    mutating func accept(_ set: ResourceSet) throws {
        let type = try #require(self.inbox.first?.type)
        let isNamed = self.session.variant == .whole && (type == .endpoint || type == .route)
        try self.answer(names: isNamed ? Array(set[type].keys) : [])
    }
}

/// The clusters `a`, `b` and so on with their endpoints, and for each a listener and a route that use it.
private func resources(_ clusters: String, version: String = "1", rules: String = "1") throws -> ResourceSet {
    var set = ResourceSet()
    for name in clusters.map(String.init) {
        var cluster = EnvoyCluster()
        (cluster.name, cluster.type) = (name, .eds)
        cluster.altStatName = version
        set.insert(.cluster, try EncodedResource(name, cluster))
        set.insert(.endpoint, try EncodedResource.endpoints(of: name, []))
        var listener = EnvoyListener()
        listener.name = "l\(name)"
        set.insert(.listener, try EncodedResource("l\(name)", listener, clusters: [name]))
        var route = EnvoyRouteConfiguration()
        route.name = "r\(name)"
        route.virtualHosts = [EnvoyVirtualHost()]
        route.virtualHosts[0].name = rules
        set.insert(.route, try EncodedResource("r\(name)", route, clusters: [name]))
    }
    return set
}

struct SessionTests {
    @Test func nothingIsSentThatNobodyAskedFor() throws {
        var client = Client()
        try client.step(.resources(try resources("a")))
        #expect(client.letters.isEmpty)
        try client.ask(.cluster)
        #expect(client.letters == ["clusters a"])
        try client.ask(.endpoint, "a")
        #expect(client.letters == ["clusters a", "endpoints a"])
    }

    /// Envoy accepts a cluster only once it has the endpoints. If the server waited for that before it sends them, this
    /// would take 15 s.
    @Test func aChangedClusterGetsItsEndpointsAgainAtOnce() throws {
        var client = try Client.started(try resources("ab"))
        #expect(client.letters.isEmpty)
        var next = try resources("ab")
        next[.cluster]["a"] = try resources("a", version: "2")[.cluster]["a"]
        try client.step(.resources(next))
        #expect(client.letters == ["clusters a", "endpoints a"])
    }

    @Test(arguments: [nil, "refused"])
    func aClusterKeepsItsLastEndpointUntilItsChangedRouteIsAnswered(refusal: String?) throws {
        var first = try resources("a")
        first.insert(.endpoint, try .endpoints(of: "a", [MeshInstance(address: "10.0.0.1", port: 1, weight: 1)]))
        var client = try Client.started(first)
        try client.step(.resources(try resources("a", version: "2", rules: "2")))
        #expect(client.letters == ["routes ra"])
        try client.answer(refusal)
        #expect(client.letters == ["clusters a", "endpoints a"])
    }

    @Test func aListenerWaitsForItsClusters() throws {
        var client = try Client.started(try resources("a"))
        try client.step(.resources(try resources("ab")))
        #expect(client.letters == ["clusters b"])
        try client.ask(.endpoint, "b")
        // Answer the endpoints first and then the cluster, as Envoy does.
        client.inbox.swapAt(0, 1)
        try client.answer()
        #expect(client.letters == ["clusters b"])
        try client.answer()
        #expect(client.letters == ["listeners lb"])
        try client.ask(.route, "rb")
        #expect(client.letters == ["listeners lb", "routes rb"])
    }

    @Test func aClusterGoesOnceNothingLeadsToItAnyMore() throws {
        var client = try Client.started(try resources("ab"))
        try client.step(.resources(try resources("a")))
        #expect(client.letters == ["listeners -lb"])
        try client.answer()
        // The route still exists until the client unsubscribes from it.
        #expect(client.letters.isEmpty)
        var request = AdsRequest(type: .route)
        request.unsubscribe = ["rb"]
        try client.step(.request(request))
        #expect(client.letters == ["clusters -b"])
    }

    @Test func aRouteWaitsForAClusterThatIsBeingRemovedToComeBack() throws {
        func routed(to cluster: String) throws -> ResourceSet {
            var set = try resources(cluster)
            set[.listener] = [:]
            var route = EnvoyRouteConfiguration()
            route.name = cluster
            set[.route] = ["r": try EncodedResource("r", route, clusters: [cluster])]
            return set
        }
        var client = try Client.started(try routed(to: "a"))
        try client.step(.resources(try routed(to: "b")))
        try client.answer()
        try client.answer()
        #expect(client.letters == ["clusters -a"])
        try client.step(.resources(try routed(to: "a")))
        #expect(client.letters == ["clusters -a"])
        try client.answer()
        #expect(client.letters == ["clusters a", "endpoints a"])
        try client.answer()
        #expect(client.letters == ["endpoints a", "routes r"])
    }

    @Test func aRefusedListenerIsSentAgainWhenAnotherFreesItsAddress() throws {
        var client = try Client.started(try resources("a"))
        try client.step(.resources(try resources("ab")))
        try client.answer()
        try client.answer("has duplicate address")
        #expect(client.letters.isEmpty)
        try client.step(.resources(try resources("b")))
        #expect(client.letters == ["listeners -la"])
        try client.answer()
        #expect(client.letters == ["listeners lb"])
    }

    /// A listener that runs in its plainer form was not refused for its certificate.
    @Test(arguments: [false, true]) func aRefusedListenerIsSentAgainAfterANewSecret(runsPlainer: Bool) throws {
        func set(_ leaf: String) throws -> ResourceSet {
            var (secret, listener, set) = (EnvoySecret(), EnvoyListener(), ResourceSet())
            secret.name = leaf
            set.insert(.secret, try EncodedResource("leaf", secret))
            listener.name = "with a log"
            set.insert(.listener, try EncodedResource("l", listener))
            set[.listener]["l"]?.addPlainer(try EncodedResource("l", EnvoyListener()))
            return set
        }
        var client = Client()
        try client.step(.resources(try set("1")))
        try client.ask(.secret, "leaf")
        try client.answer()
        try client.ask(.listener)
        try client.answer("no")
        try client.answer(runsPlainer ? nil : "no")
        try client.step(.resources(try set("2")))
        #expect(client.letters == ["secrets leaf"])
        try client.answer()
        #expect(client.letters == (runsPlainer ? [] : ["listeners l"]))
    }

    @Test(arguments: ["l:1", "l:2"]) func aListenerThatMovesToATakenPortIsReportedAsMissing(next: String) throws {
        var client = Client()
        try client.ask(.listener)
        for (name, refusal) in [("l:1", nil), (next, "Address already in use")] as [(String, String?)] {
            var (listener, set) = (EnvoyListener(), ResourceSet())
            listener.name = refusal ?? ""
            set.insert(.listener, try EncodedResource(name, listener))
            try client.step(.resources(set))
            try client.answer(refusal)
        }
        #expect(client.lacking == (next == "l:1" ? [] : [next]))
    }

    @Test func aListenerWhosePortWasTakenComesInItsNormalFormWhenThePortIsFree() throws {
        var (listener, set, client) = (EnvoyListener(), ResourceSet(), Client())
        listener.name = "with a log"
        let normal = try EncodedResource("l", listener)
        set.insert(.listener, normal)
        set[.listener]["l"]?.addPlainer(try EncodedResource("l", EnvoyListener()))
        try client.step(.resources(set))
        try client.ask(.listener)
        try client.answer("Address already in use")
        for _ in 0..<3 {
            try client.answer("Address already in use")
            #expect(client.letters.isEmpty)
            try client.step(.retry)
        }
        #expect(client.refusals.count == 2)
        try client.answer()
        #expect(try client.answer().resources.map(\.version) == [normal.version])
        try client.step(.retry)
        #expect(client.letters.isEmpty)
    }

    /// Envoy has stored the refused secret, and would make its next TLS context from it.
    @Test func theGoodSecretIsSentAgainAfterARefusedOne() throws {
        func set(_ path: String) throws -> ResourceSet {
            var secret = EnvoySecret()
            secret.name = path
            var set = ResourceSet()
            set.insert(.secret, try EncodedResource("site", secret))
            return set
        }
        var client = Client()
        try client.step(.resources(try set("good")))
        try client.ask(.secret, "site")
        try client.answer()
        try client.step(.resources(try set("bad")))
        try client.answer("unable to read file")
        #expect(client.letters.isEmpty)
        try client.step(.resources(try set("good")))
        #expect(client.letters == ["secrets site"])
    }

    @Test func aRefusedRemovalIsNotRepeatedForEver() throws {
        var client = try Client.started(try resources("ab"))
        try client.step(.resources(try resources("a")))
        #expect(client.letters == ["listeners -lb"])
        try client.answer("never")
        #expect(client.letters.isEmpty)
    }

    /// A denial must not wait 15 s for a slow cluster.
    @Test func aChangeOfRulesWaitsForNothing() throws {
        var client = try Client.started(try resources("a"))
        try client.step(.resources(try resources("ab")))
        #expect(client.letters == ["clusters b"])
        try client.step(.resources(try resources("ab", rules: "2")))
        #expect(client.letters == ["clusters b", "routes ra"])
    }

    @Test func aSlowClientGetsTheNewestStateAlone() throws {
        var client = try Client.started(try resources("a"))
        for rules in ["2", "3", "4", "5"] { try client.step(.resources(try resources("a", rules: rules))) }
        #expect(client.letters == ["routes ra"])
        try client.answer()
        #expect(client.letters == ["routes ra"])
        let newest = try #require(try resources("a", rules: "5")[.route]["ra"]).version
        #expect(client.inbox.first?.resources.map(\.version) == [newest])
        try client.answer()
        #expect(client.letters.isEmpty)
    }

    @Test func whatWasRefusedIsNotSentAgainUntilItChanges() throws {
        var client = try Client.started(try resources("a"))
        try client.step(.resources(try resources("a", rules: "bad")))
        try client.answer("no such thing")
        #expect(client.refusals == ["ra: no such thing"])
        #expect(client.letters.isEmpty)
        try client.step(.resources(try resources("a", rules: "bad")))
        #expect(client.letters.isEmpty)
        try client.step(.resources(try resources("a", rules: "good")))
        #expect(client.letters == ["routes ra"])
    }

    /// Rules for connections are in the listener. They must also apply if an Envoy can't open its log file.
    @Test func aRefusedListenerIsSentInItsPlainerForm() throws {
        func set(_ rules: String) throws -> ResourceSet {
            var set = try resources("a")
            for (name, isPlain) in [("log", false), ("plain", true)] {
                var listener = EnvoyListener()
                listener.name = "la"
                listener.filterChains = [EnvoyFilterChain()]
                listener.filterChains[0].filters = [EnvoyFilter()]
                listener.filterChains[0].filters[0].name = "\(rules) \(name)"
                let resource = try EncodedResource("la", listener, clusters: ["a"])
                if isPlain { set[.listener]["la"]?.addPlainer(resource) } else { set.insert(.listener, resource) }
            }
            return set
        }
        var client = try Client.started(try resources("a"))
        func sent() -> [String] { client.inbox.flatMap(\.resources).map(\.version) }
        for rules in ["1", "2"] {
            let wanted = try #require(try set(rules)[.listener]["la"])
            try client.step(.resources(try set(rules)))
            #expect(sent() == [wanted.version])
            try client.answer("unable to open file")
            #expect(sent() == wanted.plainer.map(\.version))
            try client.answer()
            try client.step(.resources(try set(rules)))
            #expect(client.letters.isEmpty)
        }
        // If the plainer form is refused, too, the listener is not sent a third time.
        try client.step(.resources(try set("3")))
        try client.answer("bad")
        try client.answer("bad as well")
        try client.step(.resources(try set("3")))
        #expect(client.letters.isEmpty && client.refusals.count == 4)
    }

    @Test func plainerFormsAreSentInTurnUntilOneIsAccepted() throws {
        var set = try resources("a")
        for name in ["both", "log", "traces", "none"] {
            var listener = EnvoyListener()
            listener.name = name
            let resource = try EncodedResource("la", listener, clusters: ["a"])
            if name == "both" { set.insert(.listener, resource) } else { set[.listener]["la"]?.addPlainer(resource) }
        }
        let wanted = try #require(set[.listener]["la"])
        var client = try Client.started(try resources("a"))
        try client.step(.resources(set))
        for form in wanted.plainer.prefix(2) {
            try client.answer("unable to open file")
            #expect(client.inbox.flatMap(\.resources).map(\.version) == [form.version])
        }
        try client.answer()
        try client.step(.resources(set))
        #expect(client.letters.isEmpty)
    }

    /// The other resources of the same response are accepted.
    @Test func theRefusedOneOfSeveralIsFound() throws {
        var client = try Client.started(try resources("abc"))
        try client.step(.resources(try resources("abc", rules: "2")))
        #expect(client.letters == ["routes ra rb rc"])
        try client.answer("one is bad")
        #expect(client.letters == ["routes ra"])
        try client.answer()
        #expect(client.letters == ["routes rb"])
        try client.answer("bad itself")
        #expect(client.letters == ["routes rc"])
        try client.answer()
        #expect(client.letters.isEmpty)
        #expect(client.refusals == ["ra,rb,rc: one is bad", "rb: bad itself"])
    }

    /// The client keeps its old listener, which may still use the old cluster.
    @Test func aClientThatRefusedItsNewListenerKeepsTheOldOnesCluster() throws {
        var client = try Client.started(try resources("a"))
        var next = try resources("b")
        next[.listener] = ["la": try EncodedResource("la", EnvoyListener(), clusters: ["b"])]
        next[.route] = [:]
        var giveUp = AdsRequest(type: .route)
        giveUp.unsubscribe = ["ra"]
        try client.step(.request(giveUp))
        try client.step(.resources(next))
        #expect(client.letters == ["clusters b"])
        try client.answer()
        #expect(client.letters == ["listeners la"])
        try client.answer("can't be")
        #expect(client.letters.isEmpty)
    }

    @Test func afterAReconnectOnlyWhatHasChangedIsSent() throws {
        let set = try resources("ab")
        var client = Client()
        func versions(_ type: ResourceType) -> [String: String] { set[type].mapValues(\.version) }
        try client.ask(.cluster, having: versions(.cluster))
        try client.ask(.endpoint, "a", "b", having: versions(.endpoint))
        try client.ask(.listener, having: versions(.listener))
        try client.ask(.route, "ra", "rb", having: versions(.route))
        try client.step(.resources(set))
        #expect(client.letters.isEmpty)
        try client.step(.resources(try resources("ab", rules: "2")))
        #expect(client.letters == ["routes ra rb"])
        // The session always knew which clusters the client's listeners use.
        try client.answer()
        try client.step(.resources(try resources("a", rules: "2")))
        #expect(client.letters == ["listeners -lb"])
    }

    /// The cluster changed while there was no stream. It is sent before the client reports its endpoints. Those have
    /// not changed, but the cluster waits for them anyway.
    @Test func afterAReconnectAChangedClusterGetsItsEndpointsAgain() throws {
        let before = try resources("ab")
        var client = Client()
        var set = before
        set[.cluster]["a"] = try resources("a", version: "2")[.cluster]["a"]
        try client.step(.resources(set))
        try client.ask(.cluster, having: before[.cluster].mapValues(\.version))
        #expect(client.letters == ["clusters a"])
        try client.ask(.endpoint, "a", "b", having: before[.endpoint].mapValues(\.version))
        #expect(client.letters == ["clusters a", "endpoints a"])
        try client.answer()
        try client.answer()
        #expect(client.letters.isEmpty)
    }

    @Test func whatIsGoneIsToldAndWhatIsToComeIsWaitedFor() throws {
        var client = Client()
        var set = try resources("a")
        set[.endpoint] = [:]
        try client.step(.resources(set))
        try client.ask(.endpoint, "a", "old")
        #expect(client.letters == ["endpoints -old"])
        try client.ask(.secret, "connect-leaf")
        #expect(client.letters.count == 1)
        set.insert(.secret, try EncodedResource("connect-leaf", EnvoySecret()))
        try client.step(.resources(set))
        #expect(client.letters == ["endpoints -old", "secrets connect-leaf"])
    }

    /// An Envoy does not finish its start before it has received a response for listeners.
    @Test func aGatewayWithoutListenersIsToldSo() throws {
        var client = Client()
        try client.step(.resources(ResourceSet()))
        try client.ask(.cluster)
        try client.ask(.listener)
        #expect(client.letters == ["clusters", "listeners"])
    }

    @Test func whoeverAsksForTooMuchIsRefused() throws {
        var client = Client()
        #expect(throws: XdsError.self) { try client.request(.endpoint, (0...AdsSession.namesMax).map { "e\($0)" }) }
    }

    // MARK: - The whole state each time

    @Test func withTheWholeStateNothingIsLeftOut() throws {
        var client = try Client.started(try resources("ab"), .whole)
        #expect(client.letters.isEmpty)
        try client.step(.resources(try resources("abc")))
        #expect(client.letters == ["clusters a b c"])
        try client.request(.endpoint, ["a", "b", "c"])
        #expect(client.letters == ["clusters a b c", "endpoints c"])
        try client.answer()
        // The client would remove every resource that is missing.
        #expect(client.letters == ["endpoints c", "listeners la lb lc"])
    }

    @Test func withTheWholeStateAChangedClusterGetsItsEndpointsAgainToo() throws {
        var client = try Client.started(try resources("ab"), .whole)
        var next = try resources("ab")
        next[.cluster]["a"] = try resources("a", version: "2")[.cluster]["a"]
        try client.step(.resources(next))
        #expect(client.letters == ["clusters a b", "endpoints a"])
    }

    /// The client may still have clusters of an earlier stream.
    @Test func withTheWholeStateARefusedFirstResponseIsFollowedByAnother() throws {
        var client = Client(.whole)
        try client.step(.resources(try resources("a")))
        try client.ask(.cluster)
        try client.answer("no")
        try client.step(.resources(ResourceSet()))
        #expect(client.letters == ["clusters"])
    }

    @Test func withTheWholeStateALateAnswerSaysNothing() throws {
        var client = try Client.started(try resources("a"), .whole)
        var late = AdsRequest(type: .route)
        late.nonce = "0"
        late.refusal = "old"
        try client.step(.request(late))
        #expect(client.letters.isEmpty && client.refusals.isEmpty)
    }
}
