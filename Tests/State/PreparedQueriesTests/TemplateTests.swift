import PreparedQueries
import Registry
import Testing

struct TemplateTests {
    /// Returns the value of a tag in the template `geo-` for a query of `geo-web-v1`.
    private func tag(_ text: String) throws -> String? {
        let change: (inout PreparedQuery) -> Void = { query in
            query.name = "geo-"
            query.template.type = "name_prefix_match"
            query.template.pattern = "^geo-(.*?)-([^-]*)(-.*)?$"
            query.service.tags = [text]
        }
        try Shelf.made(1, change).checkTemplate()
        var shelf = Shelf()
        try shelf.query(1, change)
        return try shelf.registry.preparedQuery(named: "geo-web-v1")?.service.tags?.first
    }

    @Test(
        arguments: [
            ("plain", "plain"), ("${name.full}", "geo-web-v1"), ("${name.prefix}|${name.suffix}", "geo-|web-v1"),
            ("<${agent.segment}>", "<>"), ("${match(1)}", "web"), ("${ match( 2 ) }x${match(0)}", "v1xgeo-web-v1"),
            // A group that did not match, one that does not exist, and a negative one.
            ("<${match(3)}${match(9)}${match(-1)}>", "<>"), ("${match(\"1\")}", "web"), ("${match(1.9)}", "web"),
            ("${match(1,)}", "web"), ("$${x}", "${x}"), ("$$x $x $", "$x $x $"), ("x$$${match(1)}", "x$web"),
            ("a}b", "a}b"), ("${name.full}}", "geo-web-v1}"), ("\\\"", "\\\""), ("é ${match(1)} é", "é web é"),
            (#"${"lit ${match(1)} \" \\ \n"}"#, "lit web \" \\ \n"), (#"${"$${x}"}"#, "${x}"),
            (#"${match(2) == "v1" ? "one" : match(2)}"#, "one"), (#"${match(1) != "web" ? "x" : "y"}"#, "y"),
            ("${1 + 2 * 3 - 4}", "3"), ("${(1 + 2) * 3}", "9"), ("${-7 / 2}", "-3"), ("${7 % 4}", "3"),
            ("${1.5 * 2}", "3"), ("${3 / 2.0}", "1.5"), ("${!true || 2 >= 2 && 1 < 2}", "true"),
            ("${true ? 1 : \"2\"}", "1"), ("${9223372036854775807 + 1}", "-9223372036854775808"),
        ])
    func aTextIsFilledIn(_ text: String, _ expected: String) throws {
        #expect(try self.tag(text) == expected)
    }

    @Test(
        arguments: [
            (
                "${",
                "Bad format '${' in Service.Tags[0]: parse error at 1:3: expected expression but found end of string"
            ),
            ("${}", "Bad format '${}' in Service.Tags[0]: parse error at 1:3: expected expression but found \"}\""),
            ("${match(1}", "parse error at 1:10: expected \")\" but found \"}\""),
            ("a\n${match(1)", "parse error at 2:11: expected \"}\" but found end of string"),
            ("${\"a\" \"b\"}", "expected \"}\" but found \"\"\""), ("${\"abc", "expected closing quote"),
            (#"${"\t"}"#, "invalid backslash escape sequence"), ("${99999999999999999999}", "invalid integer"),
            ("${name}", "Bad evaluation for '${name}' in Service.Tags[0]: 1:3: unknown variable accessed: name"),
            ("${name-full}", "unknown variable accessed: name-full"), ("${upper(1)}", "unknown function called: upper"),
            ("${match()}", "match: expected 1 arguments, got 0"), ("${1/0}", "divide by zero"),
            ("${1%0}", "divide by zero"),
            ("${7.5 % 4}", "modulo cannot be used with floats"), ("${match(\"x\")}", "\"x\" is not a whole number"),
            // This is checked even in the branch that is not used.
            ("${true ? 1 : \"x\"}", "\"x\" is not a whole number"), ("${match(1e400)}", "expected \")\""),
        ])
    func whatNoNameCouldFillInIsRefused(_ text: String, _ reason: String) {
        let error = #expect(throws: PreparedQueryError.self) { try self.tag(text) }
        #expect(error?.text.contains(reason) == true, "\(error?.text ?? "")")
    }

    /// A recursive parser would overflow its stack and crash the server.
    @Test(arguments: ["(", "-", "!", "\"${", "match(", "1+", "1?1:"])
    func thousandsOfNestedExpressionsAreRefused(_ piece: String) {
        let text = "${" + String(repeating: piece, count: 50_000)
        let error = #expect(throws: PreparedQueryError.self) { try self.tag(text) }
        #expect(error?.text.hasSuffix("more than 100 expressions in one text") == true)
    }

    @Test func everyTextOfTheServiceIsFilledIn() throws {
        var shelf = Shelf()
        let text = "<${name.full}>"
        try shelf.query(1) { query in
            query.name = "x"
            query.template.type = "name_prefix_match"
            query.timeToLiveText = text
            query.service.name = text
            query.service.near = text
            query.service.ignoredChecks = [text]
            query.service.nodeMeta = ["k": text]
            query.service.serviceMeta = ["k": text]
            query.service.failover.datacenters = [text]
        }
        let query = try #require(try shelf.registry.preparedQuery(named: "xy"))
        #expect(query.service.name == "<xy>" && query.service.near == "<xy>" && query.service.ignoredChecks == ["<xy>"])
        #expect(query.service.nodeMeta == ["k": "<xy>"] && query.service.serviceMeta == ["k": "<xy>"])
        #expect(query.service.failover.datacenters == ["<xy>"])
        #expect(query.timeToLiveText == text && query.name == "x")
    }

    @Test func emptyTagsAreRemovedWhereTheTemplateSaysSo() throws {
        var shelf = Shelf()
        for (number, removes) in [(1, true), (2, false)] {
            try shelf.query(number) { query in
                query.name = removes ? "a-" : "b-"
                query.template.type = "name_prefix_match"
                query.template.removesEmptyTags = removes
                query.service.tags = ["v1", "${match(1)}"]
            }
        }
        #expect(try shelf.registry.preparedQuery(named: "a-x")?.service.tags == ["v1"])
        #expect(try shelf.registry.preparedQuery(named: "b-x")?.service.tags == ["v1", ""])
    }

    @Test func otherKindsAndBadPatternsAreRefused() {
        let other = Shelf.made(1) { $0.template.type = "nonsense" }
        #expect(throws: PreparedQueryError.badTemplate("Bad Template.Type 'nonsense'")) { try other.checkTemplate() }
        let pattern = Shelf.made(1) { ($0.template.type, $0.template.pattern) = ("name_prefix_match", "(") }
        #expect(throws: PreparedQueryError.badTemplate("Bad Regexp: error parsing regexp: missing closing ): `(`")) {
            try pattern.checkTemplate()
        }
        // If a query is not a template, its texts are not checked.
        #expect(throws: Never.self) { try Shelf.made(1) { $0.service.name = "${" }.checkTemplate() }
    }
}
