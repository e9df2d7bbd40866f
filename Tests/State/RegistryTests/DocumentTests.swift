import Protocol
import Registry
import Testing
import Units

struct DocumentTests {
    private func names(_ world: World, _ kind: String) -> [String] { world.registry.documents(kind).value.map(\.name) }

    @Test func aDocumentIsFoundByItsNameAndByItsAlias() throws {
        var world = World()
        try world.document("query", "id-1", alias: "web", body: "{\"a\":1}")
        let answer = world.registry.document("query", "web")
        #expect(answer.value?.name == "id-1" && answer.value?.body == Array("{\"a\":1}".utf8))
        #expect(answer.index == world.index && answer.value?.createIndex == world.index)
        #expect(world.registry.document("query", "id-1").value == answer.value)
        #expect(world.registry.document("setting", "id-1").value == nil)
        try world.document("query", "id-1", alias: "other")
        #expect(world.registry.document("query", "web").value == nil)
        #expect(world.registry.document("query", "other").value?.createIndex == world.index - 1)
    }

    @Test func anAliasBelongsToOneDocumentOfAKind() throws {
        var world = World()
        try world.document("query", "1", alias: "web")
        try world.document("query", "2", alias: "web")
        #expect(world.failure == "name 'web' aliases an existing query name")
        #expect(try world.document("setting", "2", alias: "web"))
        #expect(self.names(world, "query") == ["1"])
    }

    @Test func anEqualWriteChangesNothing() throws {
        var world = World()
        try world.document("setting", "a")
        let index = world.index
        #expect(try world.document("setting", "a"))
        #expect(world.touched.isEmpty && world.registry.documents("setting").index == index)
    }

    @Test func aWriteMayDependOnTheIndex() throws {
        var world = World()
        #expect(try !world.document("setting", "a", ifModifiedAt: 7))
        #expect(try world.document("setting", "a", ifModifiedAt: 0))
        #expect(try !world.document("setting", "a", body: "1", ifModifiedAt: 0))
        let index = world.registry.document("setting", "a").index
        #expect(try !world.deleteDocument("setting", "a", ifModifiedAt: index + 1))
        #expect(try world.document("setting", "a", body: "1", ifModifiedAt: index))
        #expect(try world.deleteDocument("setting", "a", ifModifiedAt: world.index))
        #expect(self.names(world, "setting").isEmpty)
    }

    @Test func aDocumentGoesWithItsSessionOrItsNode() throws {
        var world = World()
        try world.register(node: "n1")
        try world.session("s1")
        try world.document("query", "1", session: "s1")
        try world.document("query", "2", node: "N1")
        try world.document("query", "3")
        try world.document("query", "4", session: "none")
        #expect(world.failure == "invalid session")
        try world.destroy("s1")
        #expect(self.names(world, "query") == ["2", "3"])
        #expect(world.touched.contains { $0.table == .documents })
        #expect(world.registry.documents("query").index == world.index)
        try world.deregister(node: "n1")
        #expect(self.names(world, "query") == ["3"])
    }

    @Test func onlyTheNewestAreKept() throws {
        var world = World()
        for name in ["d", "c", "b", "a"] { try world.document("event", name, newestKept: 3) }
        try world.document("setting", "z")
        #expect(self.names(world, "event") == ["a", "b", "c"])
    }

    @Test func whatCannotBeADocumentIsRefused() throws {
        var world = World()
        for (kind, name) in [("", "a"), ("a/b", "a"), ("a", ""), ("ü", "a")] {
            try world.document(kind, name)
            #expect(world.failure == "a document without kind or name")
        }
        try world.document("a", "b", body: String(repeating: "x", count: Document.largestBody + 1))
        #expect(world.failure.hasPrefix("524289 bytes are more"))
    }

    @Test func aWaiterIsWokenByItsKindAlone() throws {
        var world = World()
        try world.document("query", "1")
        let watch = world.registry.documents("query").watch
        try world.document("setting", "1")
        #expect(!world.touched.contains { touch in watch.contains { $0.isTouched(by: touch) } })
        try world.deleteDocument("query", "1")
        #expect(world.touched.contains { touch in watch.contains { $0.isTouched(by: touch) } })
    }

    @Test func whoWaitsForOneDocumentIsWokenByThatAlone() throws {
        var world = World()
        try world.document("setting", "a")
        let answer = world.registry.document("setting", namedExactly: "a")
        #expect(answer.value?.name == "a" && answer.index == world.index)
        try world.document("setting", "ab")
        #expect(!world.touched.contains { touch in answer.watch.contains { $0.isTouched(by: touch) } })
        try world.deleteDocument("setting", "a")
        #expect(world.touched.contains { touch in answer.watch.contains { $0.isTouched(by: touch) } })
        let gone = world.registry.document("setting", namedExactly: "a")
        #expect(gone.value == nil && gone.index == world.index)
    }

    /// Servers of an older version hash a state without documents. While there are no documents, both versions must
    /// have equal hashes.
    @Test func withoutDocumentsTheHashesAreTheOldOnes() throws {
        var world = World()
        try world.put("a")
        #expect(!world.registry.hashes.named.contains { $0.name == "documents" })
        try world.document("a", "b")
        #expect(world.registry.hashes.named.contains { $0.name == "documents" })
    }

    @Test func aBackupBringsThemBackOnceEverybodyKnowsThem() throws {
        let source = try RowTests.full().registry
        for level: UInt32 in [1, 2] {
            var world = World()
            var set = LogSetFeatureLevel()
            set.level = level
            try world.run(.setFeatureLevel(set))
            try world.document("setting", "mine")
            var begin = LogRestoreBegin()
            begin.id = 1
            begin.sha256.append(contentsOf: source.hashes.restorable)
            var chunk = LogRestoreChunk()
            chunk.id = 1
            chunk.data.append(contentsOf: source.encodedRows(.restorable))
            begin.totalBytes = UInt64(chunk.data.count)
            try world.run(.restoreBegin(begin))
            try world.run(.restoreChunk(chunk))
            var commit = LogRestoreCommit()
            commit.id = 1
            #expect(try world.run(.restoreCommit(commit)).ok == (level == 2))
            #expect(self.names(world, "setting") == (level == 2 ? ["one/two"] : ["mine"]))
            if level == 2 {
                #expect(world.registry.document("query", "first").value?.body == Array("{\"a\":1}".utf8))
                #expect(world.registry.documents("setting").index == world.index)
                try world.destroy("s2")
                #expect(world.registry.document("query", "first").value == nil)
            }
        }
    }
}
