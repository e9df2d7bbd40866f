import FoundationEssentials
import MeshPolicy
import Protocol
import Registry
import Testing

struct RuleRemarkTests {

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
