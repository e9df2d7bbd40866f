import FoundationEssentials
import MeshPolicy
import Protocol
import Registry
import Testing

struct APIGatewayTests {
    private func refusal(_ text: String) -> String {
        do {
            _ = try ConfigEntry(text)
            return ""
        } catch let error as ConfigEntryError {
            return error.text
        } catch {
            return "\(error)"
        }
    }

    @Test(arguments: [
        (#"{"Port":0,"Protocol":"http"}"#, "Listeners[0].Port"),
        (#"{"Port":80,"Protocol":"udp"}"#, "Listeners[0].Protocol"),
        (#"{"Port":80,"Protocol":"http","Hostname":"a b"}"#, "Listeners[0].Hostname"),
        (#"{"Name":"a","Port":80,"Protocol":"http"},{"Name":"a","Port":81,"Protocol":"http"}"#, "Listeners[1].Name"),
        (#"{"Name":"a","Port":80,"Protocol":"http"},{"Name":"b","Port":80,"Protocol":"tcp"}"#, "Listeners[1].Protocol"),
        (
            #"{"Name":"a","Port":80,"Protocol":"http"},{"Name":"b","Port":80,"Protocol":"http"}"#,
            "Listeners[1].Hostname"
        ),
        (#"{"Port":80,"Protocol":"http","Default":{"JWT":{"Providers":[]}}}"#, "Listeners[0].Default.JWT"),
        (#"{"Port":80,"Protocol":"tcp","Override":{"JWT":{"Providers":[{"Name":"x"}]}}}"#, "Listeners[0].Override.JWT"),
    ])
    func aWrongListenerIsRefusedByName(_ listeners: String, _ field: String) {
        let text = self.refusal(#"{"Kind":"api-gateway","Name":"g","Listeners":[\#(listeners)]}"#)
        #expect(text.hasPrefix(field), "\(text)")
    }

    @Test(arguments: [
        (#"{"Matches":[{"Path":{"Match":"prefix","Value":"x"}}]}"#, "Rules[0].Matches[0].Path.Value"),
        (#"{"Matches":[{"Headers":[{"Match":"like","Name":"x"}]}]}"#, "Rules[0].Matches[0].Headers[0].Match"),
        (#"{"Filters":{"JWT":{"Providers":[{}]}}}"#, "Rules[0].Filters.JWT.Providers[0].Name"),
        (
            #"{"Services":[{"Name":"a","Filters":{"JWT":{"Providers":[{"Name":"x"}]}}}]}"#,
            "Rules[0].Services[0].Filters.JWT"
        ),
        (#"{"Services":[{"Name":"a","Weight":-1}]}"#, "Rules[0].Services[0].Weight"),
    ])
    func aWrongRuleIsRefusedByName(_ rule: String, _ field: String) {
        let text = self.refusal(#"{"Kind":"http-route","Name":"r","Rules":[\#(rule)]}"#)
        #expect(text.hasPrefix(field), "\(text)")
    }

    @Test func aRouteTakesTheHostsThatItSharesWithTheListener() throws {
        var shelf = Shelf()
        try shelf.write(
            #"{"Kind":"api-gateway","Name":"g","Listeners":[{"Name":"a","Port":80,"Protocol":"http","Hostname":"*.example.com"}]}"#
        )
        let hosts = { (names: String) throws -> [String] in
            try shelf.write(
                #"{"Kind":"http-route","Name":"r","Hostnames":[\#(names)],"Parents":[{"Name":"g"}],"Rules":[{"Services":[{"Name":"web"}]}]}"#
            )
            guard case .requests(let hosts)? = shelf.registry.apiGateway("g")?.ports.first?.usage else { return [] }
            return hosts.map(\.name)
        }
        #expect(try hosts("") == ["*.example.com"])
        #expect(try hosts(#""www.example.com","example.org""#) == ["www.example.com"])
        #expect(try hosts(#""*.shop.example.com""#) == ["*.shop.example.com"])
        #expect(try hosts(#""example.com""#) == [])
    }

    @Test func gatewaysAndRoutesSayWhetherTheyWork() throws {
        var shelf = Shelf()
        func status(_ kind: ConfigEntry.Kind, _ name: String) throws -> String {
            let entry = try #require(shelf.registry.configEntry(kind, name).value)
            let text = String(decoding: shelf.registry.withStatus(entry).body, as: UTF8.self)
            return String(text[try #require(text.firstRange(of: #""Status""#)).lowerBound...])
        }
        try shelf.write(
            #"{"Kind":"http-route","Name":"r","Parents":[{"Name":"g"}],"Rules":[{"Services":[{"Name":"web"}]}]}"#)
        #expect(try status(.httpRoute, "r").contains(#""Reason":"GatewayNotFound""#))
        try shelf.write(
            #"{"Kind":"api-gateway","Name":"g","Status":{"Conditions":[]},"Listeners":[{"Name":"l","Port":80,"Protocol":"http","#
                + #""TLS":{"Certificates":[{"Kind":"inline-certificate","Name":"c"}]}}]}"#)
        #expect(
            try status(.httpRoute, "r")
                == #""Status":{"Conditions":[{"Type":"Accepted","Status":"True","Reason":"Accepted","Message":"route is valid"},"#
                + #"{"Type":"Bound","Status":"True","Reason":"Bound","Message":"successfully bound route","#
                + #""Resource":{"Kind":"api-gateway","Name":"g","SectionName":""}}]}}"#)
        #expect(try status(.apiGateway, "g").contains(#""Reason":"InvalidCertificateRef""#))
        try shelf.write(#"{"Kind":"file-system-certificate","Name":"c","Certificate":"/a","PrivateKey":"/b"}"#)
        try shelf.write(
            #"{"Kind":"api-gateway","Name":"g","Listeners":[{"Name":"l","Port":80,"Protocol":"http","#
                + #""TLS":{"Certificates":[{"Kind":"file-system-certificate","Name":"c"}]}}]}"#)
        #expect(try !status(.apiGateway, "g").contains("Invalid"))
        try shelf.write(#"{"Kind":"tcp-route","Name":"t","Parents":[{"Name":"g"}]}"#)
        #expect(try status(.tcpRoute, "t").contains(#""Reason":"FailedToBind""#))
        #expect(try status(.tcpRoute, "t").contains(#""Reason":"NoUpstreamServicesTargeted""#))
    }

    @Test func aRouteThatDoesNotGetItsCallsSaysSo() throws {
        var shelf = Shelf()
        func status(_ kind: ConfigEntry.Kind, _ name: String) throws -> String {
            shelf.registry.withStatus(try #require(shelf.registry.configEntry(kind, name).value)).text
        }
        try shelf.write(
            #"{"Kind":"api-gateway","Name":"g","Listeners":[{"Name":"h","Port":80,"Protocol":"http"},{"Name":"t","Port":81,"Protocol":"tcp"}]}"#
        )
        for name in ["first", "second"] {
            try shelf.write(
                #"{"Kind":"tcp-route","Name":"\#(name)","Parents":[{"Name":"g"}],"Services":[{"Name":"db"}]}"#)
        }
        try shelf.write(
            #"{"Kind":"http-route","Name":"r","Parents":[{"Name":"g"}],"Rules":[{"Services":[{"Name":"web"}]},{"Matches":[{"Method":"PUT"}]}]}"#
        )
        #expect(try !status(.tcpRoute, "first").contains(#""Status":"False""#))
        #expect(try status(.tcpRoute, "second").contains(#"takes only one route, and has \"first\""#))
        #expect(try status(.apiGateway, "g").contains(#""Type":"Conflicted","Status":"True","Reason":"RouteConflict""#))
        #expect(try status(.httpRoute, "r").contains("Rules[1] leads to no service"))
        #expect(shelf.registry.apiGateway("g")?.problems.count == 2)
    }

    /// Tokens are checked for whole rules only. A newer version may have written such an entry.
    @Test func aStoredRuleThatDemandsATokenAdmitsNobody() throws {
        var shelf = Shelf()
        try shelf.write(#"{"Kind":"api-gateway","Name":"g","Listeners":[{"Port":80,"Protocol":"http"}]}"#)
        let body =
            #"{"Kind":"http-route","Name":"r","Parents":[{"Name":"g"}],"Rules":[{"Services":[{"Name":"web","Filters":{"JWT":{"Providers":[{"Name":"p"}]}}}]}]}"#
        try shelf.apply { command in
            command.documentPut.kind = "http-route"
            command.documentPut.name = "r"
            command.documentPut.body = .init(Array(body.utf8))
        }
        #expect(shelf.registry.apiGateway("g")?.services == [])
    }

    @Test func theAPIShowsNoKey() throws {
        var shelf = Shelf()
        try shelf.write(#"{"Kind":"inline-certificate","Name":"c","Certificate":"public","PrivateKey":"secret"}"#)
        let entry = try #require(shelf.registry.configEntry(.inlineCertificate, "c").value)
        #expect(entry.privateKey == "secret")
        #expect(!String(decoding: entry.shown(), as: UTF8.self).contains("secret"))
    }
}
