import HCL
import Testing

@Suite struct RepeatTests {
    private static func parse(_ text: String, refusing: Bool) -> Result<String, HCLError> {
        var limits = HCLDocument.Limits()
        limits.refusesRepeats = refusing
        return Result { () throws(HCLError) in
            try HCLDocument.parse(Array(text.utf8), syntax: .hcl, file: "f", limits: limits).json
        }
    }

    @Test(
        "A field that is set twice is refused only if asked",
        arguments: [
            ("a = 1\nb = 2\na = 3", #"{"a":3,"b":2}"#, "3:1"), (#"{"a": 1, "a": 2}"#, #"{"a":2}"#, "1:10"),
            ("b \"x\" {\n  a = 1\n  a = 1\n}", #"{"b":{"x":{"a":1}}}"#, "3:3"),
        ])
    func repeatedFields(_ text: String, _ json: String, _ position: String) throws {
        #expect(Self.parse(text, refusing: false) == .success(json))
        guard case .failure(let error) = Self.parse(text, refusing: true) else {
            Issue.record("\(text) was accepted")
            return
        }
        #expect(error.repeated == "a" && error.description.hasPrefix("f:"))
        #expect("\(error.position)" == position)
    }

    @Test("Repeated blocks are a list, in JSON only if repeated fields are refused")
    func repeatedBlocks() {
        #expect(Self.parse("b { a = 1 }\nb { a = 2 }", refusing: true) == .success(#"{"b":[{"a":1},{"a":2}]}"#))
        let text = #"{"b": {"a": 1}, "b": {"a": 2}}"#
        #expect(Self.parse(text, refusing: true) == .success(#"{"b":[{"a":1},{"a":2}]}"#))
        #expect(Self.parse(text, refusing: false) == .success(#"{"b":{"a":2}}"#))
    }
}
