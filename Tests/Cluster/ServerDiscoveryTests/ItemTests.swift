import ServerDiscovery
import TestSupport
import Testing

@Suite struct ItemTests {
    @Test(arguments: [
        ("provider=aws tag_key=a tag_value=b", "a: b"),
        ("\n tag_key = a\ttag_value= b provider =aws\n", "a: b"),
        (#"provider="aws" "tag_key"="a b" tag_value="c=\"d\\\u00e9""#, #"a b: c="d\é"#),
        (#"provider=aws tag_key=a"b tag_value="""#, #"a"b: "#),
    ])
    func theSyntaxIsThatOfGoDiscover(text: String, tag: String) throws {
        let item = try JoinItem(text)
        #expect(item.name == "provider=aws (tag \(tag))" && item.warnings.isEmpty)
    }

    @Test(arguments: [
        ("provider=aws session_token=CANARY==", "pair 2 of an item can't be read"),
        ("provider=aws secret_access_key=a CANARY", "pair 3 of an item can't be read"),
        ("provider=aws secret_access_key=", "pair 2 of an item can't be read"),
        ("=CANARY", "pair 1 of an item can't be read"),
        (#"provider=aws a="CANARY"#, "lacks its closing quote"), (#"provider=aws a="\CANARY""#, "unknown escape"),
        ("provider=aws region=a region=CANARY", "has region twice"), ("CANARY=a CANARY=b", "has a key twice"),
        ("a=CANARY", "must begin with exec="), ("provider=CANARY", "this provider"), ("provider=k8s", "provider k8s"),
        ("provider=aws secret_access_key=CANARY", "needs tag_key"),
        ("provider=aws tag_key=a region=CANARY/", "region must name a region"),
        ("provider=aws tag_key=a endpoint=CANARY", "endpoint must be a URL"),
        ("provider=aws tag_key=a endpoint=http://a:CANARY@127.0.0.1", "without a password"),
        ("provider=aws tag_key=a endpoint=http://127.0.0.1/?CANARY", "without a query"),
        ("exec=", "name of a program"), ("exec=A=CANARY list", "name of a program"),
        ("exec='list CANARY'", "name of a program"), ("exec=list 'CANARY", "word 2 after exec= lacks"),
        ("exec=list 'a'CANARY", "word 2 after exec= goes on"),
    ])
    func aWrongItemIsRefusedWithoutItsValues(text: String, part: String) throws {
        let error = try #require(throws: DiscoveryError.self) { try JoinItem(text) }
        #expect(error.description.contains(part) && !error.description.contains("CANARY"), "\(error)")
    }

    @Test(arguments: [
        ("service=CANARY", "service must be"), ("addr_type=CANARY", "addr_type must be"),
        ("service=ecs addr_type=public_v4", "addr_type must be"), ("ecs_family=a", "ecs_family has no effect"),
        ("secret_access_key=CANARY", "are both set"), ("CANARY=a", "an unknown key has no effect"),
    ])
    func whatHasNoEffectIsAWarning(more: String, part: String) throws {
        let warnings = try JoinItem("provider=aws tag_key=a tag_value=b " + more).warnings
        #expect(warnings.count == 1 && warnings.allSatisfy { $0.contains(part) && !$0.contains("CANARY") })
    }

    @Test func anyTextIsReadOrRefusedWithoutItsValues() {
        var random = SeededGenerator(seed: 1)
        let pieces = ["provider=aws ", "tag_key=a ", "exec=a ", "=", " ", "\"", "'", "\\", "\\u", "\u{301}", "CANARY"]
        for _ in 0..<2000 {
            let text = (0..<8).compactMap { _ in pieces.randomElement(using: &random) }.joined()
            let said: String
            do { said = try JoinItem(text).warnings.joined() } catch { said = error.description }
            #expect(!said.contains("CANARY"), "\(text)")
        }
    }
}
