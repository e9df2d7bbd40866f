import APIFixtures
import HTTPAPI
import TestSupport
import Testing

@Suite(.inBothRoles) struct KeyNameTests {
    private func store(_ keys: String...) async -> APIFixture {
        let api = APIFixture()
        for key in keys { #expect(await api.put("/v1/kv/\(key)?exact", "old").body == "true") }
        return api
    }

    @Test(
        arguments: [
            ("/a/b", "a/b"), ("/a//b", "a//b"), ("//a/b", "//a/b"), ("%2Fa%2Fb", "/a/b"), ("a//b", "a//b"),
            ("./a/b", "./a/b"), ("a/c/../b", "a/c/../b"), ("u/http://x", "u/http://x"), ("..", ".."),
        ], [true, false])
    func aPathMeansOneKeyWhicheverOthersExist(name: (written: String, stored: String), hasOthers: Bool) async {
        let api = await self.store()
        let others: [String] = hasOthers ? ["a/b", "/a/b", "/a/c", "a//b"].filter { $0 != name.stored } : []
        for key in others { _ = await api.put("/v1/kv/\(key)?exact", "old") }
        #expect(await api.get("/v1/kv/\(name.written)").status == 404)
        #expect(await api.put("/v1/kv/\(name.written)", "new").body == "true")
        #expect(await api.get("/v1/kv/\(name.written)").body.contains("\"Key\":\"\(name.stored)\""))
        #expect(await api.get("/v1/kv/\(name.stored)?exact&raw").body == "new")
        for _ in 0..<2 { #expect(await api.delete("/v1/kv/\(name.written)").body == "true") }
        #expect(await api.get("/v1/kv/\(name.stored)?exact").status == 404)
        for key in others { #expect(await api.get("/v1/kv/\(key)?exact&raw").body == "old") }
    }

    @Test(arguments: [
        "a//b", "/a//b", "//a/b", "./a/b", "a/x/../b", "a/%2Fb", "%2Fa%2Fb", "a/x/%2E%2E/b", "a//", "a/..", "a/b/.",
        "//",
    ])
    func anOddNameDestroysNoOtherKey(name: String) async {
        let api = await self.store("a/b")
        _ = await api.put("/v1/kv/\(name)", "new")
        for query in ["", "", "?recurse"] { #expect(await api.delete("/v1/kv/\(name)\(query)").body == "true") }
        #expect(await api.get("/v1/kv/a/b?raw").body == "old")
    }

    @Test(arguments: [
        ("", true), ("=1", true), ("=true", true), ("=false", false), ("=F", false), ("=False", false), ("=0", false),
    ])
    func aDeletionTakesTheValueOfRecurse(value: String, isTree: Bool) async {
        let api = await self.store("a", "a/b")
        #expect(await api.delete("/v1/kv/a?recurse\(value)").body == "true")
        #expect(await api.get("/v1/kv/?keys").body == (isTree ? "[]" : "[\"a/b\"]"))
    }

    @Test(arguments: ["/a/b/", "//a/b/", "a//b/", "a/b//", "./a/b/", "a/x/../b/", "%2Fa%2Fb%2F"])
    func aProgramReadsListsAndDeletesWhatItWrote(prefix: String) async {
        let api = await self.store("a/other")
        let names: [String] = ["one", "/two", "../three"]
        for name in names {
            _ = await api.put("/v1/kv/\(prefix)\(name)", "new")
            #expect(await api.get("/v1/kv/\(prefix)\(name)?raw").body == "new")
        }
        for query in ["keys", "recurse"] {
            let list = await api.get("/v1/kv/\(prefix)?\(query)").body
            for name in names { #expect(list.ranges(of: name).count == 1, "\(list)") }
        }
        #expect(await api.delete("/v1/kv/\(prefix)?recurse").body == "true")
        #expect(await api.get("/v1/kv/?keys").body == #"["a/other"]"#)
    }

    /// As in Consul, where the path is redirected and the transaction is not.
    @Test func aTransactionKeepsALeadingSlashAndSparesTheOtherTree() async {
        let api = await self.store("a/b")
        #expect(await api.put("/v1/txn", #"[{"KV":{"Verb":"set","Key":"/a/b","Value":"bmV3"}}]"#).status == 200)
        for name in ["%2Fa/b?raw", "/a/b?raw&exact"] { #expect(await api.get("/v1/kv/\(name)").body == "new") }
        #expect(await api.put("/v1/txn", #"[{"KV":{"Verb":"delete-tree","Key":"/a/"}}]"#).status == 200)
        #expect(await api.get("/v1/kv/?keys").body == #"["a/b"]"#)
    }

    @Test func aSlashAloneListsAllKeysButDoesNotDeleteThem() async {
        let api = await self.store("/a", "b")
        #expect(await api.get("/v1/kv//?keys").body == #"["/a","b"]"#)
        let refusal = await api.delete("/v1/kv//?recurse")
        #expect(refusal.status == 400 && refusal.body.contains("would delete all keys"))
        #expect(await api.get("/v1/kv//?keys&exact").body == #"["/a"]"#)
        #expect(await api.delete("/v1/kv//?recurse&exact").body == "true")
        #expect(await api.get("/v1/kv/?keys").body == #"["b"]"#)
    }
}
