import Testing
import Units

@Suite struct SpellingTests {
    @Test(
        "Each letter that is put in, left out, changed or swapped with its neighbour counts as one",
        arguments: [
            ("port", "port", 0), ("prot", "port", 1), ("prt", "port", 1), ("portt", "port", 1), ("part", "port", 1),
            ("", "port", 4), ("trop", "port", 3), ("snpashot", "snapshot", 1),
        ])
    func distance(written: String, meant: String, expected: Int) {
        #expect(Spelling.distance(written, meant) == expected)
        #expect(Spelling.distance(meant, written) == expected)
    }

    @Test func whatIsLongerThanAnyNameIsNearNone() {
        #expect(Spelling.distance(String(repeating: "a", count: 129), "a") == .max)
    }
}
