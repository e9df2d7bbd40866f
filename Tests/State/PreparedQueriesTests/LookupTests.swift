import PreparedQueries
import Registry
import Testing

struct LookupTests {
    private func template(_ query: inout PreparedQuery, _ name: String, _ service: String) {
        query.name = name
        query.template.type = "name_prefix_match"
        query.service.name = service
    }

    private func shelf() throws -> Shelf {
        var shelf = Shelf()
        try shelf.query(1) { ($0.name, $0.service.name) = ("Web", "static") }
        try shelf.query(2) { self.template(&$0, "we", "short") }
        try shelf.query(3) { self.template(&$0, "Web-", "long") }
        try shelf.query(4) { self.template(&$0, "", "rest") }
        return shelf
    }

    @Test(
        arguments: [
            ("web", "static"), ("WEB", "static"), ("web-", "long"), ("web-1", "long"), ("WEB-1", "long"),
            ("webs", "short"), ("we", "short"), ("w", "rest"), ("other", "rest"), ("é", "rest"),
            (Shelf.id(1), "static"), (Shelf.id(9), "rest"), (Shelf.id(1) + "x", "rest"),
        ])
    func aQuerysOwnNameCountsThenTheLongestTemplates(_ name: String, _ service: String) throws {
        #expect(try self.shelf().registry.preparedQuery(named: name)?.service.name == service)
    }

    @Test func aTemplateIsNotFoundByItsID() throws {
        let registry = try self.shelf().registry
        #expect(throws: PreparedQueryError.templateByID) { try registry.preparedQuery(named: Shelf.id(2)) }
        #expect(registry.preparedQuery(withID: Shelf.id(2)).value?.name == "we")
        #expect(registry.preparedQuery(withID: "we").value == nil)
    }

    @Test func whatNoQueryAnswersToIsNotThere() throws {
        var shelf = Shelf()
        try shelf.query(1) { $0.name = "web" }
        for name in ["", "we", "web-1", "\u{0}", String(repeating: "web", count: 100_000)] {
            #expect(try shelf.registry.preparedQuery(named: name) == nil)
        }
    }

    /// Servers of later versions read what this version has written, so a change here must stay readable for them.
    @Test func aQueryIsKeptAsReadableJSON() throws {
        let query = Shelf.made(1) { query in
            query.name = "web"
            query.session = "s"
            query.timeToLiveText = "5s"
            query.service.tags = ["v1"]
            query.service.nodeMeta = ["b": "2", "a": "1/2"]
            query.service.failover.targets = [PreparedQuery.Failover.Target()]
        }
        let service =
            #""service":{"connect":false,"failover":{"nearest":0,"targets":[{"datacenter":"","peer":""}]},"name":"web","#
            + #""near":"","nodeMeta":{"a":"1/2","b":"2"},"onlyPassing":false,"peer":"","samenessGroup":"","tags":["v1"]}"#
        let template = #""template":{"pattern":"","removesEmptyTags":false,"type":""}"#
        #expect(
            String(decoding: query.body, as: UTF8.self)
                == #"{"name":"web",\#(service),\#(template),"timeToLive":"5s","token":""}"#)
        var read = try #require(
            PreparedQuery(
                Document(
                    kind: "", name: query.id, owner: .session("s"), body: query.body, createIndex: 7, modifyIndex: 8)))
        #expect(read.createIndex == 7 && read.modifyIndex == 8)
        (read.createIndex, read.modifyIndex) = (0, 0)
        #expect(read == query)
        #expect(PreparedQuery(Document(kind: "", name: "", body: Array("{}".utf8))) == nil)
    }

    @Test func theIndexOfAQueryMovesWithEveryQuery() throws {
        var shelf = Shelf()
        try shelf.query(1) { $0.name = "a" }
        let before = shelf.registry.preparedQuery(withID: Shelf.id(1)).index
        try shelf.query(2) { $0.name = "b" }
        #expect(shelf.registry.preparedQuery(withID: Shelf.id(1)).index == before + 1)
        #expect(shelf.registry.preparedQueries().value.map(\.name) == ["a", "b"])
    }
}
