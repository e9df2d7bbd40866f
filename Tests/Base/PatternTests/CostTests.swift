import Pattern
import Testing

@Suite struct CostTests {
    @Test func repetitionsWithoutAGroupAreNotNestedWithoutEnd() {
        #expect(throws: PatternError.self) { try Pattern("a" + String(repeating: "{1}(?i)", count: 9000)) }
    }

    @Test func emptyPartsChangeNothing() throws {
        let pattern = try Pattern("^(?:a" + String(repeating: "(?:)b{0}", count: 5000) + "){1000}$")
        #expect(pattern.instructionCount == 1005)
        #expect(pattern.matches(in: String(repeating: "a", count: 1000)))
    }

    @Test func aClassMayHaveItsRangesInAnyOrder() throws {
        let pattern = try Pattern("^[x-zc-da-mb\\d]$")
        #expect("abcdemxz09".allSatisfy { pattern.matches(in: String($0)) })
        #expect(!"nw{`/:".contains { pattern.matches(in: String($0)) })
    }
}
