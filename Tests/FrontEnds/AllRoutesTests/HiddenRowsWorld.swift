import APIFixtures
import CallRecord
import Calls
import ClusterAPI
import HTTPAPI
import LocalAgent
import Logging
import MeshPolicy
import MeshRoutes
import Synchronization
import TestSupport
import Testing
import Units

/// Names of one kind, divided by chance into those that a token may read and those that it may not.
struct DividedNames {
    var seen: [String]
    var hidden: [String]
    /// False if the rules allow all names and deny some. Otherwise they allow some.
    private let listsSeen: Bool

    init(_ names: [String], listsSeen: Bool, _ dice: inout SeededGenerator) {
        let shuffled = names.shuffled(using: &dice)
        (self.seen, self.hidden) = (Array(shuffled.prefix(names.count / 2)), Array(shuffled.dropFirst(names.count / 2)))
        self.listsSeen = listsSeen
    }

    func rules(_ word: String, _ resource: String? = nil) -> String {
        let some = (self.listsSeen ? self.seen : self.hidden).map {
            #"\#(word) "\#($0)" { policy = "\#(self.listsSeen ? "read" : "deny")" }"#
        }
        let all = self.listsSeen ? [] : [#"\#(resource ?? word)_prefix "" { policy = "read" }"#]
        return (all + some).joined(separator: "\n")
    }
}

/// A cluster, a token that may read a random half of it, and all rows that the cluster can have. Which rows the token may see
/// follows from the lists of names alone, so no code of access control has a say in it.
final class HiddenRowsWorld {
    /// A row, and how to write it.
    struct Row {
        var isSeen: Bool
        /// The requests whose answers show each change of it. `GET` is left out.
        var shownBy: [String] = []
        /// The routes that may tell about it although it is hidden.
        var exception: HiddenRowsException?
        /// Writes the row. Each round gives it another content.
        var write: (_ round: Int) async -> Void
    }

    private final class Streams: Sendable {
        let all = Mutex<[String: ProxyStream]>([:])
    }

    let access = AccessFixture()
    private(set) var token = ""
    let services: DividedNames
    let nodes: DividedNames
    let keys: DividedNames
    private let seesOwnNode: Bool
    private(set) var management = ""
    private let mesh: ConnectFixture
    private let streams = Streams()
    /// The id of a session on a hidden node, once there is one.
    private(set) var hiddenSession = "00000000-0000-4000-8000-000000000000"

    init(seed: UInt64) async {
        var dice = SeededGenerator(seed: seed)
        var services = DividedNames(["ant", "bee", "cat", "dog"], listsSeen: dice.chance(50), &dice)
        var nodes = DividedNames(["n1", "n2", "n3", "n4"], listsSeen: dice.chance(50), &dice)
        var keys = DividedNames(
            ["a/1", "a/2", "b/c/1", "b/c/2", "b/d/1", "e"], listsSeen: seed.isMultiple(of: 2), &dice)
        keys.seen.append("y/1")
        keys.hidden.append("z/1")
        (self.services, self.nodes, self.keys) = (services, nodes, keys)
        // `s1` is the node that is asked.
        if seed.isMultiple(of: 2) { nodes.seen.append("s1") } else { nodes.hidden.append("s1") }
        services.hidden += services.hidden.map { "\($0)-proxy" } + (services.seen + ["lone"]).map { "\($0)-shadow" }
        services.seen += services.seen.map { "\($0)-proxy" } + ["lone", "way-in", "way-out"]
        self.seesOwnNode = nodes.seen.contains("s1")
        self.mesh = ConnectFixture(self.access.fixture)
        let calls = (try? self.access.fixture.server.server).map {
            CallKeeper(
                $0, clusterID: "", fallback: .deny, term: { 1 }, isServer: { _ in false },
                logger: Logger(label: "calls"))
        }
        self.access.fixture.serverMesh.change { $0.calls = calls }
        self.access.fixture.mesh.change { [streams = self.streams] in
            $0.proxies = { streams.all.withLock { Array($0.values) } }
        }
        self.management = await self.access.bootstrap()
        let rules = [
            services.rules("service"), nodes.rules("node"), nodes.rules("session"), keys.rules("key"),
            self.services.rules("event"), self.services.rules("query_prefix", "query"),
            #"key "own" { policy = "write" }"#,
        ]
        self.token = await self.access.token(rules.joined(separator: "\n"), by: self.management)
        await self.put("config", #"{"Kind":"proxy-defaults","Name":"global","Config":{"protocol":"http"}}"#)
        await self.put("kv/own", "1")
    }

    private static func id(_ node: String) -> String { "00000000-0000-8000-8000-00000000010\(node.dropFirst())" }

    @discardableResult
    private func put(_ target: String, _ body: String, method: String = "PUT") async -> Reply {
        let reply = await self.access.ask(method, target, body, as: self.management)
        #expect(reply.status == 200, "\(target) \(body): \(reply.short)")
        return reply
    }

    private func register(_ fields: String, on node: String) async {
        await self.put("catalog/register", #"{"Node":"\#(node)","SkipNodeUpdate":true,\#(fields)}"#)
    }

    /// In an order in which they can be written.
    var rows: [Row] {
        let (services, nodes) = (self.services.seen + self.services.hidden, self.nodes.seen + self.nodes.hidden)
        return nodes.flatMap(self.rows(ofNode:)) + services.flatMap(self.rows(ofService:))
            + services.flatMap { service in nodes.flatMap { self.rows(of: service, on: $0) } }
            + (self.keys.seen + self.keys.hidden).map(self.row(ofKey:)) + self.gateways + self.others
    }

    private func row(ofKey key: String) -> Row {
        Row(
            isSeen: self.keys.seen.contains(key),
            shownBy: ["kv/\(key)", "kv/?recurse", "operator/journal/history?of=key:*"]
        ) {
            await self.put("kv/\(key)", String(repeating: "v", count: $0))
        }
    }

    private func rows(ofNode node: String) -> [Row] {
        let isSeen = self.nodes.seen.contains(node)
        let place = Int(node.dropFirst()) ?? 0
        return [
            Row(
                isSeen: isSeen, shownBy: ["catalog/nodes", "catalog/node/\(node)", "health/nodes", "internal/ui/nodes"]
            ) {
                let meta = #"{"round":"\#($0)","secret":"\#(!isSeen)"}"#
                await self.put(
                    "catalog/register",
                    #"{"ID":"\#(Self.id(node))","Node":"\#(node)","Address":"10.0.0.\#(place)","NodeMeta":\#(meta)}"#)
            },
            Row(isSeen: isSeen, shownBy: ["health/node/\(node)", "health/state/any", "health/overview"]) {
                await self.register(#""Check":{"CheckID":"disk","Status":"warning","Output":"\#($0)"}"#, on: node)
            },
            // In each round, a hidden node is nearest to another of the others.
            Row(isSeen: isSeen, shownBy: ["coordinate/nodes", "coordinate/node/\(node)"]) {
                let x = isSeen ? Double(place) + Double($0) / 10 : $0.isMultiple(of: 2) ? -9 : 9
                let coordinate = #"{"Error":1,"Height":0.00001,"Vec":[\#(x / 100),0,0,0,0,0,0,0]}"#
                await self.put("coordinate/update", #"{"Node":"\#(node)","Coord":\#(coordinate)}"#)
            },
            Row(isSeen: isSeen, shownBy: ["session/list", "session/node/\(node)"]) { _ in
                let id = await self.put("session/create", #"{"Node":"\#(node)","NodeChecks":[]}"#).text("ID")
                if !isSeen { self.hiddenSession = id }
            },
        ]
    }

    private func rows(of service: String, on node: String) -> [Row] {
        let seesService = self.services.seen.contains(service)
        let isSeen = seesService && self.nodes.seen.contains(node)
        let upstreams = (self.services.seen + self.services.hidden).filter { $0 != service }
        func sidecar(_ name: String, _ upstreams: [String], _ round: Int) async {
            let list = upstreams.enumerated().map { #"{"DestinationName":"\#($1)","LocalBindPort":\#(9000 + $0)}"# }
            let proxy = #"{"DestinationServiceName":"\#(service)","Upstreams":[\#(list.joined(separator: ","))]}"#
            await self.register(
                #""Service":{"Kind":"connect-proxy","Service":"\#(name)","Port":\#(round),"Proxy":\#(proxy)}"#, on: node
            )
        }
        let lists = ["catalog/service/\(service)", "health/service/\(service)", "catalog/node-services/\(node)"]
        return [
            Row(isSeen: isSeen, shownBy: lists + ["internal/ui/node/\(node)", "query/\(service)1/execute"]) {
                let fields = #""Service":"\#(service)","Port":\#($0),"Tags":["\#(seesService ? "open" : "secret")"]"#
                await self.register(#""Service":{\#(fields),"Meta":{"round":"\#($0)"}}"#, on: node)
            },
            Row(isSeen: isSeen, shownBy: ["health/checks/\(service)", "internal/ui/services"]) {
                let status = $0.isMultiple(of: 2) ? "passing" : "warning"
                await self.register(
                    #""Check":{"CheckID":"\#(service)","ServiceID":"\#(service)","Status":"\#(status)"}"#, on: node)
            },
            // Only the first service that is seen calls the second.
            Row(isSeen: isSeen, shownBy: ["catalog/connect/\(service)", "health/connect/\(service)"]) {
                await sidecar("\(service)-proxy", isSeen && service != self.services.seen[0] ? [] : upstreams, $0)
            },
            Row(isSeen: false) { if seesService { await sidecar("\(service)-shadow", upstreams, $0) } },
        ]
    }

    private func rows(ofService service: String) -> [Row] {
        let isSeen = self.services.seen.contains(service)
        let other = self.services.hidden[0]
        return [
            Row(isSeen: isSeen, shownBy: ["config/service-defaults", "config/service-defaults/\(service)"]) {
                await self.put(
                    "config",
                    #"{"Kind":"service-defaults","Name":"\#(service)","Protocol":"http","Meta":{"round":"\#($0)"}}"#)
            },
            Row(isSeen: isSeen, shownBy: ["discovery-chain/\(service)"], exception: .chain) {
                let failover = isSeen ? #","Failover":{"*":{"Service":"\#(other)"}}"# : ""
                await self.put(
                    "config",
                    #"{"Kind":"service-resolver","Name":"\#(service)","ConnectTimeout":"\#($0)s"\#(failover)}"#)
            },
            Row(
                isSeen: isSeen,
                shownBy: [
                    "connect/intentions", "connect/intentions/match?by=destination&name=\(service)",
                    "connect/intentions/exact?source=\(other)&destination=\(service)",
                    "connect/intentions/check?source=\(other)&destination=\(service)",
                ]
            ) {
                await self.put(
                    "connect/intentions/exact?source=\(other)&destination=\(service)",
                    #"{"Action":"\#($0.isMultiple(of: 2) ? "allow" : "deny")"}"#)
            },
            Row(isSeen: isSeen, shownBy: ["query"], exception: .query) {
                await self.put(
                    "query", #"{"Name":"\#(service)\#($0)","Service":{"Service":"\#(service)"}}"#, method: "POST")
            },
            Row(isSeen: isSeen, shownBy: ["event/list", "internal/events"]) {
                await self.put("event/fire/\(service)", "\($0)")
            },
            Row(
                isSeen: isSeen,
                shownBy: [
                    "agent/services", "agent/checks", "agent/service/\(service)", "agent/health/service/id/\(service)",
                    "agent/health/service/name/\(service)", "agent/connect/proxies",
                ], exception: .localID
            ) { round in
                await self.put(
                    "agent/service/register",
                    #"{"Name":"\#(service)","Port":\#(round),"Check":{"CheckID":"\#(service)\#(round)","TTL":"1h"}}"#)
                self.streams.all.withLock {
                    $0[service] = ProxyStream(
                        proxyID: service, envoyVersion: "\(round)", isIncremental: true, since: 1, lastAnswer: nil,
                        resources: [])
                }
            },
            Row(isSeen: isSeen, shownBy: ["internal/traffic"]) { _ in
                var (calls, outbox) = (CallTable(), CallOutbox(run: .random(in: 0...UInt64.max)))
                calls.add(
                    CallCounts([.requests: 1]), to: CallPair(source: service, destination: self.services.seen[1]), at: 0
                )
                outbox.add(calls)
                #expect(await self.access.fixture.serverMesh.calls?.take(outbox.report(at: 0), of: "s1") != nil)
            },
        ]
    }

    private var gateways: [Row] {
        let (first, second) = (self.services.seen[0], self.services.seen[1])
        let node = self.nodes.seen[0]
        return [
            Row(
                isSeen: true, shownBy: ["catalog/gateway-services/way-in", "internal/ui/gateway-services-nodes/way-in"]
            ) {
                let listener = #"{"Port":\#(8000 + $0),"Protocol":"http","Services":[{"Name":"*"}]}"#
                await self.put("config", #"{"Kind":"ingress-gateway","Name":"way-in","Listeners":[\#(listener)]}"#)
            },
            Row(isSeen: true, shownBy: ["catalog/gateway-services/way-out", "internal/ui/routing/way-out"]) {
                let services =
                    #"[{"Name":"*"},{"Name":"\#(self.services.hidden[0])"},{"Name":"\#(first)","SNI":"\#($0)","CAFile":"/c"}]"#
                await self.put("config", #"{"Kind":"terminating-gateway","Name":"way-out","Services":\#(services)}"#)
            },
            Row(isSeen: true, shownBy: ["health/ingress/\(first)", "catalog/services"]) {
                await self.register(
                    #""Service":{"Kind":"ingress-gateway","Service":"way-in","Tags":["\#($0)"]}"#, on: node)
            },
            Row(isSeen: true, shownBy: ["internal/ui/service-topology/\(first)", "operator/journal"]) {
                await self.register(
                    #""Service":{"ID":"more","Service":"\#(second)","Tags":["open","\#($0)"]}"#, on: node)
            },
        ]
    }

    private var others: [Row] {
        let (service, node) = (self.services.seen[0], self.nodes.hidden[0])
        func certificate(_ node: String) async {
            let status = try? await self.mesh.sign(service, node: node, id: Self.id(node), token: self.management)
            #expect(status?.0 == 200, "\(String(describing: status))")
        }
        return [
            Row(isSeen: true, shownBy: ["internal/ui/certificates/\(service)"]) {
                await certificate(self.nodes.seen[$0 % 2])
            },
            Row(isSeen: false) { _ in await certificate(node) },
            Row(isSeen: true, shownBy: ["internal/ui/keys/y/"]) {
                await self.put("kv/y/1", String(repeating: "w", count: 9 + $0))
            },
            Row(isSeen: self.seesOwnNode, shownBy: ["agent/checks"]) {
                await self.put("agent/check/register", #"{"Name":"own\#($0)","TTL":"1h","Status":"passing"}"#)
            },
            // What the proxy of a service that is seen lacks of others.
            Row(isSeen: false) { round in
                self.streams.all.withLock { [hidden = self.services.hidden[0]] in
                    $0[service]?.unreachable = ["\(hidden).\(round)"]
                    $0[service]?.problems = [
                        .init(service: hidden, text: "\(round)"), .init(service: service, node: node, text: "\(round)"),
                    ]
                }
            },
            Row(isSeen: false) {
                await self.put("acl/policy", #"{"Name":"other\#($0)"}"#)
                await self.put("config", #"{"Kind":"tcp-route","Name":"other\#($0)"}"#)
            },
            Row(isSeen: false, exception: .serviceName) {
                await self.register(#""Service":{"Service":"lone","Tags":["\#($0)"]}"#, on: node)
            },
        ]
    }
}
