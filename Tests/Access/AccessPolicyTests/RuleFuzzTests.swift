import AccessPolicy
import TestSupport
import Testing

struct RuleFuzzTests {
    private static let samples = [
        """
        key_prefix "a/" { policy = "list" } # one
        service "web" { policy = "write", intentions = "deny" }
        operator = "read"
        node_prefix "" { policy = "read" }
        """,
        #"{"key": {"a\u00fc": {"policy": "write"}}, "service_prefix": [{"": [{"policy": "read"}]}], "acl": "read"}"#,
        #"partition "default" { namespace_prefix "" { session "n" { policy = "deny" } } mesh = "write" }"#,
    ]

    @Test func damagedRulesAreRefusedOrMeanWhatTheirTextSays() throws {
        let words = [
            "{", "}", "[", "\"", "\\", "${", "<<A\n", "/*", "=", "_prefix", "policy", "intentions", "\"deny\"", "\n",
        ]
        var read = 0
        for bytes in Mutations(of: Self.samples.map { Array($0.utf8) }, words: words, count: 10_000) {
            let text = String(decoding: bytes, as: UTF8.self)
            guard let rules = try? AccessRules(parsing: text) else { continue }
            read += 1
            #expect(try AccessRules(parsing: rules.text).text == rules.text, "\(text)")
        }
        #expect(read > scaled(100))
    }
}
