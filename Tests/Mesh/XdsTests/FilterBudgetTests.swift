import Testing

struct FilterBudgetTests {
    @Test func aSubsetIsEmptyAndReportedWhileItsFilterIsTooCostly() throws {
        let stage = try Stage()
        func perform(_ events: String...) throws -> String {
            try events.flatMap { try stage.perform($0.split(separator: " ").map(String.init)) }.joined(separator: "\n")
        }
        let long = String(repeating: "a", count: 10_000)
        let subsets = #"{"v1":{"Filter":"Node.Node not matches `a{1000}b`"}}"#
        let cheap = try perform(
            #"entry {"Kind":"service-resolver","Name":"api","DefaultSubset":"v1","Subsets":\#(subsets)}"#,
            "instance sidecar api n1 10.0.0.1", "register web-1 sidecar web api", "open 1 web-1", "sync")
        #expect(cheap.contains("v1.api(10.0.0.1)"))
        let costly = try perform("instance sidecar api \(long) 10.0.0.2", "sync")
        #expect(costly.contains("v1.api()") && costly.contains("too costly"))
        #expect(try perform("status").contains("too costly"))
        #expect(try perform("remove-node \(long)", "sync").contains("v1.api(10.0.0.1)"))
        #expect(try !perform("status").contains("too costly"))
    }
}
