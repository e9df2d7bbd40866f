import APIFixtures
import HTTPAPI
import TestSupport
import Testing

@Suite(.inBothRoles) struct KeyNameTests {
    private func store(_ keys: String..., names: KeyNames = .auto) async -> APIFixture {
        var settings = HTTPAPISettings()
        settings.keyNames = names
        let api = APIFixture(settings: settings)
        for key in keys { #expect(await api.put("/v1/kv/\(key)?exact", "old").body == "true") }
        return api
    }

    @Test(arguments: [
        ("/a", "a", "a"), ("a//b", "a//b", "a/b"), ("a/./c/../b", "a/./c/../b", "a/b"),
        ("u/http://x", "u/http://x", "u/http://x"), ("..", "..", ".."),
    ])
    func theSettingDecidesTheNameOfANewKey(written: String, auto: String, clean: String) async {
        for (names, stored) in [(KeyNames.auto, auto), (.exact, written), (.clean, clean)] {
            let api = await self.store(names: names)
            #expect(await api.put("/v1/kv/\(written)", "v").body == "true")
            #expect(await api.get("/v1/kv/?keys").body == "[\"\(stored)\"]")
            _ = await api.delete("/v1/kv/\(written)")
            #expect(await api.get("/v1/kv/?keys").body == "[]")
        }
    }

    @Test(arguments: ["a//b", "/a//b", "./a/b", "a/x/../b", "a/%2Fb", "%2Fa%2Fb", "a/x/%2E%2E/b"])
    func anOddNameDestroysNoOtherKey(name: String) async {
        let api = await self.store("a/b")
        _ = await api.delete("/v1/kv/\(name)?recurse")
        _ = await api.put("/v1/kv/\(name)" + (name.contains("//") ? "?exact" : ""), "new")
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

    @Test(arguments: ["/a/b/", "a//b/", "a/b//", "./a/b/", "a/x/../b/", "%2Fa%2Fb%2F"], [true, false])
    func aProgramFindsWhatItAndEarlierReleasesWrote(prefix: String, wasCleaned: Bool) async {
        let folder = wasCleaned ? "a/b/" : prefix
        let api = await self.store(folder + "kept", folder + "changed")
        for name in ["changed", "added"] {
            _ = await api.put("/v1/kv/\(prefix)\(name)", "new")
            #expect(await api.get("/v1/kv/\(prefix)\(name)?raw").body == "new")
        }
        for query in ["keys", "recurse"] {
            let list = await api.get("/v1/kv/\(prefix)?\(query)").body
            for name in ["kept", "changed", "added"] { #expect(list.ranges(of: name).count == 1, "\(list)") }
        }
    }

    @Test(arguments: ["/a/b", "a//b", "/a//b", "a///b", "./a/b", "a/./b"])
    func aDeleteRemovesTheKeyThatItsPathReads(name: String) async {
        let api = await self.store("a/b", "a/b/c")
        #expect(await api.get("/v1/kv/\(name)?raw").body == "old")
        #expect(await api.delete("/v1/kv/\(name)").body == "true")
        #expect(await api.get("/v1/kv/?keys").body == #"["a/b/c"]"#)
    }

    @Test(arguments: ["a/x/../b", "a/b/.", "a/%2Fb"])
    func aNameFromDataDeletesNoOtherKey(name: String) async {
        let api = await self.store("a/b")
        _ = await api.delete("/v1/kv/\(name)")
        #expect(await api.get("/v1/kv/a/b?raw").body == "old")
    }

    @Test func treesWithAndWithoutALeadingSlashStayApart() async {
        let api = await self.store("/app/a", "app/b")
        _ = await api.put("/v1/kv//app/b", "new")
        #expect(await api.get("/v1/kv//app/?keys").body == #"["/app/a","/app/b"]"#)
        for _ in 0..<3 { _ = await api.delete("/v1/kv//app/?recurse") }
        #expect(await api.get("/v1/kv/?keys").body == #"["app/b"]"#)
        #expect(await api.get("/v1/kv/app/b?raw").body == "old")
    }

    @Test func aStrayKeyWithALeadingSlashChangesNoOtherTree() async {
        let api = await self.store("/stray", "app/a")
        _ = await api.put("/v1/kv//app/b", "new")
        #expect(await api.get("/v1/kv/app/b?raw").body == "new")
        _ = await api.delete("/v1/kv//app?recurse")
        #expect(await api.get("/v1/kv/?keys").body == #"["/stray"]"#)
    }

    @Test(arguments: ["/.lock", "./jobs/.lock"], [KeyNames.auto, .exact, .clean])
    func anOlderSemaphoreFindsItsKey(key: String, names: KeyNames) async {
        let api = await self.store(".lock", "jobs/.lock", names: names)
        #expect(await api.put("/v1/kv/\(key)?cas=0&flags=\(0xe0f6_9a2b_aa41_4de0 as UInt64)").body == "true")
        #expect(await api.get("/v1/kv/\(key)").body.contains("\"Key\":\"\(key)\""))
    }
}
