import JSON
import Testing

@Suite struct RFC3339Tests {
    @Test func theFractionHasTheDigitsThatAreAskedFor() {
        let time: UInt64 = 1_795_504_090_012_345_600
        #expect(RFC3339.format(time) == "2026-11-24T07:08:10.0123456Z")
        #expect(RFC3339.format(time, digits: 3) == "2026-11-24T07:08:10.012Z")
        #expect(RFC3339.format(0) == "1970-01-01T00:00:00Z")
        #expect(RFC3339.format(0, digits: 6) == "1970-01-01T00:00:00.000000Z")
        #expect(RFC3339.format(second: 951_782_400) == "2000-02-29T00:00:00Z")
    }

    @Test(
        arguments: [
            ("2026-11-24T07:08:10.0123456Z", 1_795_504_090_012_345_600), ("1970-01-01t02:00:01+02:00", 1_000_000_000),
            ("1969-12-31T23:00:00-01:00", 0), ("1969-12-31T23:59:59Z", nil), ("2100-02-29T00:00:00Z", nil),
            ("2026-11-24T24:00:00Z", nil), ("2501-01-01T00:00:00Z", nil), ("2026-11-24T07:08:10", nil),
        ] as [(String, UInt64?)])
    func onlyTimesThatExistAreRead(_ text: String, _ expected: UInt64?) {
        #expect(RFC3339.parse(text) == expected)
    }
}
