import Testing
import Units

struct RoomTests {
    @Test func aFullTableDropsTheQuarterThatIsWorthLeast() {
        var table = Dictionary(uniqueKeysWithValues: (0..<100).map { ($0, -$0) })
        table.makeRoom(for: 7, within: 100) { $0 }
        table.makeRoom(for: 100, within: 101) { $0 }
        #expect(table.count == 100)
        table.makeRoom(for: 100, within: 100) { $0 }
        #expect(table.keys.sorted() == Array(0..<75))
    }
}
