import Registry
import Testing

@Suite(.serialized) struct DecodedDocumentsTests {
    /// Two histories may have different bodies under one name and index.
    @Test func aKeptValueNeverStandsForOtherDocuments() {
        struct Seen: Equatable { var documents: [Document], names: [[UInt8]] }
        let documents = ["a", "b"].flatMap { kind in
            ["\u{E9}", "e\u{301}"].flatMap { name in
                (0..<4).map { Document(kind: kind, name: name, body: [UInt8($0 / 2)], modifyIndex: UInt64($0 % 2)) }
            }
        }
        let lists = documents.flatMap { [[$0], [$0, documents[0]], [$0, documents[2]]] }
        for earlier in lists {
            for later in lists {
                for list in [earlier, later] {
                    let seen = Seen(documents: list, names: list.map { Array($0.name.utf8) })
                    #expect(DecodedDocuments.value(of: list) { seen } == seen)
                }
            }
        }
    }

    @Test func aliasesAreComparedByTheirBytes() {
        for alias in ["\u{E9}", "e\u{301}"] {
            let document = Document(kind: "aliased", name: "a", alias: alias, body: [])
            let count: Int = DecodedDocuments.value(of: [document]) { alias.utf8.count }
            #expect(count == alias.utf8.count)
        }
    }

    /// The cache has room for 277 of the 300.
    @Test func aListBeyondTheLimitIsMostlyKept() {
        // Earlier tests of this process may have filled the cache.
        for _ in 0..<2 { DecodedDocuments.removeUnused() }
        let body: [UInt8] = Array(repeating: 0, count: 10_000)
        var decodings: Int = 0
        for number in 0..<3_000 {
            let document = Document(kind: "listed", name: "\(number % 300)", body: body)
            DecodedDocuments.value(of: [document]) { decodings += 1 }
        }
        #expect(decodings < 1_500)
        for _ in 0..<2 { DecodedDocuments.removeUnused() }
    }

    @Test func eachTypeHasItsOwnValue() {
        let document = Document(kind: "typed", name: "a", body: Array("[1]".utf8))
        for _ in 0..<2 {
            #expect(document.decoded(as: [Int].self) == [1])
            #expect(document.decoded(as: [String].self) == nil)
        }
    }

    /// Other tests share the cache, and may displace the value now and then.
    @Test(arguments: [(100, 1...20), (2 << 20, 100...100)])
    func onlyADocumentBeyondTheLimitIsDecodedEachTime(_ bytes: Int, _ expected: ClosedRange<Int>) {
        let document = Document(kind: "counted", name: "\(bytes)", body: Array(repeating: 0, count: bytes))
        var decodings = 0
        for _ in 0..<100 { DecodedDocuments.value(of: [document]) { decodings += 1 } }
        #expect(expected.contains(decodings))
    }
}
