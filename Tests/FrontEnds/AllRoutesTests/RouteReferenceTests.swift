import APIFixtures
import AccessPolicy
import ClusterAPI
import Compatibility
import Foundation
import HTTPAPI
import Testing

/// Checks that `docs/reference/http-api.md` contains all current routes. `SERAI_WRITE_DOCS=1` generates the page again.
@Suite struct RouteReferenceTests {
    @Test func thePageIsMadeFromTheRoutes() throws {
        let text: String = try RouteReference.text()
        let path: URL = CompatibilityList.documents.appendingPathComponent("http-api.md")
        let page: String = try String(contentsOf: path, encoding: .utf8)
        let start = try #require(page.range(of: "<!-- made from the routes: begin -->\n"))
        let end = try #require(page.range(of: "<!-- end -->", range: start.upperBound..<page.endIndex))
        let wanted: String = page.replacingCharacters(in: start.upperBound..<end.lowerBound, with: text)
        if wanted == page { return }
        if ProcessInfo.processInfo.environment["SERAI_WRITE_DOCS"] != nil {
            try wanted.write(to: path, atomically: true, encoding: .utf8)
        } else {
            Issue.record("docs/reference/http-api.md is not what the routes say; SERAI_WRITE_DOCS=1 writes it anew")
        }
    }

    @Test func eachSentenceBelongsToOneRoute() throws {
        let offered: [String] = try RouteReference.entries().map { $0.name }
        let described: [String] = RouteReference.sentences.flatMap { $0.routes }
        let unknown: [String] = described.filter { !offered.contains($0) }
        #expect(unknown.isEmpty, "\(unknown)")
        #expect(Set(described).count == described.count)
    }
}

/// The tables of the page, in Markdown.
private enum RouteReference {
    struct Fault: Error {
        let reason: String
    }

    /// One method of a line of `compatibility.tsv`.
    struct Entry {
        let method: String
        let path: String
        let state: CompatibilityList.State

        var name: String { "\(self.method) \(self.path)" }
    }

    /// A path belongs to the area with the longest prefix that fits.
    struct Area {
        let title: String
        let prefixes: [String]

        init(_ title: String, _ prefixes: String...) {
            self.title = title
            self.prefixes = prefixes
        }
    }

    /// The permission of routes whose handlers decide.
    struct Sentence {
        let text: String
        let routes: [String]

        init(_ text: String, _ routes: String...) {
            self.text = text
            self.routes = routes
        }
    }

    static let areas: [Area] = [
        Area("KV store and transactions", "/v1/kv", "/v1/txn"),
        Area("Sessions", "/v1/session"),
        Area("Catalog", "/v1/catalog"),
        Area("Health", "/v1/health"),
        Area("Agent", "/v1/agent"),
        Area("Services and checks of an agent", "/v1/agent/service", "/v1/agent/check", "/v1/agent/health"),
        Area("Prepared queries", "/v1/query"),
        Area("Events", "/v1/event"),
        Area("Coordinates", "/v1/coordinate"),
        Area("Access control", "/v1/acl"),
        Area("Config entries", "/v1/config", "/v1/discovery-chain"),
        Area("Service mesh", "/v1/connect", "/v1/agent/connect"),
        Area("Datacenters", "/v1/operator/datacenter"),
        Area("Peering", "/v1/peering", "/v1/exported-services", "/v1/imported-services"),
        Area("Cluster", "/v1/operator", "/v1/status"),
        Area("Backups and the journal", "/v1/snapshot", "/v1/operator/backups", "/v1/operator/journal"),
        Area("Migration from Consul", "/v1/operator/migration"),
        Area("Web UI", "/ui"),
        Area("Internal routes", "/v1/internal"),
    ]

    /// Their handlers accept `?cached`, although their routes lack the trait.
    static let cachedByHandler: [String] = ["GET /v1/catalog/datacenters", "GET /v1/query/*/execute"]

    static func text() throws -> String {
        var rows: [String: [String]] = [:]
        for entry in try Self.entries() {
            let title: String = try Self.area(of: entry.path)
            let cells: [String] = try Self.cells(of: entry)
            rows[title, default: []].append(Self.row(cells))
        }
        let head: [String] = [
            "method", "path", "permission", "`?dc`", "`?peer`", "`?cached`", "`?stream`", "safe to retry", "in Consul",
        ]
        let rule: [String] = [String](repeating: "---", count: head.count)
        var lines: [String] = []
        for area in Self.areas {
            lines.append(contentsOf: ["", "## \(area.title)", "", Self.row(head), Self.row(rule)])
            lines.append(contentsOf: rows[area.title] ?? [])
        }
        return lines.joined(separator: "\n") + "\n\n"
    }

    /// The routes that Serai offers, sorted by path. The methods of a path keep the order of the list.
    static func entries() throws -> [Entry] {
        var found: [Entry] = []
        let lines: [CompatibilityList.Line] = try CompatibilityList.read(.route)
        for line in lines where line.isOffered {
            let words: [String] = line.name.components(separatedBy: " ")
            for method in words.dropLast() {
                found.append(Entry(method: method, path: words.last ?? "", state: line.state))
            }
        }
        return found.sorted { $0.path < $1.path }
    }

    private static func row(_ cells: [String]) -> String { "| " + cells.joined(separator: " | ") + " |" }

    private static func area(of path: String) throws -> String {
        if path == "/" { return "Web UI" }
        var title: String = ""
        var longest: Int = 0
        for area in Self.areas {
            for prefix in area.prefixes where path.hasPrefix(prefix) && prefix.count > longest {
                title = area.title
                longest = prefix.count
            }
        }
        if title.isEmpty { throw Fault(reason: "\(path) has no area: add one to RouteReference.areas") }
        return title
    }

    private static func cells(of entry: Entry) throws -> [String] {
        let route: Route = try Self.route(of: entry)
        let traits: Route.Traits = try Self.property("traits", of: route)
        let crossesLinks: Bool = try Self.property("crossesLinks", of: route)
        let streams: Bool = try Self.isSet("stream", of: route)
        let permission: String = try Self.permission(of: entry, route)
        let acceptsCached: Bool = traits.contains(.acceptsCached) || Self.cachedByHandler.contains(entry.name)
        return [
            entry.method, "`\(entry.path)`", permission, Self.mark(crossesLinks),
            Self.mark(traits.contains(.acceptsPeer)), Self.mark(acceptsCached), Self.mark(streams),
            Self.retry(of: route, traits), Self.inConsul(entry),
        ]
    }

    private static func mark(_ isTrue: Bool) -> String { isTrue ? "yes" : "" }

    /// The route of `/v1/query/*` also answers `/v1/query/*/execute`. The pages of the web UI have no route.
    private static func route(of entry: Entry) throws -> Route {
        var name: String = entry.path == "/ui/*" ? "GET /" : entry.name
        if let star = name.firstIndex(of: "*") { name = String(name[...star]) }
        for route in HTTPAPI.allRoutes where route.name == name { return route }
        throw Fault(reason: "\(entry.name) is in compatibility.tsv, but has no route")
    }

    /// Reads a property that only the pipeline needs, and that is not public.
    private static func property<Value>(_ label: String, of route: Route) throws -> Value {
        for child in Mirror(reflecting: route).children where child.label == label {
            if let value = child.value as? Value { return value }
        }
        throw Fault(reason: "Route has no stored property \(label) of the type \(Value.self)")
    }

    /// The same for an optional property. True if it is not nil.
    private static func isSet(_ label: String, of route: Route) throws -> Bool {
        for child in Mirror(reflecting: route).children where child.label == label {
            return !Mirror(reflecting: child.value).children.isEmpty
        }
        throw Fault(reason: "Route has no stored property \(label)")
    }

    private static func permission(of entry: Entry, _ route: Route) throws -> String {
        let sentence: String? = Self.sentences.first(where: { $0.routes.contains(entry.name) })?.text
        let declared: String
        switch route.needs {
        case .free:
            return sentence ?? "none"
        case .byContent:
            if let sentence { return sentence }
            throw Fault(reason: "\(entry.name) needs a sentence on its permission in RouteReference.sentences")
        case .agents:
            declared = "only for nodes"
        case .single(let action, let resource):
            declared = "`\(resource.name):\(action.name)`"
        case .named(let action, let resource):
            declared = "`\(resource.name):\(action.name)` for the name in the path"
        case .here(let action, let resource):
            declared = "`\(resource.name):\(action.name)` for this node"
        }
        guard let sentence else { return declared }
        return "\(declared). \(sentence)"
    }

    private static func retry(of route: Route, _ traits: Route.Traits) -> String {
        switch route.retry {
        case .always, .read: return "yes"
        case .numbered: return traits.contains(.refusesIdempotencyKey) ? "no" : "with a key"
        case .never: return "no"
        }
    }

    private static func inConsul(_ entry: Entry) -> String {
        if entry.state == .same { return "yes" }
        if entry.state == .differs { return "[differs](compatibility.md#different-from-consul)" }
        if entry.path.hasPrefix("/v1/internal/") { return "[no](compatibility.md#only-in-serai)" }
        // The heading of an example is the route's name. `test_guide_http_api.py` fails if one is missing.
        var anchor: String = ""
        for character in entry.name.lowercased() {
            if character == " " || character == "-" {
                anchor.append("-")
            } else if character.isLetter || character.isNumber {
                anchor.append(character)
            }
        }
        return "no: [example](http-api-examples.md#\(anchor))"
    }
}

extension RouteReference {
    /// Each route with `.byContent` needs one. `AccessTable.swift` tests the permissions themselves.
    static let sentences: [Sentence] = [
        Sentence("`key:read` for the key. A list shows the keys with it", "GET /v1/kv/*"),
        Sentence("`key:write` for the key", "PUT /v1/kv/*"),
        Sentence("`key:write` for the key. With `?recurse`, for the whole prefix", "DELETE /v1/kv/*"),
        Sentence("Each operation needs the permission for its key, node, service, check or session", "PUT /v1/txn"),
        Sentence(
            "`session:write` for the session's node", "PUT /v1/session/create", "PUT /v1/session/destroy/*",
            "PUT /v1/session/renew/*"),
        Sentence(
            "Shows the sessions of nodes with `session:read`", "GET /v1/session/info/*", "GET /v1/session/list",
            "GET /v1/session/node/*"),
        Sentence(
            "`node:write` or `service:write` for [each row that changes](access-control.md#permissions-for-writes)",
            "PUT /v1/catalog/register", "PUT /v1/catalog/deregister"),
        Sentence("`service:write` for the instance, and `node:read` for its node", "PUT /v1/catalog/remove"),
        Sentence(
            "Shows the nodes with `node:read`", "GET /v1/catalog/nodes", "GET /v1/agent/members",
            "GET /v1/coordinate/nodes"),
        Sentence(
            "Shows the services with `service:read`", "GET /v1/catalog/services", "GET /v1/agent/services",
            "GET /v1/agent/connect/proxies", "GET /v1/internal/traffic"),
        Sentence(
            "Shows the rows with `node:read` for their node and `service:read` for their service",
            "GET /v1/catalog/service/*", "GET /v1/catalog/connect/*", "GET /v1/catalog/node/*",
            "GET /v1/catalog/node-services/*", "GET /v1/health/service/*", "GET /v1/health/node/*",
            "GET /v1/health/checks/*", "GET /v1/health/state/*", "GET /v1/health/nodes", "GET /v1/health/overview",
            "GET /v1/internal/ui/nodes", "GET /v1/internal/ui/node/*", "GET /v1/internal/ui/services"),
        Sentence(
            "`service:read` for the instance's service", "GET /v1/agent/service/*", "GET /v1/agent/health/service/id/*"),
        Sentence(
            "`service:write` for the service, and [for a proxy's destination](access-control.md#permissions-for-writes)",
            "PUT /v1/agent/service/register"),
        Sentence(
            "`service:write` for the instance's service", "PUT /v1/agent/service/deregister/*",
            "PUT /v1/agent/service/maintenance/*"),
        Sentence("Shows a service's checks with `service:read`, and others with `node:read`", "GET /v1/agent/checks"),
        Sentence(
            "`service:write` for the check's service. Without a service, `node:write`", "PUT /v1/agent/check/register",
            "PUT /v1/agent/check/deregister/*", "PUT /v1/agent/check/pass/*", "PUT /v1/agent/check/warn/*",
            "PUT /v1/agent/check/fail/*", "PUT /v1/agent/check/update/*"),
        Sentence("Shows the queries with `query:read`", "GET /v1/query"),
        Sentence("`query:read` for the query's name, if it has one", "GET /v1/query/*", "GET /v1/query/*/explain"),
        Sentence(
            "`query:write` for the query's name, if it has one", "POST /v1/query", "PUT /v1/query/*",
            "DELETE /v1/query/*"),
        Sentence(
            "Shows the instances that the query's token may read, or else the request's", "GET /v1/query/*/execute"),
        Sentence("Shows the events with `event:read`", "GET /v1/event/list", "GET /v1/internal/events"),
        Sentence("`node:write` for the node in the body", "PUT /v1/coordinate/update"),
        Sentence(
            "Any valid token", "GET /v1/acl/token/self", "POST /v1/internal/acl/authorize",
            "GET /v1/internal/acl/caller"),
        Sentence("The token of a login", "POST /v1/acl/logout"),
        Sentence("Any valid token. `acl:read` to ask about another one", "POST /v1/internal/acl/explain"),
        Sentence(
            "`acl:read`", "GET /v1/internal/acl/dry-run", "GET /v1/internal/acl/unused", "GET /v1/internal/acl/uses"),
        Sentence(
            "Depends on the kind: `service:read` for the entries of a service. A list omits the others",
            "GET /v1/config/*"),
        Sentence(
            "Depends on the kind: `service:write` for the entries of a service, `intention:write` for its intentions, "
                + "and `mesh:write` for most others", "PUT /v1/config", "DELETE /v1/config/*"),
        Sentence("Shows the intentions with `intention:read`", "GET /v1/connect/intentions"),
        Sentence(
            "`intention:read` for the source or the destination", "GET /v1/connect/intentions/*",
            "GET /v1/connect/intentions/exact"),
        Sentence("`intention:read` for each `?name`", "GET /v1/connect/intentions/match"),
        Sentence(
            "`service:read` for the destination. With `?explain`, also `intention:read`",
            "GET /v1/connect/intentions/check"),
        Sentence(
            "`intention:write` for the destination", "POST /v1/connect/intentions", "PUT /v1/connect/intentions/*",
            "DELETE /v1/connect/intentions/*", "PUT /v1/connect/intentions/exact", "DELETE /v1/connect/intentions/exact"
        ),
        Sentence("None. The reason of a failure needs `operator:read`", "GET /v1/connect/ca/status"),
        Sentence(
            "Shows the pairs with `service:read` for both services, or with `service:write` or `intention:write` for the destination",
            "GET /v1/connect/calls"),
        Sentence(
            "`intention:read` for each destination. Shows the pairs as `/v1/connect/calls` does",
            "POST /v1/connect/calls/plan"),
        Sentence("Shows the proxies of services with `intention:read`", "GET /v1/connect/outdated-proxies"),
        Sentence("`service:write` for the `Target`", "POST /v1/agent/connect/authorize"),
        Sentence("None. The node's name needs `node:read`", "GET /v1/agent/connect/xds"),
        Sentence(
            "`operator:write` and `acl:write`", "PUT /v1/operator/datacenter/token", "PUT /v1/operator/datacenter/join",
            "PUT /v1/operator/datacenter/accept", "PUT /v1/operator/datacenter/promote",
            "PUT /v1/operator/datacenter/link/*"),
        Sentence("[`operator:read`](../guides/doctor.md#permissions)", "GET /v1/operator/doctor"),
        Sentence(
            "Shows the changes of records that the token may read", "GET /v1/operator/journal",
            "GET /v1/operator/journal/history"),
        Sentence("Also `key:write` for keys, or `acl:write` for other records", "DELETE /v1/operator/journal/history"),
        Sentence(
            "Permission to [read and write each record](undo-details.md#permissions)", "GET /v1/operator/journal/undo"),
        Sentence("A management token of Consul, in the body", "PUT /v1/operator/migration/token"),
        Sentence("Shows the keys with `key:read`", "GET /v1/internal/ui/keys/*"),
        Sentence(
            "`node:read` for all nodes, and `service:read` for all services", "GET /v1/internal/ui/metrics-proxy/*"),
    ]
}
