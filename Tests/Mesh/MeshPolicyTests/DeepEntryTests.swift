import HCL
import JSON
import MeshPolicy
import Registry
import Testing

@Suite struct DeepEntryTests {
    /// Its innermost value has this depth.
    private func text(levels: Int) -> String {
        let value = String(repeating: "[", count: levels - 2) + "1" + String(repeating: "]", count: levels - 2)
        return #"{"Kind":"proxy-defaults","Name":"global","Config":{"x":\#(value)}}"#
    }

    @Test func anEntryIsAcceptedOnlyIfEarlierVersionsCanReadIt() throws {
        let deepest = try ConfigEntry(reading: HCLValue(json: JSONValue.parse(self.text(levels: 64))))
        #expect(try HCLDocument.parse(deepest.body, syntax: .json, file: "entry")["Config"] != nil)
        #expect(throws: ConfigEntryError.malformed("objects and lists are nested too deeply: at most 64 levels")) {
            try ConfigEntry(reading: HCLValue(json: JSONValue.parse(self.text(levels: 65))))
        }
    }

    @Test func theDeepestEntryThatAnEarlierVersionHasStoredIsRead() {
        let body = Array(self.text(levels: 128).utf8)
        #expect(ConfigEntry(Document(kind: "proxy-defaults", name: "global", body: body))?.body == body)
    }
}
