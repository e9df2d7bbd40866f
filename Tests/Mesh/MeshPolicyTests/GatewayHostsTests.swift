import MeshPolicy
import Registry
import Testing

struct GatewayHostsTests {
    private func gateway(listeners: [String], _ routes: [(listener: Int, hosts: [String], paths: [String])]) throws
        -> (hosts: [APIGateway.Host], problems: [String])
    {
        var shelf = Shelf()
        let blocks = listeners.enumerated().map {
            #"{"Name":"l\#($0)","Port":80,"Protocol":"http","Hostname":"\#($1)"}"#
        }
        try shelf.write(#"{"Kind":"api-gateway","Name":"g","Listeners":[\#(blocks.joined(separator: ","))]}"#)
        for (number, route) in routes.enumerated() {
            let matches = route.paths.map { #"{"Path":{"Match":"prefix","Value":"\#($0)"}}"# }.joined(separator: ",")
            try shelf.write(
                #"""
                {"Kind":"http-route","Name":"r\#(number)","Hostnames":\#(route.hosts),
                 "Parents":[{"Name":"g","SectionName":"l\#(route.listener)"}],
                 "Rules":[{"Matches":[\#(matches)],"Services":[{"Name":"web"}]}]}
                """#)
        }
        let gateway = try #require(shelf.registry.apiGateway("g"))
        guard case .requests(let hosts)? = gateway.ports.first?.usage else { return ([], []) }
        return (hosts, gateway.problems)
    }

    @Test func aHostInheritsOnlyFromItsMostSpecificListener() throws {
        let routes: [(Int, [String], [String])] = [
            (0, [], ["/any"]), (0, ["*.test"], ["/t"]), (0, ["a.b.test"], ["/a"]), (0, ["whole.test"], ["/"]),
            (1, [], ["/private"]), (1, ["a.private.test"], ["/a"]),
        ]
        let hosts = try self.gateway(listeners: ["", "*.private.test"], routes).hosts
        #expect(hosts.map(\.name) == ["*", "*.private.test", "*.test", "a.b.test", "a.private.test", "whole.test"])
        let expected: [[String]] = [[], [], ["/any"], ["/t", "/any"], ["/private"], []]
        for (host, paths) in zip(hosts, expected) {
            let found = host.inherited.map { route -> String in
                if case .prefix(let path)? = route.match.path { path } else { "" }
            }
            #expect(found == paths, "\(host.name)")
        }
    }

    @Test(arguments: ["Default", "Override"], [[], ["a.private.test"], ["*.private.test"], ["*.test"]] as [[String]])
    func noWiderListenerServesTheHostsOfOneWithTokens(field: String, names: [String]) throws {
        var shelf = Shelf()
        try shelf.write(
            #"{"Kind":"jwt-provider","Name":"p","JSONWebKeySet":{"Local":{"JWKS":"eyJrZXlzIjpbXX0="}}}"#)
        try shelf.write(
            #"""
            {"Kind":"api-gateway","Name":"g","Listeners":[{"Name":"open","Port":80,"Protocol":"http"},
             {"Name":"b","Port":80,"Protocol":"http","Hostname":"*.private.test","\#(field)":{"JWT":{"Providers":[{"Name":"p"}]}}}]}
            """#)
        for (name, hosts) in [("r", names), ("any", [])] {
            try shelf.write(
                #"""
                {"Kind":"http-route","Name":"\#(name)","Hostnames":\#(hosts),"Parents":[{"Name":"g","SectionName":"open"}],
                 "Rules":[{"Services":[{"Name":"web"}]}]}
                """#)
        }
        let gateway = try #require(shelf.registry.apiGateway("g"))
        var guarded: [APIGateway.Host] = []
        if case .requests(let hosts)? = gateway.ports.first?.usage {
            guarded = hosts.filter { $0.name.hasSuffix(".private.test") }
        }
        #expect(guarded.map(\.name) == ["*.private.test"] && guarded.allSatisfy { ($0.routes + $0.inherited).isEmpty })
        #expect(gateway.problems.count == names.count { $0.hasSuffix(".private.test") })
    }

    @Test func theCopiesOfWildcardRoutesAreBounded() throws {
        let (hosts, paths) = ((100...200).map { "h\($0).test" }, (1...100).map { "/\($0)" })
        let found = try self.gateway(listeners: [""], [(0, [], paths), (0, hosts, ["/own"])])
        #expect(found.hosts.flatMap(\.inherited).count == 10_000)
        #expect(found.problems.count == 1 && found.problems[0].contains("h200.test"))
    }
}
