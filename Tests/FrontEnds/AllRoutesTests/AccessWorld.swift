import APIFixtures
import HTTPAPI
import Testing

/// A cluster with one of everything that access control protects, mostly with the name `web`, on the node `n1`. The node
/// that is asked is `s1`.
struct AccessWorld {
    let access: AccessFixture
    let management: String
    /// A token with all rights whose time is over.
    let expired: String
    /// The ids that stand for `$query` and so on.
    private var ids: [String: String] = [:]

    /// - Parameter isOpen: true while access control is off. Then there are no tokens, policies and roles.
    init(isOpen: Bool = false, settings: HTTPAPISettings = HTTPAPISettings()) async {
        self.access = AccessFixture(isOpen: isOpen, settings: settings)
        self.management = isOpen ? "" : await self.access.bootstrap()
        self.expired =
            isOpen
            ? ""
            : await self.access.ask(
                "PUT", "acl/token", #"{"Policies":[{"Name":"global-management"}],"ExpirationTTL":"1m"}"#,
                as: self.management
            ).text("SecretID")
        self.access.clock.skip(seconds: 61)
        let checks = #"[{"CheckID":"web","ServiceID":"web","Status":"passing"},{"CheckID":"alive","Status":"passing"}]"#
        let proxy = #"{"Kind":"connect-proxy","Service":"web-proxy","Port":1,"Proxy":{"DestinationServiceName":"web"}}"#
        for (method, target, body) in [
            ("PUT", "catalog/register", Self.node + #","Service":{"Service":"web"},"Checks":\#(checks)}"#),
            ("PUT", "catalog/register", Self.node + #","Service":\#(proxy)}"#),
            ("PUT", "agent/service/register", #"{"Name":"web","Check":{"CheckID":"web","TTL":"1h"}}"#),
            ("PUT", "coordinate/update", Self.coordinate("n1")),
            ("PUT", "config", #"{"Kind":"service-defaults","Name":"web"}"#),
            ("PUT", "acl/auth-method", #"{"Name":"web",\#(TrustingProviders.jwt)}"#), ("PUT", "kv/web", "1"),
            ("PUT", "event/fire/web", ""),
        ] where !isOpen || !target.hasPrefix("acl/") {
            let reply = await self.access.ask(method, target, body, as: self.management)
            #expect(reply.status == 200, "\(target): \(reply.short)")
        }
        for (name, method, target, body, field) in [
            ("$policy", "PUT", "acl/policy", #"{"Name":"web"}"#, "ID"),
            ("$role", "PUT", "acl/role", #"{"Name":"web"}"#, "ID"),
            ("$rule", "PUT", "acl/binding-rule", Self.rule, "ID"),
            ("$token", "PUT", "acl/token", "{}", "AccessorID"),
            ("$query", "POST", "query", #"{"Name":"web","Service":{"Service":"web"}}"#, "ID"),
            ("$session", "PUT", "session/create", #"{"Node":"n1","NodeChecks":[]}"#, "ID"),
            ("$intention", "POST", "connect/intentions", Self.intention("web"), "ID"),
        ] where !isOpen || !target.hasPrefix("acl/") {
            let reply = await self.access.ask(method, target, body, as: self.management)
            #expect(reply.status == 200, "\(target): \(reply.short)")
            self.ids[name] = reply.text(field)
        }
    }

    private static let node = #"{"Node":"n1","Address":"10.0.0.1""#

    static let rule = #"{"AuthMethod":"web","BindType":"service","BindName":"web"}"#

    static func coordinate(_ node: String) -> String {
        #"{"Node":"\#(node)","Coord":{"Error":1,"Height":0.00001,"Vec":[0,0,0,0,0,0,0,0]}}"#
    }

    /// From and to the same service, because the right for one of them is enough to see it.
    static func intention(_ service: String) -> String {
        #"{"SourceName":"\#(service)","DestinationName":"\#(service)","Action":"allow"}"#
    }

    func token(_ rules: String) async -> String { await self.access.token(rules, by: self.management) }

    func target(of row: AccessRow) -> String { self.ids.reduce(row.target) { $0.replacing($1.key, with: $1.value) } }

    func ask(_ row: AccessRow, as token: String) async -> Reply {
        let target = self.target(of: row)
        let method = row.route.split(separator: " ").first.map(String.init) ?? ""
        return await self.access.fixture.ask(
            method, target, row.body, headers: token.isEmpty ? [] : [("X-Consul-Token", token)])
    }
}
