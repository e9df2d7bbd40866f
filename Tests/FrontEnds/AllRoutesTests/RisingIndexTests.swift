import APIFixtures
import AccessPolicy
import Authentication
import ClusterAPI
import HTTPAPI
import TestSupport
import Testing

/// Changes a cluster by chance, and reads every route after each step, with all rights and with a token whose rights change.
@Suite("If a response changes, its index has risen", .inBothRoles) struct RisingIndexTests {
    private typealias Write = (method: String, target: String, body: String)

    /// Their indexes are no positions in the log.
    private static let otherIndexes: [String] = ["event/list", "snapshot", "agent/connect/ca/leaf/"]
    /// The order of its fields varies. `connect/ca/roots` has the same content.
    private static let unordered: [String] = ["internal/connect/roots"]
    private static let endless: [String] = ["agent/monitor", "agent/metrics/stream"]
    private static let prefixes: [String] = ["", "a", "a/", "b/", "b/c/", "b/c/1", "b/d/", "y/", "z/"]

    @Test(arguments: scaled(seeds: 1...10 as ClosedRange<UInt64>))
    func overAllRoutes(seed: UInt64) async {
        var dice = SeededGenerator(seed: seed &+ Mutations.seed &* 1000)
        let world = await HiddenRowsWorld(seed: seed)
        let rows: [HiddenRowsWorld.Row] = world.rows
        for row in rows { await row.write(1) }
        let accessor: String = await world.access.ask("GET", "acl/token/self", as: world.token).text("AccessorID")
        var ids: [String: String] = ["token": accessor]
        for kind in ["policy", "role"] {
            ids[kind] = await world.access.ask("PUT", "acl/\(kind)", #"{"Name":"more"}"#, as: world.management).text(
                "ID")
        }
        let callers = world.access.fixture.ownCallers as? AgentCallers
        let following = Task { await callers?.follow() }
        defer { following.cancel() }
        var last: [[String]: Reply] = [:]
        for target in self.targets(world, rows, ids) {
            for token in [world.management, world.token] {
                let reply: Reply = await world.access.ask("GET", target, as: token)
                if reply["X-Consul-Index"] != nil { last[[target, token]] = reply }
            }
        }
        #expect(last.count > 150)
        let writes: [Write] = self.writes(world, ids).shuffled(using: &dice)
        var changed: Int = 0
        for (round, write) in writes.enumerated() {
            // Tombstones expire with the next write.
            if dice.chance(25) { world.access.fixture.cluster.pass(seconds: 600) }
            // Deletions have left some rows without their node or service, so only keys come back.
            if dice.chance(50) {
                let key: String = dice.pick(world.keys.seen + world.keys.hidden)
                _ = await world.access.ask("PUT", "kv/\(key)", "\(round)", as: world.management)
                changed += await self.compare(&last, world, after: "a write of \(key)")
            }
            _ = await world.access.ask(write.method, write.target, write.body, as: world.management)
            #expect(await eventually { await self.knowsRights(world) }, "\(write)")
            changed += await self.compare(&last, world, after: "\(write)")
        }
        #expect(changed > 300)
    }

    /// Without access control, a client agent has views of keys, too.
    @Test(arguments: scaled(seeds: 1...10 as ClosedRange<UInt64>))
    func overDeletedTrees(seed: UInt64) async {
        var dice = SeededGenerator(seed: seed &+ Mutations.seed &* 1000)
        let fixture = APIFixture()
        let names: [String] = ["a", "a/", "a/b", "a/b/", "a/b/1", "a/b/2", "a/ba", "a/c/", "a/c/1", "ab", "b/1"]
        var last: [String: Reply] = [:]
        for round in 0..<300 {
            let name: String = dice.pick(names)
            let (method, query): (String, String) = dice.pick([
                ("PUT", ""), ("PUT", ""), ("PUT", ""), ("DELETE", ""), ("DELETE", "?recurse"),
            ])
            let step: String = dice.chance(3) ? "/v1/kv/?recurse" : "/v1/kv/" + name + query
            if dice.chance(10) { fixture.cluster.pass(seconds: 600) }
            _ = await fixture.ask(step.hasSuffix("recurse") ? "DELETE" : method, step, "\(round)")
            for target in names.map({ "/v1/kv/\($0)?recurse&stale" }) {
                let now: Reply = await fixture.get(target)
                guard let before = last.updateValue(now, forKey: target) else { continue }
                let indexes: [UInt64] = [before, now].map { UInt64($0["X-Consul-Index"] ?? "") ?? 0 }
                let least: UInt64 = indexes[0] + (before.short == now.short ? 0 : 1)
                #expect(indexes[1] >= least, "\(target) after \(method) \(step)")
            }
        }
    }

    /// True once the node has heard of the last change of the token.
    private func knowsRights(_ world: HiddenRowsWorld) async -> Bool {
        let fixture: APIFixture = world.access.fixture
        let own: Caller? = try? await fixture.ownCallers.findSoon(world.token)
        let right: Caller? = try? await fixture.callers.findSoon(world.token)
        return own?.comparedWire == right?.comparedWire
    }

    /// Returns how many responses have changed.
    private func compare(_ last: inout [[String]: Reply], _ world: HiddenRowsWorld, after step: String) async -> Int {
        var changed: Int = 0
        for (key, before) in last {
            let now: Reply = await world.access.ask("GET", key[0], as: key[1])
            // A refusal ends a watch.
            guard let index = now["X-Consul-Index"].flatMap({ UInt64($0) }), now.status < 500 else { continue }
            last[key] = now
            if before.status >= 500 { continue }
            let earlier: UInt64 = before["X-Consul-Index"].flatMap { UInt64($0) } ?? 0
            if key[0].hasPrefix("kv/") { #expect(index >= earlier, "\(key[0]) falls after \(step)") }
            if before.short == now.short { continue }
            changed += 1
            #expect(index > earlier, "\(key[0]) after \(step):\n\(before.short.prefix(300))\n\(now.short.prefix(300))")
        }
        return changed
    }

    private func targets(_ world: HiddenRowsWorld, _ rows: [HiddenRowsWorld.Row], _ ids: [String: String]) -> [String] {
        let (service, node): (String, String) = (world.services.seen[0], world.nodes.seen[0])
        var found: [String] = HTTPAPI.routeNames.filter { $0.hasPrefix("GET /v1/") }.map { name in
            String(name.dropFirst(8)).replacing("*", with: name.contains("/node") ? node : service)
        }
        found += rows.filter(\.isSeen).flatMap(\.shownBy).filter { !$0.contains(world.services.seen[1]) }
        found += Self.prefixes.flatMap { ["kv/\($0)?recurse", "kv/\($0)?keys&separator=/"] }
        found += ids.map { "acl/\($0.key)/\($0.value)" } + ["acl/token/self?expanded"]
        found += ["api-gateway", "api-gateway/edge", "tcp-route", "tcp-route/line"].map { "config/" + $0 }
        found += ["health/state/any", "health/node/\(node)", "health/checks/\(service)", "catalog/services"].map {
            $0 + "?node-meta=round:1"
        }
        // A query runs at once, and shuffles its result.
        found.removeAll { target in
            (Self.otherIndexes + Self.unordered + Self.endless).contains { target.hasPrefix($0) }
                || target.hasSuffix("/execute")
        }
        // A client agent serves these from its views.
        let suffix: String = Role.current == .agent ? "stale" : ""
        return Set(found).sorted().map { $0 + ($0.contains("?") ? "&" : "?") + suffix }
    }

    private func writes(_ world: HiddenRowsWorld, _ ids: [String: String]) -> [Write] {
        let (service, node): (String, String) = (world.services.seen[0], world.nodes.seen[0])
        let (policy, role, token): (String, String, String) = (
            ids["policy"] ?? "", ids["role"] ?? "", ids["token"] ?? ""
        )
        func rules(_ level: String) -> String {
            ["key", "node", "service", "session", "query", "event"].map {
                #"\#($0)_prefix \"\" { policy = \"\#(level)\" }"#
            }
            .joined(separator: #"\n"#)
        }
        let listener: String = #""Listeners":[{"Name":"l","Port":81,"Protocol":"tcp"}]"#
        let route: String = #""Parents":[{"Name":"edge"}],"Services":[{"Name":"plain"}]"#
        var all: [Write] = ["b/", "b", "a/", "b/c/"].map { ("DELETE", "kv/\($0)?recurse", "") }
        all += ["a/1", "b/c/1", "b/d/1", "b/c/2"].map { ("DELETE", "kv/\($0)", "") }
        all += [
            "service-defaults/\(service)", "service-resolver/\(service)", "service-intentions/\(service)",
            "ingress-gateway/way-in", "terminating-gateway/way-out", "api-gateway/edge",
        ].map { ("DELETE", "config/\($0)", "") }
        let puts: [(String, String)] = [
            ("acl/policy/\(policy)", #"{"Name":"more","Rules":"\#(rules("read"))"}"#),
            ("acl/policy/\(policy)", #"{"Name":"renamed","Rules":"\#(rules("deny"))"}"#),
            ("acl/policy/\(policy)", #"{"Name":"again","Rules":"\#(rules("write"))"}"#),
            ("acl/role/\(role)", #"{"Name":"more","Policies":[{"ID":"\#(policy)"}]}"#),
            ("acl/role/\(role)", #"{"Name":"empty"}"#),
            ("acl/token/\(token)", #"{"Policies":[{"ID":"\#(policy)"}]}"#),
            ("acl/token/\(token)", #"{"Roles":[{"ID":"\#(role)"}],"ServiceIdentities":[{"ServiceName":"ant"}]}"#),
            ("config", #"{"Kind":"api-gateway","Name":"edge",\#(listener)}"#),
            ("config", #"{"Kind":"tcp-route","Name":"line",\#(route)}"#),
            ("config", #"{"Kind":"service-defaults","Name":"plain","Protocol":"tcp"}"#),
            ("config", #"{"Kind":"exported-services","Services":[{"Name":"*","Consumers":[{"Peer":"west"}]}]}"#),
            ("catalog/register", #"{"Node":"\#(node)","Address":"10.0.0.99","NodeMeta":{"round":"2"}}"#),
            ("catalog/register", #"{"Node":"\#(node)","SkipNodeUpdate":true,"Check":{"CheckID":"new"}}"#),
            ("catalog/deregister", #"{"Node":"\#(node)","CheckID":"disk"}"#),
            ("catalog/deregister", #"{"Node":"\#(node)","ServiceID":"\#(service)"}"#),
            ("catalog/deregister", #"{"Node":"\#(node)","ServiceID":"\#(service)-proxy"}"#),
            ("catalog/deregister", #"{"Node":"\#(world.nodes.seen[1])"}"#),
            ("session/destroy/\(world.hiddenSession)", ""), ("event/fire/\(service)", ""),
        ]
        return all + puts.map { ("PUT", $0.0, $0.1) }
    }
}
