import Terminal
import Testing
import serai

@Suite struct ExportsEntryTests {
    @Test func anExportKeepsTheOthersAndRepeatsNothing() throws {
        let entry: ExportsEntry = ExportsEntry().adding("web", for: ["a"]).adding("db", for: ["b", "b"])
            .adding("Web", for: ["b", "a"])
        let expected: String = """
            {"Kind":"exported-services","Name":"default","Services":[{"Consumers":[{"Peer":"a"},{"Peer":"b"}],"Name":"web"},\
            {"Consumers":[{"Peer":"b"}],"Name":"db"}]}
            """
        #expect(try JSONText.line(entry) == expected)
    }
}
