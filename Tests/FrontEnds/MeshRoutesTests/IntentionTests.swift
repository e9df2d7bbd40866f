import APIFixtures
import HTTPAPI
import MeshPolicy
import Protocol
import TestSupport
import Testing

@Suite(.inBothRoles) struct IntentionTests {
    let fixture = APIFixture()
    private static let all = "/v1/connect/intentions"

    private func create(_ source: String, _ destination: String, _ action: String) async -> String {
        let reply = await self.fixture.ask(
            "POST", Self.all,
            #"{"SourceName":"\#(source)","DestinationName":"\#(destination)","Action":"\#(action)"}"#)
        guard reply.body.hasPrefix(#"{"ID":""#) else { return reply.short }
        return String(reply.body.dropFirst(7).dropLast(2))
    }

    private func isAllowed(_ source: String, _ destination: String, _ fixture: APIFixture? = nil) async -> String {
        await (fixture ?? self.fixture).get("\(Self.all)/check?source=\(source)&destination=\(destination)").short
    }

    @Test func withoutAnIntentionNobodyIsLetThroughUnlessTheDefaultSaysSo() async {
        #expect(await self.isAllowed("web", "api") == #"200 {"Allowed":false}"#)
        var settings = HTTPAPISettings()
        settings.intentionFallback = .allow
        #expect(await self.isAllowed("web", "api", APIFixture(settings: settings)) == #"200 {"Allowed":true}"#)
    }

    @Test func anIntentionIsPutReadAndDeletedByItsEnds() async {
        let web = "\(Self.all)/exact?source=web&destination=api"
        #expect(await self.fixture.get(web).short == "404 Intention not found")
        let body = #"{"Action":"allow","Description":"d","SourceType":"consul"}"#
        #expect(await self.fixture.put(web, body).short == "200 true")
        let reply = await self.fixture.get(web)
        #expect(reply.status == 200 && reply["X-Consul-Index"] == "11")
        #expect(
            reply.body.hasPrefix(
                #"{"Description":"d","SourceNS":"default","SourceName":"web","DestinationNS":"default","#
                    + #""DestinationName":"api","SourceType":"consul","Action":"allow","Meta":{},"Precedence":9,"#))
        #expect(await self.isAllowed("web", "api") == #"200 {"Allowed":true}"#)
        // An identical intention is not written again.
        #expect(await self.fixture.put(web, body).short == "200 true")
        #expect(self.fixture.cluster.proposals.count == 1)
        #expect(
            await self.fixture.put("\(Self.all)/exact?source=default/cron&destination=api", #"{"Action":"deny"}"#).short
                == "200 true")
        #expect(await self.fixture.delete(web).short == "200 true")
        #expect(await self.isAllowed("web", "api") == #"200 {"Allowed":false}"#)
        #expect(
            await self.fixture.get("/v1/config/service-intentions/api").body.contains(#""Sources":[{"Name":"cron""#))
        _ = await self.fixture.delete("\(Self.all)/exact?source=cron&destination=api")
        #expect(await self.fixture.get("/v1/config/service-intentions").short == "200 []")
        #expect(await self.fixture.delete(web).short == "200 true")
    }

    @Test func noRouteTakesTheSourceOfAPeerForTheLocalOne() async {
        let far: String = "\(Self.all)/exact?source=peer:west/web&destination=api"
        let local: String = "\(Self.all)/exact?source=web&destination=api"
        let body: String = #"{"SourceName":"web","SourcePeer":"west","DestinationName":"api","Action":"allow"}"#
        #expect(await self.fixture.put(far, body).short == "200 true")
        #expect(await self.fixture.put(local, body).status == 400)
        #expect(await self.fixture.ask("POST", Self.all, body).status == 500)
        #expect(await self.fixture.get(local).status == 404)
        let id: String = await self.create("web", "api", "deny")
        #expect(await self.fixture.delete("\(Self.all)/\(id)").short == "200 true")
        #expect(await self.fixture.delete(local).short == "200 true")
        for (source, isAllowed) in [("peer:west/web", true), ("peer:east/web", false), ("web", false)] {
            #expect(await self.isAllowed(source, "api") == #"200 {"Allowed":\#(isAllowed)}"#)
            let matched: String = await self.fixture.get("\(Self.all)/match?by=source&name=\(source)").body
            #expect(matched.contains("SourceName") == isAllowed)
        }
        for path in [far, Self.all, "\(Self.all)/match?by=destination&name=api"] {
            #expect(await self.fixture.get(path).body.contains(#""SourcePeer":"west""#))
        }
        #expect(await self.fixture.delete(far).short == "200 true")
        #expect(await self.fixture.get(Self.all).short == "200 []")
    }

    @Test func permissionsNeedAServiceOfHTTPAndAreShownAsTheyWereGiven() async {
        let path = "\(Self.all)/exact?source=web&destination=api"
        let permissions =
            #"[{"Action":"allow","HTTP":{"PathPrefix":"/v1","Header":[{"Name":"x","Exact":"y"}],"Methods":["GET"]}}]"#
        let body = #"{"Permissions":\#(permissions)}"#
        #expect(
            await self.fixture.put(path, body).short
                == #"500 service "api" has protocol "tcp", which is incompatible with L7 intentions permissions"#)
        _ = await self.fixture.put("/v1/config", #"{"Kind":"service-defaults","Name":"api","Protocol":"http"}"#)
        #expect(await self.fixture.put(path, body).short == "200 true")
        #expect(await self.fixture.get(path).body.contains(#""Permissions":\#(permissions)"#))
        // Without request details, an intention with permissions does not allow the connection.
        #expect(await self.isAllowed("web", "api") == #"200 {"Allowed":false}"#)
        for (request, answer) in [
            ("path=/v1/a&header=x:y", true), ("path=/v1/a&header=X:%20y&method=get", true), ("path=/v1/a", false),
            ("path=/v2&header=x:y", false), ("path=/v1&header=x:y&method=PUT", false), ("method=GET", false),
        ] {
            #expect(await self.isAllowed("web", "api&\(request)") == #"200 {"Allowed":\#(answer)}"#, "\(request)")
        }
        // A TCP service has no requests that could be checked.
        _ = await self.fixture.put("/v1/config", #"{"Kind":"service-defaults","Name":"db","Protocol":"tcp"}"#)
        _ = await self.fixture.put("\(Self.all)/exact?source=web&destination=db", #"{"Action":"allow"}"#)
        #expect(await self.isAllowed("web", "db&path=/") == #"200 {"Allowed":true}"#)
    }

    @Test func aCheckExplainsItselfOnRequest() async {
        _ = await self.fixture.put("/v1/config", #"{"Kind":"service-defaults","Name":"api","Protocol":"http"}"#)
        let permissions = #"[{"Action":"deny","HTTP":{"PathPrefix":"/admin"}}]"#
        _ = await self.fixture.put(
            "\(Self.all)/exact?source=web&destination=api", #"{"Permissions":\#(permissions)}"#)
        _ = await self.fixture.put("\(Self.all)/exact?source=*&destination=api", #"{"Action":"allow"}"#)
        let request = await self.isAllowed("web", "api&path=/admin/x&explain")
        #expect(
            request.hasPrefix(
                #"200 {"Allowed":false,"DecidedBy":"permission","Permission":0,"Reason":"Permission 1 of the "#
                    + #"intention web =\u003e api decides.","Default":"deny","Intentions":[{"#), "\(request)")
        #expect(request.contains(#""SourceName":"web""#) && request.contains(#""SourceName":"*""#))
        let other = await self.isAllowed("cron", "api&explain")
        #expect(other.contains(#""Reason":"The intention * =\u003e api decides.""#) && !other.contains(#""web""#))
        #expect(
            await self.isAllowed("cron", "db&explain")
                == #"200 {"Allowed":false,"DecidedBy":"default","Reason":"No intention matches, so the default "#
                + #"decides: deny.","Default":"deny","Intentions":[]}"#)
    }

    /// The API from before there were config entries. Command-line tools still use it.
    @Test func anIntentionMayHaveAnID() async {
        let id = await self.create("web", "db", "allow")
        #expect(id.utf8.count == 36)
        #expect(await self.fixture.get("\(Self.all)/\(id)").body.hasPrefix(#"{"ID":"\#(id)","Description":"","#))
        #expect(
            await self.create("web", "db", "deny")
                == "500 duplicate intention found: ALLOW default/web => default/db (ID: \(id), Precedence: 9)")
        let changed = #"{"SourceName":"cron","DestinationName":"api","Action":"deny"}"#
        #expect(await self.fixture.put("\(Self.all)/\(id)", changed).short == #"200 {"ID":"\#(id)"}"#)
        let list = await self.fixture.get(Self.all).body
        #expect(list.contains(#""SourceName":"cron""#) && !list.contains(#""SourceName":"web""#))
        #expect(await self.fixture.delete("\(Self.all)/\(id)").short == "200 true")
        #expect(
            await self.fixture.delete("\(Self.all)/\(id)").short == "500 Cannot delete non-existent intention: '\(id)'")
        #expect(await self.fixture.get("\(Self.all)/\(id)").short == "404 Intention not found")
        #expect(await self.fixture.get(Self.all).short == "200 []")
    }

    @Test(
        arguments: [
            ("x", "Failed to decode request body: invalid character 'x' looking for beginning of value"),
            (#"{"Foo":1}"#, #"Failed to decode request body: json: unknown field "Foo""#),
            (
                #"{"SourceName":"a","DestinationName":"b","Action":"deny","ID":"x"}"#,
                "ID must be empty when creating a new intention"
            ),
            (#"{"SourceName":"a","Action":"deny"}"#, "1 error occurred:\n\t* DestinationName must be set\n\n"),
            (
                #"{"SourceName":"a*","DestinationName":"b"}"#,
                "2 errors occurred:\n\t* SourceName: wildcard character '*' cannot be used with partial values\n"
                    + "\t* Action must be set to 'allow' or 'deny'\n\n"
            ),
            (
                #"{"SourceName":"a","DestinationName":"b","Action":"deny","SourceType":"x"}"#,
                "1 error occurred:\n\t* SourceType must be set to 'consul'\n\n"
            ),
        ])
    func anIntentionThatCannotBeIsRefused(_ body: String, _ text: String) async {
        #expect(await self.fixture.ask("POST", Self.all, body).short == "500 " + text)
        #expect(self.fixture.cluster.proposals.isEmpty)
    }

    @Test(
        arguments: [
            ("/match", "500 required query parameter 'by' not set"),
            ("/match?by=foo", "500 'by' parameter must be one of 'source' or 'destination'"),
            ("/match?by=source", "500 required query parameter 'name' not set"),
            ("/check", "500 required query parameter 'source' not set"),
            ("/check?source=a", "500 required query parameter 'destination' not set"),
            ("/check?source=a&destination=b&source-type=x", #"500 unsupported SourceType: "x""#),
            ("/check?source=a&destination=b&path=x", #"400 Invalid path "x": it must begin with /"#),
            ("/check?source=a&destination=b&header=x", #"400 Invalid header "x": it must be name:value"#),
            ("/exact?source=team/a&destination=b", nil), ("/exact?source=a&destination=peer:p/b", nil),
            ("/check?source=peer:*/a&destination=b", nil), ("/match?by=source&name=peer:p", nil),
            ("/foo", "400 failed intention lookup: index error: UUID must be 36 characters"),
        ] as [(String, String?)])
    func questionsThatLackSomethingAreRefused(_ target: String, _ answer: String?) async {
        let reply = await self.fixture.get(Self.all + target)
        if let answer { #expect(reply.short == answer) } else { #expect(reply.status == 400) }
    }

    @Test func intentionsAreMatchedInTheOrderTheyAreAskedIn() async {
        for (source, destination) in [("*", "*"), ("web", "*"), ("*", "api"), ("web", "api")] {
            _ = await self.create(source, destination, "deny")
        }
        func ends(_ query: String) async -> [String] {
            let body = await self.fixture.get("\(Self.all)/match?\(query)").body
            let sources = body.components(between: #""SourceName":""#, and: "\"")
            return zip(sources, body.components(between: #""DestinationName":""#, and: "\"")).map { "\($0)>\($1)" }
        }
        #expect(await ends("by=destination&name=api") == ["web>api", "*>api", "web>*", "*>*"])
        #expect(await ends("by=source&name=cron") == ["*>api", "*>*"])
        let both = await self.fixture.get("\(Self.all)/match?by=destination&name=api&name=db").body
        #expect(both.hasPrefix(#"{"api":[{"#) && both.contains(#"],"db":[{"#))
    }

    /// Simultaneous changes of one destination must not overwrite each other.
    @Test func manyAtATimeLoseNothing() async {
        await withTaskGroup(of: Void.self) { group in
            for number in 0..<8 {
                group.addTask {
                    let path = "\(Self.all)/exact?source=s\(number)&destination=api"
                    let reply = await self.fixture.put(path, #"{"Action":"allow"}"#)
                    #expect(reply.short == "200 true")
                }
            }
        }
        for number in 0..<8 { #expect(await self.isAllowed("s\(number)", "api") == #"200 {"Allowed":true}"#) }
    }
}
