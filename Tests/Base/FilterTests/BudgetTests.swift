import Filter
import Testing

struct BudgetTests {
    private func select(_ rows: [String], _ text: String) throws -> [String] {
        try FilterSchema<String>(["Name": .string { $0 }]).select(rows, by: FilterExpression(text)) { $0 }
    }

    @Test func aPlainFilterFitsAnyNumberOfRows() throws {
        #expect(try self.select((0..<100_000).map { "web-\($0)" }, "Name matches `^web-7.$`").count == 10)
    }

    @Test(arguments: ["Name matches `a{1000}b`", "Name not matches `a{1000}b`", "not Name matches `a{1000}b`"])
    func aCostlyFilterGivesNoRows(text: String) throws {
        _ = try self.select(["a"], text)
        #expect(throws: FilterError.self) { try self.select(["a", String(repeating: "a", count: 10_000)], text) }
    }
}
