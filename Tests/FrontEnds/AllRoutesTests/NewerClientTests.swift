import APIFixtures
import Compatibility
import JSON
import TestSupport
import Testing
import Units

/// A client of a later version sends more fields, and filters by what it sees.
@Suite(.inBothRoles) struct NewerClientTests {
    private static let unset = #""A":null,"B":false,"C":0,"D":"","E":[],"F":{"G":""}"#

    /// Adds a field to each object, except to the maps of users.
    private func extended(_ value: JSONValue, by added: JSONValue) -> JSONValue {
        if case .array(let items) = value { return .array(items.map { self.extended($0, by: added) }) }
        guard case .object(let fields) = value else { return value }
        let inner = fields.map { field in
            let isMap = field.name.hasSuffix("Meta") || field.name.hasSuffix("Mappings")
            return isMap ? field : JSONValue.Field(name: field.name, value: self.extended(field.value, by: added))
        }
        return .object(inner + [.init(name: "Future", value: added)])
    }

    @Test func eachRouteOfConsulAcceptsUnknownFieldsThatAreEmpty() async throws {
        let own = try CompatibilityList.read(.route).filter { $0.state == .added }.map {
            $0.name.split(separator: " ").last
        }
        let grants =
            #""Policies":[{"Name":"web"}],"ServiceIdentities":[{"ServiceName":"a"}],"#
            + #""NodeIdentities":[{"NodeName":"a","Datacenter":"dc1"}],"#
            + #""TemplatedPolicies":[{"TemplateName":"builtin/node","TemplateVariables":{"Name":"a"}}]"#
        let query = #"{"Template":{},"DNS":{},"Service":{"Service":"a","Failover":{"Targets":[{"Datacenter":"dc2"}]}}}"#
        let nested = [
            AccessRow("PUT /v1/acl/token", "", nil, "{\(grants)}"), AccessRow("POST /v1/query", "", nil, query),
        ]
        var count = 0
        for var row in AccessRow.all + nested where row.route.hasPrefix("P") {
            guard !own.contains(row.route.split(separator: " ").last), let body = try? JSONValue.parse(row.body) else {
                continue
            }
            // In a config entry, `0s` is a value: it turns a timeout off.
            let times = row.route == "PUT /v1/config" ? "" : #","H":"0s","I":"0001-01-01T00:00:00Z""#
            let added = try JSONValue.parse("{\(Self.unset)\(times)}")
            let (world, twin) = (await AccessWorld(), await AccessWorld())
            let plain = await world.ask(row, as: world.management)
            row.body = String(decoding: self.extended(body, by: added).encoded(), as: UTF8.self)
            let reply = await twin.ask(row, as: twin.management)
            #expect(
                reply.status == plain.status && !reply.body.contains("unknown field"), "\(row.route): \(reply.short)")
            if reply.status == 200 { count += 1 }
        }
        #expect(count > 30)
    }

    @Test func anEmptyUnknownFieldMakesNoDeletionLarger() async {
        #expect(await APIFixture().put("/v1/txn", #"[{"KV":{"Verb":"delete-tree","Prefix":""}}]"#).status == 400)
    }

    @Test func aSamenessGroupInAQueryCausesAWarning() async {
        for group in ["", "g"] {
            let body = #"{"Name":"q","Service":{"Service":"web","SamenessGroup":"\#(group)"}}"#
            let world = await AccessWorld()
            let reply = await world.ask(AccessRow("POST /v1/query", "", nil, body), as: world.management)
            #expect(reply.status == 200)
            #expect((reply["X-Serai-Warning"] == nil) == group.isEmpty)
        }
    }

    @Test(arguments: ["SourcePartition", "SourceSamenessGroup", "DestinationPartition"])
    func intentionsHaveTheNewerSelectors(_ selector: String) async {
        let fixture = APIFixture()
        let written = await fixture.put("/v1/connect/intentions/exact?source=a&destination=b", #"{"Action":"allow"}"#)
        #expect(written.status == 200)
        let path = "/v1/connect/intentions?filter=\(selector)"
        #expect(await fixture.get(path + "!=x").body.contains(#""SourceName":"a""#))
        #expect(await fixture.get(path + "==x").short == "200 []")
    }

    /// An expression for each value, which is true for it.
    private func expressions(_ value: JSONValue, at path: [String] = []) -> [String] {
        let selector = path.joined(separator: ".")
        switch value {
        case .null: return []
        case .bool(let flag): return ["\(selector) == \(flag)"]
        case .number(let text), .string(let text): return ["\(selector) == \"\(text)\""]
        case .array(let items):
            return items.flatMap { item in
                item.text.map { ["\"\($0)\" in \(selector)"] } ?? self.expressions(item, at: path)
            }
        case .object(let fields):
            return fields.filter { !["CreateIndex", "ModifyIndex", "Config", "Definition"].contains($0.name) }
                .flatMap { self.expressions($0.value, at: path + [$0.name]) }
        }
    }

    @Test func eachFieldOfARowIsASelector() async throws {
        let fixture = APIFixture()
        let node = #""Node":"n","Address":"10.0.0.1","NodeMeta":{"a":"b"},"TaggedAddresses":{"lan":"10.0.0.1"}"#
        let service = """
            "Service":{"Service":"web","Tags":["a"],"Meta":{"a":"b"},"Ports":[{"Name":"a","Port":1}],"Connect":{"Native":true},
            "Locality":{"Region":"r","Zone":"z"},"TaggedAddresses":{"wan":{"Address":"a","Port":2}}},
            "Check":{"Name":"c","ServiceID":"web","Interval":"5s","Timeout":"1s"}
            """
        let proxy = """
            "Service":{"Service":"proxy","Kind":"connect-proxy","Port":3,"Proxy":{"DestinationServiceName":"web",
            "LocalServicePorts":[{"Name":"a","Port":1}],"TransparentProxy":{"OutboundListenerPort":4,"DialedDirectly":true},
            "Upstreams":[{"DestinationName":"db","DestinationPeer":"p","DestinationPartition":"default",
            "LocalBindSocketPath":"/s","LocalBindSocketMode":"600"}]}}
            """
        for part in [service, proxy] {
            #expect(await fixture.put("/v1/catalog/register", "{\(node),\(part)}").short == "200 true")
        }
        _ = await fixture.put("/v1/session/create", #"{"Node":"n","NodeChecks":[]}"#)
        for list in [
            "catalog/nodes", "catalog/service/web", "catalog/service/proxy", "health/service/web",
            "health/service/proxy",
            "health/state/any", "session/list",
        ] {
            let row = try #require(JSONValue.parse(await fixture.get("/v1/\(list)").body).elements.first, "\(list)")
            for expression in self.expressions(row) {
                for (text, isTrue) in [(expression, true), ("not " + expression, false)] {
                    let reply = await fixture.get("/v1/\(list)?filter=" + PercentEncoding.of(text))
                    #expect((try? JSONValue.parse(reply.body))?.elements.contains(row) == isTrue, "\(list): \(text)")
                }
            }
        }
    }
}
