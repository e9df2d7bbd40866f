import Foundation
import JSON
import Testing

private struct Sample: Codable {
    struct Part: Codable { var Name: String? }

    var Zone: String = "<a>"
    var Missing: Int?
    var Large: UInt64 = .max
    var Low: Int8 = -3
    var Share: Double = 50
    var Flag: Bool = false
    var Parts: [Part] = [Part(), Part(Name: "x")]
    var None: [Int] = []
    var Map: JSONMap<[Bool]> = JSONMap([("b", [true]), ("a", [])])
    var Null: JSONPiece? = JSONPiece { $0.null() }
    var Stored: JSONPiece = JSONPiece { $0.raw(json: Array(#"{"z":1,"y":2}"#.utf8)) }
}

@Suite struct EncodableTests {
    private static let compact: String =
        #"{"Zone":"\u003ca\u003e","Large":18446744073709551615,"Low":-3,"Share":50,"Flag":false,"#
        + #""Parts":[{},{"Name":"x"}],"None":[],"Map":{"b":[true],"a":[]},"Null":null,"Stored":{"z":1,"y":2}}"#

    @Test(arguments: [false, true]) func fieldsHaveTheOrderOfTheirDeclaration(isPretty: Bool) throws {
        let expected: JSONValue = try JSONValue.parse(Self.compact)
        var encoded = JSONWriter(pretty: isPretty)
        encoded.array([Sample(), Sample()]) { $0.encode($1) }
        var written = JSONWriter(pretty: isPretty)
        written.value(.array([expected, expected]))
        let (left, right): (String, String) = (encoded.text(), written.text())
        #expect(left == right)
    }

    @Test func mapsAndPiecesPassThroughTheCodersOfFoundation() throws {
        let read: Sample = try JSONDecoder().decode(Sample.self, from: JSONEncoder().encode(Sample()))
        #expect(read.Map.pairs.map(\.key) == ["a", "b"])
        #expect(read.Null == nil)
        #expect(read.Stored.value.fields["z"]?.integer == 1)
    }

    @Test func theLimitOfTheWriterHolds() {
        var writer = JSONWriter(limit: 1000)
        writer.encode(Array(repeating: Sample(), count: 100))
        let isTooLarge: Bool = writer.isTooLarge
        #expect(isTooLarge)
    }
}
