import FoundationEssentials
import MeshPolicy
import Protocol
import Registry
import Testing

struct RuleRemarkTests {
    @Test(arguments: [false, true]) func defaultsWhoseMeaningHasChangedAreNamed(isChanged: Bool) throws {
        var shelf = Shelf()
        try shelf.write(
            #"""
            {"Kind":"service-defaults","Name":"web","Protocol":"http","Expose":{"Checks":\#(isChanged)},
             "EnvoyExtensions":[{"Name":"builtin/lua","Required":\#(isChanged),
              "Arguments":{"Listener":"inbound","Script":"function envoy_on_request(h) h:bodyChunks() end"}}]}
            """#)
        let fields = shelf.registry.ruleRemarks.filter { $0.topic == .changed }.map { $0.text.prefix { $0 != " " } }
        #expect(fields == (isChanged ? ["Expose.Checks", "EnvoyExtensions[0]"] : []))
    }

    @Test func aZeroThatAnEarlierVersionHasDroppedIsNamedUntilItIsWrittenAgain() throws {
        var shelf = Shelf()
        let body =
            #"{"Kind":"http-route","Name":"r","Rules":[{"Services":[{"Name":"a"},{"Name":"b","Weight":1}]}],"#
            + #""Hash":{"Rules":[{"Services":[{"Weight":0},{}]}]}}"#
        try shelf.apply { command in
            command.documentPut.kind = "http-route"
            command.documentPut.name = "r"
            command.documentPut.body = .init(Array(body.utf8))
        }
        let texts = shelf.registry.ruleRemarks.map(\.text)
        #expect(texts == ["Weight = 0 in Rules[0] has no effect until the entry is written again"])
        let entry = try #require(shelf.registry.configEntry(.httpRoute, "r").value)
        try shelf.write(String(decoding: entry.shown(), as: UTF8.self))
        #expect(shelf.registry.ruleRemarks.isEmpty)
    }
}
