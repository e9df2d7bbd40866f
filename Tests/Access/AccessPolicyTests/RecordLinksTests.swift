import AccessPolicy
import TestSupport
import Testing

struct RecordLinksTests {
    @Test func linksAreThoseOfTheDecodedRecord() throws {
        var random = SeededGenerator(seed: 5)
        func text() -> String { ["", "a", "é\u{0}\u{2028}😀", #"","roles":["x"]"#, "\\"][random.below(5)] }
        func texts() -> [String] { (0..<random.below(4)).map { _ in text() } }
        for _ in 0..<500 {
            var (token, role) = (AccessToken(), AccessRole())
            (token.description, token.method, token.roles, token.grants.policies) = (text(), text(), texts(), texts())
            (token.methodIndex, role.grants.policies) = (random.chance(50) ? .max : nil, texts())
            let links = try #require(RecordLinks(token.document))
            #expect(links.policies == token.grants.policies && links.roles == token.roles)
            #expect(links.method == token.methodIndex.map { _ in token.method })
            #expect(RecordLinks(role.document)?.policies == role.grants.policies)
        }
    }
}
