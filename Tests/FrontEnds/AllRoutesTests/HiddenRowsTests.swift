import APIFixtures
import AccessPolicy
import HTTPAPI
import TestSupport
import Testing

/// Where an answer may depend on a row that its token may not see, because Consul's clients rely on it.
/// docs/reference/access-control.md lists the same. Beside these, each answer may have another index, and may say that
/// it is filtered.
enum HiddenRowsException: CaseIterable {
    /// `service:read` alone shows the name and the tags of a service, and whether the `*` of a gateway includes it.
    case serviceName
    /// A chain contains the routes of all services that it leads to.
    case chain
    /// Everybody who knows the name or id of a query may execute it. Reading it is refused only if it exists.
    case query
    /// A request for an id at an agent is refused only if it exists.
    case localID

    var targets: [String] {
        switch self {
        case .serviceName: ["catalog/services", "catalog/gateway-services/", "internal/ui/routing/way-"]
        case .chain: ["discovery-chain/", "internal/ui/routing/"]
        case .query: ["query/"]
        case .localID: ["agent/service/", "agent/health/service/id/"]
        }
    }
}

/// Asks every route of the route table with a token that may read a random half of the cluster.
@Suite("Answers depend only on the rows that the token may see", .inBothRoles) struct HiddenRowsTests {
    private struct Probe {
        var method = "GET"
        /// After `/v1/`.
        var target: String
        var body = ""
        /// The same request without its conditions. Both must say alike whether they are filtered.
        var plain: String?
    }

    private static let filteredHeader = "X-Consul-Results-Filtered-By-Acls"

    /// The reads that no row of `HiddenRowsWorld` shows in, and that need no single right such as `operator:read`.
    private static let withoutRows: Set<String> = [
        // They are the same for all, or are about the request's own token.
        "GET /", "GET /v1/agent/version", "GET /v1/catalog/datacenters", "GET /v1/agent/connect/xds",
        "GET /v1/acl/replication", "GET /v1/acl/token/self", "GET /v1/internal/acl/caller",
        "GET /v1/internal/acl/index", "GET /v1/internal/migration/phase", "GET /v1/agent/ready",
        "POST /v1/internal/acl/authorize", "POST /v1/internal/acl/explain", "GET /v1/connect/ca/roots",
        "GET /v1/agent/connect/ca/roots", "GET /v1/internal/connect/roots", "GET /v1/connect/ca/status",
        // Everybody may know the servers, and the ways to log in.
        "GET /v1/status/leader", "GET /v1/status/peers", "GET /v1/coordinate/datacenters",
        "GET /v1/internal/ui/oidc-auth-methods", "GET /v1/internal/ui/login-methods",
        // Their handlers refuse a token without `acl:read`, `service:write`, or the right for the whole catalog.
        "GET /v1/internal/acl/dry-run", "GET /v1/internal/acl/unused", "GET /v1/internal/acl/uses",
        "POST /v1/agent/connect/authorize", "GET /v1/internal/ui/metrics-proxy/*",
        // Its handler refuses everybody without the service's key.
        "POST /v1/internal/connect/rules/*",
        // `AccessTableTests` shows each with and without its right. Their rows don't change.
        "GET /v1/agent/members", "GET /v1/session/info/*", "GET /v1/connect/intentions/*", "POST /v1/discovery-chain/*",
        // They need `operator:read`, or a node's certificate. `DiagnosisTests` hides the services in their facts.
        "GET /v1/operator/doctor", "GET /v1/internal/doctor",
        // Their rows come from running proxies. test_mesh_arrival.py hides them.
        "GET /v1/connect/outdated-proxies", "GET /v1/internal/connect/held",
        // The same, in test_mesh_traffic.py. Only servers may ask for the whole record.
        "GET /v1/connect/calls", "POST /v1/connect/calls/plan", "POST /v1/internal/calls",
        // It needs permission to write. test_undo.py hides records from it.
        "GET /v1/operator/journal/undo",
        // It needs a node's certificate.
        "GET /v1/internal/connect/signed",
        // They write.
        "POST /v1/query", "POST /v1/connect/intentions", "POST /v1/acl/login", "POST /v1/acl/logout",
        "POST /v1/acl/oidc/auth-url", "POST /v1/acl/oidc/callback",
    ]

    @Test("Each read of the route table has rows here, or a reason", .inOneRole("sends no request"))
    func complete() async {
        let targets = await HiddenRowsWorld(seed: 0).rows.flatMap(\.shownBy).map {
            "GET /v1/" + $0.prefix { $0 != "?" }
        }
        let shown = targets.compactMap { target in
            HTTPAPI.routeNames.filter { $0 == target || $0.hasSuffix("*") && target.hasPrefix($0.dropLast()) }
                .max { $0.count < $1.count }
        }
        let guarded = HTTPAPI.guardedRoutes(name: "*", node: "s1").filter {
            $0.need.scope == .single || $0.need.resource == .agent || $0.need.action == .write
        }
        let reads = HTTPAPI.routeNames.filter { $0.hasPrefix("GET") || $0.hasPrefix("POST") }
            .subtracting(HTTPAPI.refusedRouteNames).subtracting(guarded.map { "\($0.method) \($0.path)" })
        #expect(reads.subtracting(shown).symmetricDifference(Self.withoutRows).sorted() == [])
    }

    @Test("A change of hidden rows changes no answer", arguments: scaled(seeds: [1, 2] as [UInt64]))
    func hidden(seed: UInt64) async {
        // The roles get different worlds.
        let world = await HiddenRowsWorld(seed: Role.current == .server ? seed : seed + 2)
        let rows = world.rows
        for row in rows where row.isSeen { await row.write(1) }
        let probes = self.probes(world)
        var before = await self.answers(probes, world)
        // The rows appear, change, and then those appear that a few routes may tell about.
        let steps: [(Int, HiddenRowsException?)] = [(1, nil), (2, nil)] + HiddenRowsException.allCases.map { (1, $0) }
        for (round, exception) in steps {
            for row in rows where !row.isSeen && row.exception == exception { await row.write(round) }
            let after = await self.answers(probes, world)
            let changed = probes.indices.filter { !Self.isSame(before[$0], after[$0], probes[$0]) }
            for position in changed where exception?.targets.contains(where: probes[position].target.hasPrefix) != true
            {
                let probe = probes[position]
                Issue.record("\(probe.target) \(probe.body):\n\(before[position].short)\n\(after[position].short)")
            }
            if let exception { #expect(!changed.isEmpty, "the exception \(exception) is no longer needed") }
            before = after
        }
        for (probe, answer) in zip(probes, before) {
            guard let plain = probe.plain else { continue }
            let whole = await self.ask(Probe(target: plain), world)
            #expect(answer.status == 200, "\(probe.target): \(answer.short)")
            #expect(answer[Self.filteredHeader] == whole[Self.filteredHeader], "\(probe.target)")
        }
    }

    @Test("Each change of a row that is seen shows, and so do the folders above keys")
    func seen() async {
        let world = await HiddenRowsWorld(seed: Role.current == .server ? 6 : 7)
        let rows = world.rows
        for row in rows { await row.write(1) }
        for row in rows where row.isSeen {
            let probes = row.shownBy.map { Probe(target: $0) }
            let before = await self.answers(probes, world)
            await row.write(2)
            for (probe, (before, after)) in zip(probes, zip(before, await self.answers(probes, world))) {
                #expect(!Self.isSame(before, after, probe), "\(probe.target): \(after.short)")
            }
        }
        for key in world.keys.seen {
            let parts = key.split(separator: "/")
            for depth in parts.indices {
                let folder = parts[..<depth].map { "\($0)/" }.joined()
                let name = folder + parts[depth] + (depth == parts.count - 1 ? "" : "/")
                for target in ["kv/\(folder)?keys&separator=/", "internal/ui/keys/\(folder)"] {
                    let answer = await self.ask(Probe(target: target), world)
                    #expect(answer.body.contains("\"\(name)\""), "\(target): \(answer.short)")
                }
            }
            let body =
                #"[{"KV":{"Verb":"get","Key":"\#(key)"}},{"Node":{"Verb":"get","Node":{"Node":"\#(world.nodes.seen[0])"}}}]"#
            let answer = await self.ask(Probe(method: "PUT", target: "txn", body: body), world)
            #expect(
                answer.status == 200 && answer.body.contains(key) && answer.body.contains("10.0.0."), "\(answer.short)")
        }
    }

    // MARK: - Requests

    private func probes(_ world: HiddenRowsWorld) -> [Probe] {
        let (services, nodes) = (world.services, world.nodes)
        let names = [services.seen[0], services.hidden[0]]
        func arguments(_ path: String) -> [String] {
            if path.contains("/node/") || path.contains("/node-") { return [nodes.seen[0], nodes.hidden[0]] }
            if path.contains("gateway-") { return ["way-in", "way-out"] }
            if path.contains("routing") { return names + ["way-in", "way-out"] }
            if path.contains("topology") {
                return services.seen + [services.seen[1] + "?traffic=true", services.hidden[0]]
            }
            return switch path {
            case "kv/":
                [world.keys.hidden[0], "?recurse", "?keys", "?keys&separator=/", "b/?keys&separator=/", "z/?keys"]
            case "internal/ui/keys/": ["", "?limit=1", "b/", "z/"]
            case "health/state/": ["any", "warning"]
            case "session/info/": ["$session"]
            case "config/": ["", "tcp-route"] + names.map { "service-defaults/\($0)" }
            case "query/": names.flatMap { ["\($0)1/execute", "\($0)1/execute?connect=true", "\($0)1/explain"] }
            default: names
            }
        }
        let all = HTTPAPI.routeNames.subtracting(HTTPAPI.refusedRouteNames).filter { $0.hasPrefix("GET /v1/") }.sorted()
        var targets = all.map { String($0.dropFirst(8)) }.flatMap { path in
            path.hasSuffix("*") ? arguments(String(path.dropLast())).map { path.dropLast() + $0 } : [path]
        }
        targets += ["operator/journal?limit=1", "health/overview?failing", "agent/connect/proxies?refused"]
        targets += ["key:*", "key:*&limit=1", "config:*", "query:*"].map { "operator/journal/history?of=\($0)" }
        targets += ["catalog/nodes", "health/state/any", "health/service/\(names[0])", "catalog/connect/\(names[0])"]
            .map {
                "\($0)?near=\(nodes.hidden[0])"
            }
        for name in names {
            targets += ["source", "destination"].map { "connect/intentions/match?by=\($0)&name=\(name)" }
            targets += ["exact?", "check?", "check?explain&"].map {
                "connect/intentions/\($0)source=\(services.hidden[0])&destination=\(name)"
            }
        }
        return targets.map { Probe(target: $0) } + self.narrowed(world) + self.transactions(world)
    }

    /// Conditions that only hidden rows meet, and those that none does.
    private func narrowed(_ world: HiddenRowsWorld) -> [Probe] {
        let (seen, hidden) = (world.services.seen[0], world.services.hidden[0])
        let meta = ["node-meta=secret:true", "node-meta=no:no"]
        let conditions: [(String, [String])] = [
            ("catalog/nodes", meta + ["filter=Node==no"]),
            ("catalog/services", meta + ["filter=NodeMeta.secret==true", "filter=ServiceName==no"]),
            ("catalog/services", ["filter=ServicePort==2", "filter=ServiceMeta.round==2"]),
            ("catalog/service/\(hidden)", ["tag=no"]),
            ("health/service/\(hidden)", ["tag=no", "filter=Service.Port==7"]),
            ("health/service/\(seen)", meta + ["passing"]), ("health/connect/\(seen)", ["passing"]),
            ("health/state/any", meta), ("connect/intentions", ["filter=SourceName==no"]),
            ("config/service-defaults", ["filter=Name==no"]), ("session/list", ["filter=Node==no"]),
            ("internal/ui/nodes", ["filter=secret+in+Services.Tags"]),
            ("internal/ui/services", ["filter=Node.Meta.secret==true"]),
        ]
        return conditions.flatMap { plain, all in all.map { Probe(target: "\(plain)?\($0)", plain: plain) } }
    }

    /// Each alone, beside a write, and beside an operation that fails.
    private func transactions(_ world: HiddenRowsWorld) -> [Probe] {
        var gets = ["get", "get-or-empty", "get-tree", "check-not-exists"].map {
            #"{"KV":{"Verb":"\#($0)","Key":"z/1"}}"#
        }
        gets.append(#"{"Node":{"Verb":"get","Node":{"Node":"\#(world.nodes.hidden[0])"}}}"#)
        for (service, node) in [(world.services.seen, world.nodes.hidden), (world.services.hidden, world.nodes.seen)] {
            gets.append(#"{"Service":{"Verb":"get","Node":"\#(node[0])","Service":{"ID":"\#(service[0])"}}}"#)
            gets.append(#"{"Check":{"Verb":"get","Check":{"Node":"\#(node[0])","CheckID":"\#(service[0])"}}}"#)
        }
        let others = [
            "", #",{"KV":{"Verb":"set","Key":"own","Value":"MQ=="}}"#, #",{"KV":{"Verb":"cas","Key":"own","Index":1}}"#,
        ]
        return gets.flatMap { get in others.map { Probe(method: "PUT", target: "txn", body: "[\(get)\($0)]") } }
    }

    // MARK: - Answers

    /// A client agent answers from its views where it can.
    private func ask(_ probe: Probe, _ world: HiddenRowsWorld) async -> Reply {
        let target = probe.target == "session/info/$session" ? "session/info/\(world.hiddenSession)" : probe.target
        let stale = Role.current == .server ? "" : probe.target.contains("?") ? "&stale" : "?stale"
        return await world.access.ask(probe.method, target + stale, probe.body, as: world.token)
    }

    private func answers(_ probes: [Probe], _ world: HiddenRowsWorld) async -> [Reply] {
        var answers: [Reply] = []
        for probe in probes { answers.append(await self.ask(probe, world)) }
        return answers
    }

    private static func isSame(_ left: Reply, _ right: Reply, _ probe: Probe) -> Bool {
        func head(_ reply: Reply) -> [String] {
            let free = ["X-Consul-Index", Self.filteredHeader, "X-Cache", "Age"]
            return ["\(reply.status)"]
                + reply.headers.filter { !free.contains($0.name) }.map { "\($0.name): \($0.value)" }
        }
        func fields(_ reply: Reply) -> [ArraySlice<UInt8>] {
            let free = [#""CreateIndex":"#, #""ModifyIndex":"#, #""FilteredByACLs":"#, #""SecondsLeft":"#]
            let fields = reply.bytes.split { ",{}[]".utf8.contains($0) }
                .filter { field in !free.contains { field.starts(with: $0.utf8) } }
            // A query shuffles its instances, and the roots for agents have their fields in any order.
            let hasOrder = !probe.target.contains("/execute") && !probe.target.hasPrefix("internal/connect/roots")
            return hasOrder ? fields : fields.sorted { $0.lexicographicallyPrecedes($1) }
        }
        return head(left) == head(right) && (left.bytes == right.bytes || fields(left) == fields(right))
    }
}
