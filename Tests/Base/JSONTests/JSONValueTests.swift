import FoundationEssentials
import JSON
import Testing

@Suite struct JSONValueTests {
    @Test func theLastFieldOfANameCounts() throws {
        let value = try JSONValue.parse(#"{"a":1,"b":[true,"x"],"a":2}"#)
        #expect(value.fields == ["a": .number("2"), "b": .array([.bool(true), .string("x")])])
        #expect(value.fields["b"]?.elements.last?.text == "x")
        #expect(value.elements.isEmpty && value.text == nil && JSONValue.null.fields.isEmpty)
    }

    @Test(
        arguments: [
            ("5", 5), ("-5.0", -5), ("9223372036854775807", .max), ("9223372036854775808", nil), ("5.5", nil),
            ("1e999", nil), (#""5""#, nil),
        ] as [(String, Int64?)])
    func onlyAWholeNumberThatFitsIsAnInteger(_ text: String, _ expected: Int64?) throws {
        #expect(try JSONValue.parse(text).integer == expected)
    }

    @Test func aValueSurvivesInsideACodableType() throws {
        struct Block: Codable, Equatable { var Config: [String: JSONValue] }
        let text = #"{"Config":{"a":null,"b":false,"c":-7,"d":0.5,"e":"é\"","f":[1,{"g":{}}]}}"#
        let block = try JSONDecoder().decode(Block.self, from: Data(text.utf8))
        #expect(block.Config == (try JSONValue.parse(text)).fields["Config"]?.fields)
        let encoder = JSONEncoder()
        encoder.outputFormatting = .sortedKeys
        #expect(String(decoding: try encoder.encode(block), as: UTF8.self) == text)
    }
}
